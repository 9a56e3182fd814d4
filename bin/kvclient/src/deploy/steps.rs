//! The instructions that each `deploy` command prints for the operator. The shell commands in them
//! are indented by four spaces, and can be run unchanged on the machine that has the deployment's
//! folder.

use std::path::Path;

use super::plan::{Host, Machine, Plan};
use super::settings::LOCAL_PROXY;
use crate::local::caller;

/// The file that a promotion leaves on the follower's machine.
const PROMOTED_FILE: &str = "/var/lib/ringcask/main/data/promoted";

/// Returns the steps that set up all machines.
pub(super) fn for_all(folder: &Path, plan: &Plan) -> String {
    let rclone = plan.history.as_ref().map(|_| format!(" and rclone on {},", plan.recorder));
    let rclone = rclone.unwrap_or_default();
    let mut lines =
        vec![format!("1. Install the package on each machine,{rclone} and copy its folder:")];
    lines.extend(plan.hosts().flat_map(|host| copy(folder, host)));
    lines.extend(advice_on_names(&plan.machines));

    // Start the services without blocking, because they wait for each other: a server's start
    // returns only when the ECS answers, and the ECS waits for all its nodes.
    lines.push("2. Start the services. They wait for each other:".to_owned());
    lines.extend(plan.hosts().map(|host| start_services(plan, host)));
    lines.push("3. Wait for the cluster, and start the recorder of its history:".to_owned());
    lines.extend(await_health(folder));
    lines.push(start(&plan.recorder, "ringcask-recorder"));

    let place = proxy_place(plan);
    let [haproxy, prometheus, authority] =
        ["haproxy", "prometheus", "ca.pem"].map(|name| quoted(&folder.join(name)));
    lines.push(format!("4. Run HAProxy {place}, with the files of {haproxy} in /etc/haproxy."));
    lines.push(format!("5. Run Prometheus with the files of {prometheus} in /etc/prometheus."));
    lines.push(format!(
        "6. Run `kvclient app add` for each new application, and give it {authority}."
    ));
    lines.join("\n")
}

/// Returns the steps that set up one machine of a site again.
pub(super) fn for_one(folder: &Path, site: &Plan, host: &Host) -> String {
    let mut lines = vec!["1. Install the package on the machine, and copy its folder:".to_owned()];
    lines.extend(copy(folder, host));
    lines.push("2. Start its services. They fetch their data by themselves:".to_owned());
    lines.push(start_services(site, host));
    if site.recorder == *host && site.following.is_none() {
        lines.push(start(host, "ringcask-recorder"));
    }
    lines.join("\n")
}

/// Returns the steps that set up a standby site.
pub(super) fn for_standby(folder: &Path, site: &Plan) -> String {
    let mut lines = vec![format!(
        "1. Install the package on each machine, and rclone on {}. Copy each machine's folder:",
        site.recorder
    )];
    lines.extend(site.hosts().flat_map(|host| copy(folder, host)));
    lines.extend(advice_on_names(&site.machines));
    lines.push("2. Start the services. They serve no client until the promotion:".to_owned());
    lines.extend(site.hosts().map(|host| start_services(site, host)));
    let haproxy = quoted(&folder.join("standby/haproxy"));
    let place = proxy_place(site);
    lines.push(format!("3. Run HAProxy {place}, with the files of {haproxy} in /etc/haproxy."));
    lines.push(format!("4. {}", copy_alerts(folder)));
    lines.push(how_to_promote(site));
    lines.join("\n")
}

/// Returns the steps that make the `old` site the standby of the promoted one.
pub(super) fn after_promotion(folder: &Path, promoted: &Plan, old: &Plan) -> String {
    // The old site may be serving too, and only the promoted folder proves which site is the new
    // one. So each installation first checks that `PROMOTED_FILE` exists.
    let if_promoted = |install: String| {
        let check = format!("ssh -t {} sudo test -e {PROMOTED_FILE}", promoted.recorder);
        format!("    {check} && {}", install.trim_start())
    };
    let mut lines =
        vec!["1. Check that the promoted site serves. Go on only if it does:".to_owned()];
    lines.extend(await_health(folder));
    lines.push("2. Copy its machines' folders, which takes the history's secret key from them. Restart the nodes that install.sh names, one at a time:".to_owned());
    for host in promoted.hosts() {
        let [send, install] = copy(folder, host);
        lines.extend([send, if_promoted(install)]);
    }
    lines.push("3. When the old site's machines run, make them the standby. This stops their services, and sets their data aside:".to_owned());
    for host in old.hosts() {
        let [send, install] = copy(folder, host);
        lines.extend([send, if_promoted(install + " --retire")]);
    }
    lines.push("4. Start their services, when all of them have taken step 3:".to_owned());
    lines.extend(old.hosts().map(|host| start_services(old, host)));
    lines.push(format!("5. {}", copy_alerts(folder)));
    lines.push(format!(
        "6. Save {} again. An older copy names a folder at the remote that gets no more writes.",
        quoted(folder)
    ));
    lines.push(how_to_promote(old));
    lines.join("\n")
}

fn how_to_promote(site: &Plan) -> String {
    let is_delayed = site.following.as_ref().is_some_and(|following| following.delay.is_some());
    let time = if is_delayed { " --at TIME" } else { "" };
    let command = format!("ssh -t {} sudo sh /etc/ringcask/promote.sh{time}", site.recorder);
    format!("Nothing is promoted by itself. On the day, run `{command}`.")
}

fn copy_alerts(folder: &Path) -> String {
    let prometheus = quoted(&folder.join("prometheus"));
    format!(
        "Copy the files of {prometheus} again, and reload Prometheus, so that it watches the standby site."
    )
}

fn await_health(folder: &Path) -> [String; 2] {
    let variables = quoted(&Path::new(".").join(folder).join("operator.env"));
    [format!("    . {variables}"), "    kvclient cluster health --wait 60".to_owned()]
}

fn proxy_place(site: &Plan) -> String {
    match &site.one_address {
        Some(address) => format!("at {address}"),
        None => format!("beside each application, which then connects to {LOCAL_PROXY}"),
    }
}

/// Returns the command that starts a machine's ECS node, if it has one, and its server or follower.
fn start_services(site: &Plan, host: &Host) -> String {
    let node = if site.nodes.contains(host) { "ringcask-ecs " } else { "" };
    let main = if site.is_follower(host) { "ringcask-standby" } else { "ringcask-server@main" };
    start(host, &format!("--no-block {node}{main}"))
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

pub(super) fn after_renew(folder: &Path, plan: &Plan, standby: Option<&Plan>) -> String {
    let mut lines = vec![
        "The new certificates hold for a year, and clients keep their ca.pem. Copy each machine's folder:"
            .to_owned(),
    ];
    let hosts = plan.hosts().chain(standby.into_iter().flat_map(Plan::hosts));
    lines.extend(hosts.flat_map(|host| copy(folder, host)));
    // Always restart the recorder: with its old flags it may lack its remote, and nothing would
    // report that.
    lines.push("Restart the recorder, so that it has its present flags:".to_owned());
    for verb in ["enable", "restart"] {
        lines.push(format!("    ssh -t {} sudo systemctl {verb} ringcask-recorder", plan.recorder));
    }
    lines.push(
        "Certificates and users need no restart. If the flags of servers or nodes have changed, install.sh prints the restart that they need; restart one machine at a time."
            .to_owned(),
    );
    lines.push(format!(
        "After an upgrade, or if machines or the load balancer's address have changed: {}",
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
/// files, because `deploy` cannot know which files the machine already has.
fn copy(folder: &Path, host: &Host) -> [String; 2] {
    let source = quoted(&Path::new(".").join(folder).join("machines").join(host.to_string()));
    // The archive preserves the files' modes, so no other user of the machine can read them
    // meanwhile. It is compressed, so that unpacking a truncated archive fails. The folder gets its
    // final name only after a successful unpacking.
    let unpack = "rm -rf ringcask-new ringcask-part && mkdir ringcask-part && \
                  tar -xz -C ringcask-part && mv ringcask-part ringcask-new";
    let send = format!("    (cd {source} && tar -cz *) | ssh {host} '{unpack}'");
    [send, format!("    ssh -t {host} sudo sh ringcask-new/install.sh")]
}

fn start(host: &Host, services: &str) -> String {
    format!("    ssh -t {host} sudo systemctl enable --now {services}")
}

/// Returns a warning about name resolution if any machine has a host name. Debian's `/etc/hosts`
/// resolves a machine's own name to 127.0.1.1.
fn advice_on_names(machines: &[Machine]) -> Option<String> {
    let advice = "   On its own machine too, each name must lead to the address that the others use, and not to 127.0.1.1.";
    machines.iter().any(|machine| machine.host.is_name()).then(|| advice.to_owned())
}

/// Returns a path, quoted as one word for a shell.
pub(super) fn quoted(path: &Path) -> String {
    caller::quoted(&path.to_string_lossy())
}
