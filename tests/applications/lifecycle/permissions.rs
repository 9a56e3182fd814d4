//! Tests read-only passwords and denied commands (R161). The module `whole_table` sends every
//! command with a read-only password.

use super::{Site, write};
use crate::applications::assert_closed;

#[test]
fn a_read_only_password_is_revoked_separately_from_the_others_r161() {
    for site in [Site::cluster(), Site::standalone()] {
        let shop = &mut site.log_in(&site.add("shop --store"));
        write(shop, "SET k v");
        let reader = &mut site.log_in(&site.password_of("password shop --read-only"));
        assert_eq!(reader.last_of("GET k"), "v");
        assert!(reader.last_of("SET k w").starts_with("-NOPERM"));
        site.refuses("app password shop --read-only", "--drop-read-only");
        // The read-only password is separate from the two normal passwords, so changing those does
        // not affect it.
        site.run("app password shop");
        site.run("app password shop --drop-new --yes");
        assert!(reader.last_of("SET k w").starts_with("-NOPERM"));

        site.run("app password shop --drop-read-only");
        assert_closed(reader);
        assert_eq!(shop.last_of("GET k"), "v");
    }
}

#[test]
fn a_denied_command_is_refused_on_open_connections_and_in_scripts_at_any_server_r161() {
    let site = Site::cluster();
    let password = site.add("shop --queue");
    let mut clients =
        [0, 1, 2].map(|it| harness::applications::log_in(site.address(it), &password));
    write(&mut clients[0], "SET k v");
    site.run("app set shop --deny FLUSHALL,flushdb,del");
    for client in &mut clients {
        for request in
            [&["FLUSHALL"][..], &["flushdb"], &["EVAL", "redis.call('del', KEYS[1])", "1", "k"]]
        {
            let reply = String::from_utf8(client.ask(request)).unwrap();
            assert!(
                reply.starts_with('-') && reply.contains("permissions"),
                "{request:?}: {reply}"
            );
        }
        assert_eq!(client.last_of("GET k"), "v");
    }
    assert_eq!(harness::run(&mut site.command("app set shop --deny flushal")).code(), 2);
    assert_eq!(site.plain().last_of("APP USE shop,DEL k"), ":1");
    site.run("app set shop --deny none");
    assert_eq!(clients[1].last_of("FLUSHALL"), "+OK");
}
