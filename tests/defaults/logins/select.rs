//! Tests that a client which ignores a failed `SELECT` cannot access another database (R119).

use harness::Server;
use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::secrets::Secrets;

const ADVICE: &str = "`kvclient app set shop --databases 2` adds it";

/// Calls `check` with a server, an administrator's connection, and the password of an application
/// whose only database contains a job. This runs once without users and once with them.
fn with_shop(check: impl Fn(&Server, &mut Resp, &str)) {
    let secrets = Secrets::new(&[]);
    for (flags, login) in [("", "PING"), ("USERS", "AUTH root root-word")] {
        let server = secrets.server(flags);
        let mut admin = Resp::connect(server.address());
        admin.last_of(login);
        let password = add(&mut admin, "shop", r#"{"kind":"queue"}"#);
        let mut worker = log_in(server.address(), &password);
        assert_eq!(worker.last_of("RPUSH jobs first"), ":1");
        check(&server, &mut admin, &password);
        assert_eq!(worker.last_of("LRANGE jobs 0 -1"), "first");
        assert_eq!(worker.last_of("DBSIZE"), ":1");
    }
}

#[test]
fn after_a_refused_select_an_application_has_no_database_until_another_succeeds_r119() {
    with_shop(|server, _, password| {
        let mut client = log_in(server.address(), password);
        let refusal = client.last_of("SELECT 1");
        assert!(refusal.starts_with("-ERR DB index is out of range") && refusal.ends_with(ADVICE));
        for request in [
            "FLUSHDB",
            "FLUSHALL",
            "SET page text",
            "DEL jobs other",
            "BLPOP jobs 0",
            "SCAN 0",
            "DBSIZE",
            "WATCH jobs",
            "EVAL return(redis.call(unpack(ARGV))) 0 DEL jobs",
            &format!("AUTH {password},FLUSHDB"),
            "MULTI,DEL jobs",
        ] {
            let reply = client.last_of(request);
            assert!(
                reply.starts_with("-ERR this connection has no database"),
                "{request}: {reply}"
            );
            assert!(reply.ends_with(ADVICE), "{reply}");
        }
        assert!(client.last_of("EXEC").starts_with("-EXECABORT"));
        assert_eq!(client.last_of("PING"), "+PONG");
        assert_eq!(client.last_of("PUBLISH room text"), ":0");
        for number in ["-1", "16", "one"] {
            assert_eq!(client.last_of("SELECT 0,LLEN jobs"), ":1");
            let reply = client.last_of(&format!("SELECT {number},FLUSHDB"));
            assert!(reply.ends_with("its last one was refused"), "{reply}");
        }
        assert_eq!(client.last_of("MULTI,SELECT 0,LLEN jobs,EXEC"), "+OK :1");
        assert_eq!(client.last_of("LLEN jobs"), ":1");
    });
}

#[test]
fn a_select_before_the_login_counts_as_one_after_it_r119() {
    with_shop(|server, admin, password| {
        let logins = [format!("AUTH {password}"), format!("HELLO 3 AUTH shop {password}")];
        let after = |requests: String| Resp::connect(server.address()).last_of(&requests);
        for login in &logins {
            assert!(after(format!("SELECT 1,{login},FLUSHDB")).ends_with(ADVICE));
            assert_eq!(after(format!("SELECT 1,SELECT 0,{login},LLEN jobs")), ":1");
            assert_eq!(after(format!("SELECT 1,RESET,{login},LLEN jobs")), ":1");
        }
        assert!(!admin.last_of(r#"APP RESERVE shop {"database_count":2}"#).starts_with('-'));
        assert!(!admin.last_of(r#"APP SET shop {"database_count":2}"#).starts_with('-'));
        for login in &logins {
            assert_eq!(after(format!("SELECT 1,{login},FLUSHDB,SET page text")), "+OK");
            assert_eq!(after(format!("{login},SELECT 1,AUTH rca_wrong,{login},GET page")), "text");
        }
    });
}

#[test]
fn a_refused_select_aborts_a_transaction_and_one_in_a_script_changes_nothing_r119() {
    with_shop(|server, admin, password| {
        let mut client = log_in(server.address(), password);
        assert!(client.last_of("MULTI,SELECT 1").ends_with(ADVICE));
        assert!(client.last_of("DEL jobs,EXEC").starts_with("-EXECABORT"));
        assert_eq!(client.last_of("LLEN jobs"), ":1");
        let reply = client.words("EVAL redis.call('select',1)redis.call('del','jobs') 0");
        assert!(reply.starts_with("-ERR DB index is out of range"), "{reply}");
        assert_eq!(client.last_of("LLEN jobs"), ":1");
        assert_eq!(
            admin.last_of("SELECT 16,SET k v"),
            "+OK",
            "a client without an application is as in Redis"
        );
    });
}

#[test]
fn after_a_refused_select_a_limited_user_has_no_database_either_r119() {
    let secrets = Secrets::new(&["bob read write db=0,2"]);
    let server = secrets.server("USERS");
    let mut client = Resp::connect(server.address());
    assert_eq!(client.last_of("AUTH bob bob-word,SET job 1"), "+OK");
    for select in ["SELECT 1", "SELECT", "SELECT 99"] {
        assert!(client.last_of(select).starts_with('-'), "{select}");
        assert!(client.last_of("FLUSHDB").contains("has no database"), "{select}");
        assert_eq!(client.last_of("SELECT 0,GET job"), "1");
    }
}
