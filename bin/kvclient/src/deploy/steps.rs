//! The steps that are left to the operator after each command. Commands are indented by four
//! spaces, and run as they stand on the machine that has the folder.

use std::path::Path;

use super::folder::Changed;
use super::plan::{Host, Machine, Plan};
use super::settings::LOCAL_PROXY;
use crate::local::caller;

/// Lets root write a file, and the services read it.
const INSTALL: &str = "sudo install -m 640 -g ringcask";

/// Returns the steps that set up all machines.
pub(super) fn for_all(folder: &Path, plan: &Plan) -> String {
    let mut lines = vec!["1. Install the package on each machine, and copy its folder:".to_owned()];
    lines.extend(plan.hosts().flat_map(|host| copy(folder, host, "*")));
    lines.extend(advice_on_names(&plan.machines));

    // A server's start returns only when the ECS answers, which waits for all its nodes.
    lines.push("2. Start the services. They wait for each other:".to_owned());
    for host in plan.hosts() {
        let node = if plan.nodes.contains(host) { "ringcask-ecs " } else { "" };
        lines.push(start(host, &format!("--no-block {node}ringcask-server@main")));
    }
    lines.push("3. Wait for the cluster, and start the recorder of its history. After a loss, restore before you start it:".to_owned());
    lines.push(format!("    . {}", quoted(&Path::new(".").join(folder).join("operator.env"))));
    lines.push("    kvclient cluster health --wait 60".to_owned());
    lines.push(start(&plan.recorder, "ringcask-recorder"));

    let place = match &plan.one_address {
        Some(address) => format!("at {address}"),
        None => format!("beside each application, which then connects to {LOCAL_PROXY}"),
    };
    let [haproxy, prometheus, authority] =
        ["haproxy", "prometheus", "ca.pem"].map(|name| quoted(&folder.join(name)));
    lines.push(format!("4. Run HAProxy {place}, with the files of {haproxy} in /etc/haproxy."));
    lines.push(format!("5. Run Prometheus with the files of {prometheus} in /etc/prometheus."));
    lines.push(format!("6. Run `kvclient app add` for each application, and give it {authority}."));
    lines.join("\n")
}

pub(super) fn after_add(
    folder: &Path,
    machines: &[Machine],
    others: &[(&Machine, Changed)],
) -> String {
    let mut lines =
        vec!["1. Install the package on each new machine, and copy its folder:".to_owned()];
    lines.extend(machines.iter().flat_map(|machine| copy(folder, &machine.host, "*")));
    lines.extend(advice_on_names(machines));
    lines.push("2. Start its server, which joins the cluster:".to_owned());
    lines.extend(machines.iter().map(|machine| start(&machine.host, "ringcask-server@main")));
    lines.push(format!("3. {}", copy_lists(folder)));
    if others.iter().any(|(_, changed)| !changed.is_empty()) {
        lines.push("4. Copy the files that have changed for the other machines:".to_owned());
        lines.extend(copy_changes(folder, others));
    }
    lines.join("\n")
}

pub(super) fn after_renew(folder: &Path, changes: &[(&Machine, Changed)]) -> String {
    let mut lines = vec![
        "The new certificates hold for a year, and clients keep their ca.pem. Copy the files that have changed:"
            .to_owned(),
    ];
    lines.extend(copy_changes(folder, changes));
    lines.push(
        "If you have not copied those of an earlier run, `deploy steps` prints how to copy all."
            .to_owned(),
    );
    lines.push(format!("If machines or the one address have changed: {}", copy_lists(folder)));
    lines.join("\n")
}

/// Returns the commands that copy only changed files, so that no other file on a machine is replaced.
fn copy_changes(folder: &Path, changes: &[(&Machine, Changed)]) -> Vec<String> {
    let mut lines = Vec::new();
    for (machine, changed) in changes.iter().filter(|(_, changed)| !changed.is_empty()) {
        lines.extend(copy(folder, &machine.host, &changed.join(" ")));
    }
    if changes.iter().flat_map(|(_, changed)| changed).any(|name| name.ends_with(".conf")) {
        lines.push(
            "A file *.conf holds from its service's next start on. Restart one service at a time."
                .to_owned(),
        );
    }
    lines
}

fn copy_lists(folder: &Path) -> String {
    let [haproxy, prometheus] =
        ["haproxy/haproxy.cfg", "prometheus/prometheus.yml"].map(|name| quoted(&folder.join(name)));
    format!("Copy {haproxy} and {prometheus} again, and reload HAProxy and Prometheus.")
}

/// Returns the commands that copy the `files` of a machine's folder into its `/etc/ringcask`.
fn copy(folder: &Path, host: &Host, files: &str) -> [String; 2] {
    let source = quoted(&Path::new(".").join(folder).join("machines").join(host.to_string()));
    // The archive carries the files' modes, so no other user of the machine reads them meanwhile.
    let send = format!(
        "    (cd {source} && tar -c {files}) | ssh {host} 'mkdir -p ringcask-new && tar -x -C ringcask-new'"
    );
    let install =
        format!("    ssh -t {host} '{INSTALL} ringcask-new/* /etc/ringcask && rm -r ringcask-new'");
    [send, install]
}

fn start(host: &Host, services: &str) -> String {
    format!("    ssh -t {host} sudo systemctl enable --now {services}")
}

/// Debian's `/etc/hosts` gives a machine's own name the address 127.0.1.1.
fn advice_on_names(machines: &[Machine]) -> Option<String> {
    let advice = "   On its own machine too, each name must lead to the address that the others use, and not to 127.0.1.1.";
    machines.iter().any(|machine| machine.host.is_name()).then(|| advice.to_owned())
}

/// Returns a path as one word of a shell.
pub(super) fn quoted(path: &Path) -> String {
    caller::quoted(&path.to_string_lossy())
}
