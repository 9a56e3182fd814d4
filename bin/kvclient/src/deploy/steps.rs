//! The steps that are left to the operator after each command. Commands are indented by four
//! spaces, and run as they stand on the machine that has the folder.

use std::path::Path;

use super::plan::{Host, Machine, Plan};
use super::settings::LOCAL_PROXY;
use crate::local::caller;

/// Returns the steps that set up all machines.
pub(super) fn for_all(folder: &Path, plan: &Plan) -> String {
    let mut lines = vec!["1. Install the package on each machine, and copy its folder:".to_owned()];
    lines.extend(plan.hosts().flat_map(|host| copy(folder, host)));
    lines.extend(advice_on_names(&plan.machines));

    // A server's start returns only when the ECS answers, which waits for all its nodes.
    lines.push("2. Start the services. They wait for each other:".to_owned());
    for host in plan.hosts() {
        let node = if plan.nodes.contains(host) { "ringcask-ecs " } else { "" };
        lines.push(start(host, &format!("--no-block {node}ringcask-server@main")));
    }
    lines.push("3. Wait for the cluster, and start the recorder of its history. If the whole site was lost, restore its old history before the last command:".to_owned());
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
    lines.push(format!(
        "6. Run `kvclient app add` for each new application, and give it {authority}."
    ));
    lines.join("\n")
}

pub(super) fn after_add(folder: &Path, machines: &[Machine]) -> String {
    let mut lines =
        vec!["1. Install the package on each new machine, and copy its folder:".to_owned()];
    lines.extend(machines.iter().flat_map(|machine| copy(folder, &machine.host)));
    lines.extend(advice_on_names(machines));
    lines.push("2. Start its server, which joins the cluster:".to_owned());
    lines.extend(machines.iter().map(|machine| start(&machine.host, "ringcask-server@main")));
    lines.push(format!("3. {}", copy_lists(folder)));
    lines.join("\n")
}

pub(super) fn after_renew(folder: &Path, plan: &Plan) -> String {
    let mut lines = vec![
        "The new certificates hold for a year, and clients keep their ca.pem. Copy each machine's folder:"
            .to_owned(),
    ];
    lines.extend(plan.hosts().flat_map(|host| copy(folder, host)));
    // A recorder with its old flags may lack its remote, and nothing would tell.
    lines.push("Restart the recorder, so that it has its present flags:".to_owned());
    for verb in ["enable", "restart"] {
        lines.push(format!("    ssh -t {} sudo systemctl {verb} ringcask-recorder", plan.recorder));
    }
    lines.push(
        "Certificates and users need no restart. If the flags of servers or nodes have changed, install.sh prints the restart that they need; restart one machine at a time."
            .to_owned(),
    );
    lines.push(format!(
        "After an upgrade, or if machines or the one address have changed: {}",
        copy_lists(folder)
    ));
    lines.join("\n")
}

fn copy_lists(folder: &Path) -> String {
    let [haproxy, prometheus] =
        ["haproxy/haproxy.cfg", "prometheus/prometheus.yml"].map(|name| quoted(&folder.join(name)));
    format!("Copy {haproxy} and {prometheus} again, and reload HAProxy and Prometheus.")
}

/// Returns the commands that copy a machine's folder into its `/etc/ringcask`. They always copy all
/// files, because nobody here knows which of them the machine has got.
fn copy(folder: &Path, host: &Host) -> [String; 2] {
    let source = quoted(&Path::new(".").join(folder).join("machines").join(host.to_string()));
    // The archive carries the files' modes, so no other user of the machine reads them meanwhile.
    // It is compressed, so that one which is cut off fails, and the folder gets its name last.
    let unpack = "rm -rf ringcask-new ringcask-part && mkdir ringcask-part && \
                  tar -xz -C ringcask-part && mv ringcask-part ringcask-new";
    let send = format!("    (cd {source} && tar -cz *) | ssh {host} '{unpack}'");
    [send, format!("    ssh -t {host} sudo sh ringcask-new/install.sh")]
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
