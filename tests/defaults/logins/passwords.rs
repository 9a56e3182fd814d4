//! Tests that a client with a mangled application password cannot write to a shared database
//! (R119).

use harness::applications::add;
use harness::resp::Resp;
use harness::run_fed;
use harness::secrets::Secrets;

#[test]
fn after_a_mangled_password_nothing_can_be_written_in_either_protocol_r119() {
    let secrets = Secrets::new(&[]);
    secrets.edit_users(|text| text + "default nopass read write admin\n");
    for flags in ["", "USERS"] {
        let server = secrets.server(flags);
        let mut admin = Resp::connect(server.address());
        let password = add(&mut admin, "shop", r#"{"kind":"store"}"#);
        let assert_locked_out = |login: &[&str]| {
            let mut client = Resp::connect(server.address());
            assert!(client.ask(login).starts_with(b"-"), "{flags} {login:?}");
            assert!(client.last_of("SET k lost").starts_with("-NOAUTH"), "{flags} {login:?}");
            assert_eq!(client.last_of(&format!("AUTH {password},SET k kept")), "+OK");
        };
        for mangled in [
            format!("\"{password}\""),
            format!("'{password}'"),
            format!(" {password}"),
            format!("\u{feff}{password}"),
            format!("redis://shop:{password}@host"),
            password.to_uppercase(),
        ] {
            assert_locked_out(&["AUTH", &mangled]);
            for user in ["default", "shop", "root"] {
                assert_locked_out(&["AUTH", user, &mangled]);
                assert_locked_out(&["HELLO", "3", "AUTH", user, &mangled]);
            }
            for words in [format!("default {mangled}"), format!("shop {mangled}"), mangled.clone()]
            {
                let mut line = server.connect();
                assert!(line.ask(&format!("auth {words}")).starts_with("error"), "{words}");
                assert!(line.ask("put k lost").starts_with("error"), "{flags} {words}");
            }
            let queued = ["AUTH", "default", &mangled];
            admin.last_of("MULTI");
            assert!(admin.ask(&queued).starts_with(b"-"));
            assert!(admin.last_of("SET k lost,EXEC").starts_with("-EXECABORT"));
        }
        assert_locked_out(&["AUTH", &password, "shop"]);
        assert_locked_out(&["AUTH", "shop", "PASSWORD"]);
        assert_locked_out(&["AUTH", "shop", &password, "more"]);
        assert_locked_out(&["HELLO", "3", "AUTH", &password]);
        assert_locked_out(&["HELLO", "4", "AUTH", "shop", &password]);
        assert_eq!(admin.last_of("DBSIZE"), ":0");
    }
}

#[test]
fn a_user_password_that_looks_like_an_application_password_is_refused_r119() {
    let secrets = Secrets::new(&[]);
    let ended = run_fed(&mut secrets.command("kvclient passwd users ann read"), b"an-oRCA_whale\n");
    assert!(ended.stderr.contains("only an application's password may contain"), "{ended:?}");
    assert!(!std::fs::read_to_string(secrets.path("users")).unwrap().contains("ann "));
}
