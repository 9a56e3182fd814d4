//! Tests that each server checks logins against its own copy of the applications' settings, so that
//! logins work during outages (R117).

use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::{Setup, eventually, http};

use super::assert_closed;

#[test]
fn logins_work_while_the_settings_are_unreadable_but_a_new_server_refuses_clients_r117() {
    let setup = Setup::steady(2).with_ecs(&["--replicas=1"]);
    let mut cluster = setup.with_servers(&["--sync=never", "--metrics-port=0"]).start_with_past();
    cluster.wait_until_settled();
    let mut admin = Resp::connect(cluster.servers[0].address());
    let password = add(&mut admin, "shop", r#"{"kind":"store"}"#);

    // Find the only server that stores the settings.
    let slot =
        record_names::token_of(&record_names::of_key(record_names::SYSTEM_DATABASE, b"e")).slot();
    let is_beside = |key: &String| hashring::SlotId::of_key(key.as_bytes()) == slot;
    let holder = cluster.primary(&(0..).map(|it| format!("k{it}")).find(is_beside).unwrap());
    let other = 1 - holder;
    cluster.servers[holder].kill();
    assert_eq!(log_in(cluster.servers[other].address(), &password).last_of("PING"), "+PONG");

    cluster.servers[other].kill();
    cluster.servers[other].start_again();
    let restarted = cluster.servers[other].address();
    let mut client = Resp::connect(restarted);
    let refusal = client.last_of(&format!("AUTH {password}"));
    assert_eq!(
        refusal,
        "-LOADING this server cannot read the settings of applications yet; try again"
    );
    assert_closed(&mut client);
    let site = http::site_of(&cluster.servers[other], "monitors");
    assert_eq!(http::get(site, "/readyz").0, 503);

    cluster.servers[holder].start_again();
    eventually("the server is ready", || http::get(site, "/readyz").0 == 200);
    assert_eq!(log_in(restarted, &password).last_of("PING"), "+PONG");
}
