//! Tests that `INFO` shows a client only the errors and commands of its own databases (R189).

use harness::applications::{add, log_in};
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Setup, eventually};

use super::{METRICS, PAGE, metrics};

const STORE: &str = r#"{"kind":"store"}"#;

/// Runs a script that fails with an error that begins with `word`.
fn fail_with(client: &mut Resp, word: &str) {
    let script = format!("return {{err='{word} is locked'}}");
    let reply = client.ask(&["EVAL", &script, "0"]);
    assert!(reply.starts_with(format!("-{word} ").as_bytes()), "{}", reply.escape_ascii());
}

fn errors_of(client: &mut Resp) -> String {
    client.last_of("INFO errorstats").replace("# Errorstats", "").trim().to_owned()
}

#[test]
fn a_scripts_error_text_leaks_to_no_neighbour_page_metric_or_log_r189() {
    let setup = Setup::steady(1).with_ecs(&[&METRICS[..], &PAGE, &["--replicas=1"]].concat());
    let cluster = setup.with_servers(&METRICS).start();
    let server = &cluster.servers[0];
    let mut admin = Resp::connect(server.address());
    let [mut shop, mut blog] =
        ["shop", "blog"].map(|name| log_in(server.address(), &add(&mut admin, name, STORE)));
    fail_with(&mut shop, "session_4f9c");
    fail_with(&mut admin, "plain_77");

    assert_eq!(errors_of(&mut shop), "errorstat_session_4f9c:count=1");
    assert!(shop.last_of("INFO commandstats").contains("cmdstat_eval:calls=1,"));
    assert_eq!(errors_of(&mut admin), "errorstat_ERR:count=1 errorstat_plain_77:count=1");
    for request in ["INFO everything", "MULTI,INFO everything,EXEC"] {
        let info = blog.last_of(request);
        assert!(info.contains("total_error_replies:0"), "{info}");
        assert!(!info.contains("errorstat_") && !info.contains("cmdstat_eval"), "{info}");
    }

    let page = || get(site_of(&cluster.ecs, "browsers"), "/status.json").1;
    eventually("the page has the error", || page().contains("\"OTHER\""));
    let mut shown = vec![page(), admin.words("APP STATS"), admin.words("INFO everything")];
    shown.extend(["info", "databases", "applications"].map(|line| server.ask(line)));
    shown.extend([server, &cluster.ecs].into_iter().flat_map(|it| [metrics(it), it.log()]));
    for text in shown {
        assert!(!text.contains("session_4f9c"), "{text}");
    }

    // The counts of the database's next owner begin at zero, and the administrator's counts do not
    // decrease.
    assert_eq!(admin.last_of("APP REMOVE shop"), "+OK");
    let mut heir = log_in(server.address(), &add(&mut admin, "heir", STORE));
    assert_eq!(errors_of(&mut heir), "");
    assert!(!heir.last_of("INFO commandstats").contains("cmdstat_eval"));
    assert_eq!(errors_of(&mut admin), "errorstat_ERR:count=1 errorstat_plain_77:count=1");
    assert!(admin.last_of("INFO commandstats").contains("cmdstat_eval:calls=2,"));
}

#[test]
fn a_user_sees_a_scripts_error_word_only_if_it_may_read_that_database_r189() {
    let secrets = Secrets::new(&["all read", "some read=cart:", "none", "other read db=2"]);
    let server = secrets.server("USERS");
    let connect = |user: &str| {
        let mut client = Resp::connect(server.address());
        assert_eq!(client.last_of(&format!("AUTH {user} {user}-word")), "+OK");
        client
    };
    let mut root = connect("root");
    fail_with(&mut log_in(server.address(), &add(&mut root, "shop", STORE)), "of_shop");
    fail_with(&mut root, "session_4f9c");
    for (user, errors) in [
        ("all", "errorstat_session_4f9c:count=1"),
        ("some", "errorstat_ERR:count=1"),
        ("none", "errorstat_ERR:count=1"),
        ("other", ""),
    ] {
        assert_eq!(errors_of(&mut connect(user)), errors, "{user}");
    }
}
