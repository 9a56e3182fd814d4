//! Tests that a restore keeps clients out of an application until its keys are restored (R162).

use std::fs;
use std::io::Write as _;
use std::process::Stdio;

use harness::eventually;
use harness::resp::Resp;

use super::{Site, fill, write};
use crate::applications::assert_closed;

#[test]
fn a_client_that_retries_during_a_restore_sees_all_keys_and_keeps_its_write_r162() {
    let source = Site::standalone();
    let password = source.add("shop --queue");
    let shop = &mut source.log_in(&password);
    fill(shop, 2000, 1000);
    write(shop, "SET counter 100");
    source.run("backup --to file");
    let file = fs::read(source.path("file")).unwrap();

    let target = Site::cluster();
    let mut restore = target.command("restore --cluster -");
    let mut restore =
        restore.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let mut pipe = restore.stdin.take().unwrap();
    let (head, rest) = file.split_at(file.len() / 2);
    pipe.write_all(head).unwrap();
    let client = &mut Resp::connect(target.address(1));
    eventually("it logs in", || client.last_of(&format!("AUTH {password}")) == "+OK");
    client.send(&["INCR", "counter"]);
    assert_eq!(target.entry("shop")["work"], "restore");
    pipe.write_all(rest).unwrap();
    drop(pipe);
    assert!(restore.wait().unwrap().success());

    // On a busy machine the first try may have timed out, so try once more.
    let mut reply = client.gist();
    if reply.starts_with("-LOADING") {
        reply = target.log_in(&password).last_of("INCR counter");
    }
    assert_eq!(reply, ":101");
    assert_eq!(target.log_in(&password).last_of("GET counter"), "101");
}

#[test]
fn a_restore_that_ends_early_leaves_its_application_closed_and_is_finished_by_a_repetition_r162() {
    let site = Site::standalone();
    let password = site.add("shop --store");

    fill(&mut site.log_in(&password), 2000, 1000);
    let plain = &mut site.plain();
    write(plain, "CACHE SET 0 9mb noeviction");
    fill(plain, 2000, 1000);
    site.run("backup --to file");
    write(plain, "FLUSHALL, CACHE RESET 0");
    site.run("app remove shop --yes");

    let file = fs::read(site.path("file")).unwrap();
    let mut restore = site.command("restore --cluster -");
    restore.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut restore = restore.spawn().unwrap();
    restore.stdin.take().unwrap().write_all(&file[..file.len() / 2]).unwrap();
    let cut = restore.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&cut.stderr);
    assert!(cut.status.code() == Some(1) && said.contains("shop stays closed"), "{said}");
    site.refuses("app open shop", "the restore of shop is not finished");
    assert!(plain.number("DBSIZE") > Some(0));
    site.run("backup --to half");
    for options in ["--app shop --as copy", "--replace"] {
        let text = "nothing was restored: shop was half restored at the backup";
        site.refuses(&format!("restore --cluster half {options}"), text);
    }
    let other = Site::standalone();
    let said = other.run(&format!("restore {} --accept-risks", site.path("half").display())).stderr;
    assert!(said.contains("warning: shop was half restored at the backup"), "{said}");
    for options in ["--app shop --prefix k1", "--keep-existing"] {
        site.refuses(
            &format!("restore --cluster file {options}"),
            "a restore of shop is under way",
        );
    }
    site.run("restore --cluster file");
    assert!(plain.last_of("CACHE STATUS").contains(":0 :9437184 noeviction"));
    assert_eq!(site.log_in(&password).last_of("DBSIZE"), ":2000");
}

#[test]
fn a_restore_closes_no_application_for_which_it_has_no_keys_r162() {
    let site = Site::standalone();
    let [shop, chat] =
        &mut ["shop", "chat"].map(|name| site.log_in(&site.add(&format!("{name} --store"))));
    write(shop, "SET k v");
    site.run("backup --to file");
    write(shop, "FLUSHALL");
    site.run("restore --cluster file");
    assert_closed(shop);
    assert_eq!(chat.last_of("PING"), "+PONG");
}

#[test]
fn an_application_that_was_over_its_limit_is_restored_completely_with_its_neighbours_r162() {
    let source = Site::standalone();
    let passwords = ["full", "other"].map(|name| source.add(&format!("{name} --store")));
    passwords.iter().for_each(|password| fill(&mut source.log_in(password), 3000, 1000));
    source.run("app set full --maxmemory 100KiB");
    source.run("backup --to file");

    for is_there in [false, true] {
        let target = Site::cluster();
        if is_there {
            fs::write(target.path("password"), &passwords[0]).unwrap();
            target.run("app apply full --store --maxmemory 100KiB --password-file password");
        }
        target.run(&format!("restore --cluster {}", source.path("file").display()));
        assert_eq!(
            passwords.each_ref().map(|it| target.log_in(it).last_of("DBSIZE")),
            [":3000"; 2]
        );
        let full = &mut target.log_in(&passwords[0]);
        eventually("its limit holds", || full.last_of("SET more v").starts_with("-OOM"));
    }
}

#[test]
fn a_backup_keeps_siblings_closings_placements_and_permissions_r160() {
    let source = Site::standalone();
    let password = source.add("shop --store --pinned --deny keys");
    let reader = source.password_of("password shop --read-only");
    source.run("backup --to empty");
    write(&mut source.log_in(&password), "SET k v");
    source.run("restore --cluster empty --app shop --rewind --yes");
    source.run("backup --to file");

    let target = Site::cluster();
    target.run(&format!("restore --cluster {}", source.path("file").display()));
    assert_eq!(target.entry("shop-before")["sibling_of"], "shop");
    target.run("app swap shop shop-before");
    assert_eq!(
        (target.entry("shop")["form"].clone(), target.entry("shop-before")["is_closed"].clone()),
        ("pinned".into(), true.into())
    );
    assert!(target.log_in(&password).last_of("KEYS *").starts_with("-NOPERM"));
    let reader = &mut target.log_in(&reader);
    assert!(reader.last_of("GET k") == "v" && reader.last_of("DEL k").starts_with("-NOPERM"));
}
