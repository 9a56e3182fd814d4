//! Tests that a password selects its application, and that revoking a password closes its
//! connections (R117 to R119).

use harness::applications::{add, add_password, log_in};
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Server, eventually, http};

use super::{add_store, assert_closed, forwarding_cluster};

const WRONG: &str = "rca_aaaaaaaaaaaaaaaaaaaaaaaaaa";
const NO_LOGIN: &str = "-NOAUTH Authentication required.";

/// Calls `check` with a server and an administrator's connection, for three servers: one without
/// users, one with users, and one whose default user needs no password.
fn with_all_kinds_of_users(check: impl Fn(&Server, &mut Resp)) {
    let open = Server::start(&[]);
    check(&open, &mut Resp::connect(open.address()));
    for more in ["", "default nopass read write\n"] {
        let secrets = Secrets::new(&[]);
        secrets.edit_users(|text| text + more);
        let server = secrets.server("USERS");
        let mut admin = Resp::connect(server.address());
        assert_eq!(admin.last_of("AUTH root root-word"), "+OK");
        check(&server, &mut admin);
    }
}

#[test]
fn a_password_logs_in_without_a_user_name_or_with_default_or_the_applications_name_r118() {
    with_all_kinds_of_users(|server, admin| {
        let password = add(admin, "shop", r#"{"kind":"store"}"#);
        assert_eq!(admin.last_of("SET k plain"), "+OK");
        let logins =
            ["AUTH", "AUTH default", "AUTH shop", "HELLO 2 AUTH default", "HELLO 3 AUTH shop"];
        for (count, login) in (1..).zip(logins) {
            let mut client = Resp::connect(server.address());
            assert_eq!(client.last_of(&format!("{login} {password},INCR k")), format!(":{count}"));
            assert_eq!(client.last_of("ACL WHOAMI"), "shop");
        }
        assert_eq!(admin.last_of("GET k"), "plain");
    });
}

#[test]
fn a_connection_that_is_meant_for_an_application_never_writes_into_a_shared_database_r119() {
    with_all_kinds_of_users(|server, admin| {
        let password = add(admin, "shop", r#"{"kind":"store"}"#);
        for requests in [
            format!("AUTH {WRONG}"),
            format!("HELLO 3 AUTH default {WRONG}"),
            format!("AUTH root {password}"),
            format!("AUTH default {}", &password[..20]),
            format!("AUTH {password},RESET"),
            format!("AUTH {password},RESET,RESET"),
            format!("AUTH {password},AUTH {WRONG}"),
        ] {
            let mut client = Resp::connect(server.address());
            assert_eq!(client.last_of(&format!("{requests},SET k lost")), NO_LOGIN, "{requests}");
            assert_eq!(client.last_of(&format!("AUTH {password},SET k kept")), "+OK");
        }
        let mut line = server.connect();
        assert!(
            line.ask(&format!("auth default {password}")).contains("wrong user name or password")
        );
        line.ask("put k lost");
        assert_eq!(admin.last_of("DBSIZE"), ":0");
    });
}

#[test]
fn a_wrong_password_counts_as_a_refused_login_and_is_not_logged_r118() {
    let secrets = Secrets::new(&[]);
    let server = secrets.server("USERS --metrics-port 0");
    let mut client = Resp::connect(server.address());
    // A password that needs hashing would be turned away after a few failures by a client that has
    // gone. These 300 attempts must all be answered and counted.
    for _ in 0..300 {
        assert!(client.last_of(&format!("AUTH {WRONG}")).starts_with("-WRONGPASS"));
    }
    let (_, metrics) = http::get(http::site_of(&server, "monitors"), "/metrics");
    assert!(metrics.contains("ringcask_logins_refused_total 300\n"), "{metrics}");
    let log = server.log();
    assert!(log.contains("refused a login with an application's password") && !log.contains(WRONG));
}

#[test]
fn a_revoked_password_closes_its_idle_blocked_and_subscribed_connections_everywhere_r117() {
    let cluster = forwarding_cluster();
    let mut admin = Resp::connect(cluster.servers[0].address());
    let old = add_store(&cluster.servers[0], "shop");
    let new = add_password(&mut admin, "shop");
    let mut ended = Vec::new();
    let mut kept = Vec::new();
    for server in &cluster.servers {
        let [idle, mut blocked, mut subscriber, mut switched] =
            [(); 4].map(|()| log_in(server.address(), &old));
        blocked.send(&["BLPOP", "jobs", "0"]);
        assert_eq!(subscriber.last_of("SUBSCRIBE room"), "subscribe room :1");
        assert_eq!(switched.last_of(&format!("SELECT 1,AUTH {new},SET k 1")), "+OK");
        ended.extend([idle, blocked, subscriber]);
        kept.push(switched);
    }
    assert_eq!(admin.last_of("APP CONNECTIONS shop"), ":6 :2");
    eventually("both workers wait", || {
        admin.last_of("CLIENT LIST").matches("flags=b").count() == 2
    });

    assert_eq!(admin.last_of("APP DROPOLD shop"), "+OK");
    // No worker with the old password may get this job.
    assert_eq!(kept[0].last_of("SELECT 0,RPUSH jobs 1,SELECT 1"), "+OK");
    ended.iter_mut().for_each(assert_closed);
    for (server, client) in cluster.servers.iter().zip(&mut kept) {
        assert_eq!(client.last_of("GET k"), "1");
        assert_eq!(client.last_of("SELECT 0,LLEN jobs"), ":1");
        let refusal = Resp::connect(server.address()).last_of(&format!("AUTH {old}"));
        assert!(refusal.starts_with("-WRONGPASS"), "{refusal}");
    }
}

#[test]
fn a_login_to_another_application_clears_all_connection_state_of_the_first_r121() {
    let server = Server::start(&[]);
    let [first, second] = ["first", "second"].map(|name| add_store(&server, name));
    let mut writer = log_in(server.address(), &first);
    let mut client = log_in(server.address(), &first);
    let listening = "HELLO 3,SELECT 1,SUBSCRIBE room,CLIENT TRACKING ON BCAST,WATCH k";
    assert_eq!(client.last_of(listening), "+OK");

    let refusal = "-ERR a login to or from an application is not supported in a transaction";
    assert_eq!(writer.last_of(&format!("MULTI,AUTH {second}")), refusal);
    assert!(writer.last_of("EXEC").starts_with("-EXECABORT"));

    assert_eq!(client.last_of(&format!("AUTH {second}")), "+OK");
    assert_eq!(writer.last_of("SELECT 1,SET k first,PUBLISH room text"), ":0");
    assert_eq!(client.last_of("MULTI,SET k second,EXEC"), "+OK");
    let info = client.last_of("CLIENT INFO");
    assert!(info.contains("flags=N db=0 sub=0") && info.contains("user=second"), "{info}");
    assert_eq!(log_in(server.address(), &second).last_of("GET k"), "second");
}

#[test]
fn an_administrator_loses_access_to_an_application_with_the_admin_permission_r127() {
    let secrets = Secrets::new(&["alice read write admin"]);
    let server = secrets.server("USERS");
    let mut admin = Resp::connect(server.address());
    assert_eq!(admin.last_of("AUTH alice alice-word"), "+OK");
    let password = add(&mut admin, "shop", r#"{"kind":"cache"}"#);
    assert_eq!(admin.last_of("APP USE nobody"), "-ERR there is no application nobody");
    assert_eq!(admin.last_of("APP USE shop,SET k 1"), "+OK");
    assert_eq!(log_in(server.address(), &password).last_of("GET k"), "1");
    assert!(admin.last_of("APP LIST").starts_with("-NOPERM"));
    secrets.edit_users(|text| text.replace("read write admin", "read write"));
    eventually("the server has read the file", || admin.last_of("GET k") == NO_LOGIN);
}
