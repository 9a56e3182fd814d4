//! Tests that a recorder keeps running when its certificates and its password are replaced.

use std::fs;

use harness::Launch;
use harness::cluster::free_port;
use harness::secrets::Secrets;
use harness::tool::run_fed;
use harness::wait::eventually;

use super::site::{FLAGS, FOLLOW, Site, stop};

#[test]
fn a_recorder_reloads_its_certificates_and_password_and_ignores_unusable_files() {
    let site = Site::new();
    let secrets = Secrets::new(&[]);
    let launch = Launch::new(&FLAGS).at(([127, 0, 0, 1], free_port()).into());
    let mut server = launch.with_flags(secrets.flags("TLS USERS --tls-client-certs")).start();
    let install = |secrets: &Secrets, password: &str| {
        for name in ["ca.pem", "client.pem", "client.key"] {
            fs::copy(secrets.path(&format!("certs/{name}")), site.path(name)).unwrap();
        }
        fs::write(site.path("password"), password).unwrap();
    };
    // Restarting a standalone server begins a new chain, so a new base proves that the recorder has
    // logged in.
    let await_base = |count| eventually("a base is read", || site.files(".base").len() >= count);
    install(&secrets, "root-word\n");
    let access = "--tls-ca ca.pem --tls-cert client.pem --tls-key client.key --user root";
    let recorder = site.record(&server, &format!("{FOLLOW} {access} --password-file password"));
    await_base(1);

    fs::write(site.path("ca.pem"), "-----BEGIN CERTIFICATE-----\nMIIB").unwrap();
    fs::remove_file(site.path("client.key")).unwrap();
    fs::write(site.path("password"), "").unwrap();
    for what in ["keeping the old certificates", "keeping the old password"] {
        eventually(what, || site.log().contains(what));
    }
    server.terminate();
    server.start_again();
    await_base(2);

    server.terminate();
    let renewed = Secrets::new(&[]);
    for name in ["certs/ca.pem", "certs/server.pem", "certs/server.key"] {
        fs::copy(renewed.path(name), secrets.path(name)).unwrap();
    }
    let mut passwd = secrets.command("kvclient passwd users root read write admin");
    run_fed(&mut passwd, b"new-word\n").succeeded();
    install(&renewed, "new-word\n");
    server.start_again();
    await_base(3);
    stop(recorder);
}
