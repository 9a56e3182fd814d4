//! Tests what happens when a worker's machine dies behind HAProxy, configured as in
//! docs/reference/deployment.md. `deploy` writes the same configuration.
//!
//! `dead_worker.sh` runs in namespaces of its own, so its processes, networks and files end with it.

use std::process::Command;

use harness::binaries::{binary, top};
use harness::{has_command, is_root, run, skip};

#[test]
fn a_worker_whose_machine_has_died_behind_haproxy_takes_no_job() {
    let needed = ["haproxy", "ip", "nsenter", "redis-cli", "unshare"];
    if !is_root() || !needed.into_iter().all(has_command) {
        return skip("it needs root, `haproxy`, `ip`, `nsenter`, `redis-cli` and `unshare`");
    }
    let mut unshare = Command::new("unshare");
    unshare.args(["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    unshare.arg(top().join("tests/operations/dead_worker.sh"));
    unshare.arg(top().join("docs/reference/deployment.md"));
    unshare.arg(binary("kvserver").parent().expect("it is in a folder"));
    assert_eq!(run(&mut unshare).succeeded().stdout, "jobs left: 1\n");
}
