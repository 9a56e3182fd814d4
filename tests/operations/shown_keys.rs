//! Tests `kvclient show` and `keys` with all types and databases.

use harness::binaries::binary;
use harness::resp::Resp;
use harness::{Server, kvclient, run_fed};
use std::process::Command;

#[test]
fn a_key_of_any_type_and_database_is_shown_from_a_shell_and_at_the_prompt() {
    let server = Server::start(&["--sync", "never"]);
    let mut redis = Resp::connect(server.address());
    let typed = |line: &str| {
        let mut command = Command::new(binary("kvclient"));
        run_fed(command.args(["-s", &server.address().to_string()]), line.as_bytes()).stdout
    };
    redis.words(&format!("RPUSH long{}", " e".repeat(1000)));
    assert!(typed("show long").ends_with("; e\n"));
    redis.words("RPUSH long last");
    assert!(typed("show long").contains("; e; and more;"));
    assert!(kvclient(&server, &["show", "long"]).succeeded().stdout.ends_with("\ne\nlast\n"));
    assert!(typed("get long").contains("`show` shows it"));

    redis.words("SELECT 15");
    let stream = "1-1 f v; last id: 1-1, entries added: 1, largest deleted id: 0-0";
    for (request, type_name, elements) in [
        ("SET k v", "string", "v"),
        ("RPUSH k a \x1b", "list", r#"a; "\x1b""#),
        ("HSET k f v g w", "hash", "f v; g w"),
        ("SADD k m", "set", "m"),
        ("ZADD k 1.5 m", "zset", "m 1.5"),
        ("XADD k 1-1 f v", "stream", stream),
    ] {
        redis.words("DEL k");
        redis.words(request);
        let expected = format!("{type_name}, never expires; {elements}\n");
        assert_eq!(typed("show k --database 15"), expected);
        let shown = kvclient(&server, &["show", "k", "--database", "15"]).succeeded();
        assert_eq!(shown.stdout, expected.replace("; ", "\n"));
    }
    redis.words("EXPIRE k 3600");
    assert!(typed("show --database 15 k").starts_with("stream, expires in 3"));
    assert_eq!(typed("keys --database 15\nshow k"), "k\nnot found: k\n");
    assert_eq!(typed("show k --database 16"), "error: the databases are 0 to 15\n");
    assert_eq!(kvclient(&server, &["keys", "--database", "15"]).succeeded().stdout, "k\n");
    assert_eq!(kvclient(&server, &["show", "k"]).code(), 1);
}
