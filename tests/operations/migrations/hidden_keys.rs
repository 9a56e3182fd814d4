//! Tests migrations from sources that show their user only part of their data (R113).

use super::relay::Relay;
use super::{Running, ask, kvclient, standalone};
use harness::secrets::Secrets;
use harness::{Server, eventually};

/// Returns a Ringcask with two keys in database 0, and one in database 1.
fn source_with(secrets: &Secrets) -> Server {
    let source = secrets.server("USERS");
    let writes =
        "CONFIG SET notify-keyspace-events EA,MSET cart:1 a order:1 b,SELECT 1,SET cart:2 c";
    assert_eq!(ask(source.address(), &format!("AUTH root root-word,{writes}")), "+OK");
    source
}

#[test]
fn a_user_who_cannot_see_everything_is_refused_until_an_option_omits_the_rest_r113() {
    let users = ["carts read=cart: admin", "first read db=0", "reader read"];
    let secrets = Secrets::new(&users);
    let source = source_with(&secrets);
    for (user, said, option, stored) in [
        ("carts", "may not read", "--without hidden,events", "stored 2 records"),
        ("first", "in the databases 1, 2,", "--map-db 0:0", "stored 2 records"),
        ("first", "hidden", "--without applications,hidden", "stored 2 records"),
        ("reader", "applications, if the source", "--without applications", "stored 3 records"),
    ] {
        let server = standalone();
        let start = |words: &str| {
            let words = format!("{words} redis://{user}:{user}-word@{}", source.address());
            Running::start(&mut kvclient(server.address(), &words))
        };
        for words in ["import", "import --dry-run", "import --follow", "compare"] {
            start(words).ends(1, said);
            assert_eq!(ask(server.address(), "DBSIZE"), ":0", "{user}: {words}");
        }
        start(&format!("import {option}")).ends(0, stored);
        start(&format!("compare {option}")).ends(0, ": 0 differences");
    }
}

#[test]
fn a_scan_that_finds_fewer_keys_than_the_source_counts_fails_r113() {
    let secrets = Secrets::new(&["carts read=cart:"]);
    let source = source_with(&secrets);
    eventually("INFO has the keys", || {
        ask(source.address(), "AUTH root root-word,INFO keyspace").contains("db0:keys=2")
    });
    // With an unknown kind of server, only the key counts reveal that it hides keys.
    let relay = Relay::renaming(source.address(), "ringcask_version:", "provider_version:");
    let server = standalone();
    for words in ["import", "compare"] {
        let words = format!("{words} redis://carts:carts-word@{}", relay.address);
        let start =
            |option| Running::start(&mut kvclient(server.address(), &format!("{words}{option}")));
        start("").ends(1, "at least 2 keys in database 0, because SCAN has found only 1");
        start(" --without hidden").ends(0, " 2 ");
    }
}
