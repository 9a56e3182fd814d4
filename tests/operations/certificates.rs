//! Tests certificates that are expired, not yet valid, or a CA's own.

use harness::secrets::{Secrets, until_logged};
use harness::{Setup, eventually, run};
use std::fs;

#[test]
fn a_certificate_that_peers_would_refuse_does_not_replace_a_good_one() {
    let secrets = Secrets::new(&[]);
    fs::copy(secrets.path("certs/ca.pem"), secrets.path("old.pem")).unwrap();
    let server = secrets.server("TLS");
    let ping = |authority: &str| {
        run(&mut secrets
            .command(&format!("kvclient -s {} --tls-ca {authority} ping", server.address())))
    };
    for (days, is_authority, why) in [
        ((-30, -3), false, "the certificate expired 3 days ago"),
        ((3, 30), false, "the certificate becomes valid only in"),
        ((-1, 30), true, "-addext basicConstraints=critical,CA:FALSE"),
    ] {
        until_logged(&server, why, || secrets.self_sign(days, is_authority));
        assert!(!server.log().contains("reloaded the certificates"));
        ping("old.pem").succeeded();
    }
    until_logged(&server, "the certificate of --tls-cert expires in ", || {
        secrets.self_sign((-1, 10), false);
        fs::copy(secrets.path("certs/ca.pem"), secrets.path("new.pem")).unwrap();
    });
    ping("new.pem").succeeded();
}

#[test]
fn a_client_says_in_plain_words_what_is_wrong_with_a_certificate() {
    for (days, is_authority, why) in
        [((-1, 30), true, "as `openssl req -x509` does"), ((-30, -3), false, "expired 3 days ago")]
    {
        let secrets = Secrets::new(&[]);
        secrets.self_sign(days, is_authority);
        let server = secrets.server("TLS");
        let ended = run(&mut secrets
            .command(&format!("kvclient -s {} --tls-ca certs/ca.pem ping", server.address())));
        assert!(
            ended.code() == 1 && ended.stderr.contains(why) && !ended.stderr.contains("Other("),
            "{ended:?}"
        );
        eventually("the server warns", || server.log().contains(why));
    }
}

#[test]
fn the_status_warns_of_certificates_that_expire_soon() {
    let secrets = Secrets::new(&[]);
    secrets.self_sign((-1, 10), false);
    let config = client::Config { credentials: None, ..secrets.config() };
    let cluster = Setup::of(1).with_all(secrets.flags("TLS")).with_clients(config).start();
    for whom in ["the ECS".to_owned(), cluster.servers[0].address().to_string()] {
        let hint = format!("the certificate of {whom} expires in ");
        eventually(&hint, || cluster.status().hints.iter().any(|found| found.contains(&hint)));
    }
}
