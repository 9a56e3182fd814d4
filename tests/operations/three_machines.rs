//! Tests the production layout of docs/reference/deployment.md by running the commands on that
//! page.
//!
//! `three_machines.sh` runs the commands in three network namespaces. The script has its own
//! namespaces too, so its processes, networks and files disappear when it ends.

use harness::binaries::{binary, top};
use harness::{has_command, is_root, run, skip};
use std::process::Command;

/// Injects `fault` into each machine in turn while a client writes.
fn assert_survives(fault: &str) {
    if !is_root() || !["ip", "nsenter", "unshare"].into_iter().all(has_command) {
        return skip("three machines need root, `ip`, `nsenter` and `unshare`");
    }
    let mut unshare = Command::new("unshare");
    unshare.args(["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    unshare
        .arg(top().join("tests/operations/three_machines.sh"))
        .arg(top().join("docs/reference/deployment.md"));
    unshare.arg(binary("ecs").parent().expect("it is in a folder")).arg(fault);
    let said = run(&mut unshare).succeeded().stdout;
    assert_eq!(said.matches("writes go on without").count(), 3, "{said}");
    assert!(said.ends_with("writes are all there\n"), "{said}");
}

#[test]
fn the_manuals_three_machines_take_writes_while_each_in_turn_is_killed() {
    assert_survives("kill");
}

#[test]
fn the_manuals_three_machines_take_writes_while_each_in_turn_is_cut_off() {
    assert_survives("cut");
}
