//! Generates a deployment's configuration files: for the package's services, HAProxy, Prometheus
//! and the operator's shell.

use std::net::IpAddr;
use std::path::Path;

use super::history::History;
use super::plan::{
    ECS_METRICS_PORT, ECS_PORT, Following, Host, Machine, PAGE_PORT, Plan, SERVER_METRICS_PORT,
    SERVER_PORT, STANDBY_METRICS_PORT,
};
use super::steps::quoted;

/// The alert rules for Prometheus. `alerts.yml` is a link to the file in the manual.
pub(super) const ALERTS: &str = include_str!("alerts.yml");

/// Where HAProxy listens if the plan has no load balancer's address: on the application's own
/// machine, at Redis's usual port.
pub(super) const LOCAL_PROXY: &str = "127.0.0.1:6379";

/// The flags with which servers and nodes find their files.
const SECURITY_FLAGS: &str = "--secret-file /etc/ringcask/secret --users /etc/ringcask/users \
    --tls-ca /etc/ringcask/ca.pem --tls-cert /etc/ringcask/server.pem --tls-key /etc/ringcask/server.key";

/// The first line of each generated file.
const GENERATED: &str = "# `kvclient deploy` writes this file anew. Make changes in deployment.json, and run `deploy renew`.";

/// Returns `server-main.conf`.
pub(super) fn server(plan: &Plan, machine: &Machine) -> String {
    format!("{GENERATED}\nFLAGS=\"{}\"\n", server_flags(plan, machine))
}

pub(super) fn server_flags(plan: &Plan, machine: &Machine) -> String {
    let own = own_flags(machine, SERVER_PORT, SERVER_METRICS_PORT);
    let nodes = list(&plan.nodes, ECS_PORT);
    let one_address = plan.one_address.as_ref().map(|address| format!(" --one-address {address}"));
    let one_address = one_address.unwrap_or_default();
    let more = &plan.flags.server;
    format!(
        "{own} --bootstrap {nodes} --redis-mode standalone{one_address} {SECURITY_FLAGS} {more}"
    )
}

/// Returns `ecs.conf`.
pub(super) fn node(plan: &Plan, machine: &Machine) -> String {
    format!("{GENERATED}\nFLAGS=\"{}\"\n", node_flags(plan, machine))
}

pub(super) fn node_flags(plan: &Plan, machine: &Machine) -> String {
    let own = own_flags(machine, ECS_PORT, ECS_METRICS_PORT);
    let nodes = list(&plan.nodes, ECS_PORT);
    let more = &plan.flags.ecs;
    let awaits_data = if plan.following.is_some() { " --await-data" } else { "" };
    format!("{own} --join {nodes} --page-port {PAGE_PORT}{awaits_data} {SECURITY_FLAGS} {more}")
}

/// Returns `recorder.conf`.
pub(super) fn recorder(plan: &Plan) -> String {
    let login = recorder_login_flags(plan);
    let flags = recorder_flags(plan);
    format!(
        "{GENERATED}\n\
         CLIENT_FLAGS=\"{login}\"\n\
         FLAGS=\"{flags}\"\n\
         RCLONE_CONFIG=/etc/ringcask/rclone.conf\n"
    )
}

/// Returns the flags that come after the recorder's subcommand.
pub(super) fn recorder_flags(plan: &Plan) -> String {
    let own = &plan.flags.recorder;
    match &plan.history {
        Some(History { remote, recipient }) => {
            format!("{own} --remote {remote} --recipient {recipient}")
        }
        None => own.clone(),
    }
}

/// Returns `standby.conf`. Every machine of a standby site gets this file, because `install.sh`
/// recognizes a standby machine by it.
pub(super) fn standby(plan: &Plan, following: &Following) -> String {
    let Following { remote, delay } = following;
    let follower = &plan.recorder;
    // Pass on the servers' `--max-memory`, so that the follower refuses data that would not fit
    // into a server's memory (R212).
    let words = plan.flags.server.split([' ', '=', '\'']).filter(|word| !word.is_empty());
    let memory = words.skip_while(|word| *word != "--max-memory").nth(1);
    let memory = memory.map(|len| format!(" --max-memory {len}")).unwrap_or_default();
    let delay = delay.as_ref().map(|delay| format!(" --delay '{delay}'")).unwrap_or_default();
    format!(
        "{GENERATED}\n\
         HISTORY={remote}\n\
         FLAGS=\"--metrics-address {follower} --metrics-port {STANDBY_METRICS_PORT}{delay}{memory}\"\n\
         RCLONE_CONFIG=/etc/ringcask/rclone.conf\n"
    )
}

/// Returns the flags with which the recorder reaches the servers.
pub(super) fn recorder_login_flags(plan: &Plan) -> String {
    // The recorder discovers all other servers, so adding a machine does not change its file.
    let servers = list(&plan.nodes, SERVER_PORT);
    format!(
        "--servers {servers} --tls-ca /etc/ringcask/ca.pem --user recorder \
         --password-file /etc/ringcask/recorder.password"
    )
}

/// Returns the environment variables for `kvclient`, for a deployment whose folder has the absolute
/// path `home`.
pub(super) fn operator(plan: &Plan, home: &Path) -> String {
    let servers = list(plan.hosts(), SERVER_PORT);
    let authority = quoted(&home.join("ca.pem"));
    let password = quoted(&home.join("admin.password"));
    let remotes = quoted(&home.join("rclone.conf"));
    let history = plan.history.as_ref().map(|it| format!("export HISTORY={}\n", it.remote));
    let history = history.unwrap_or_default();
    format!(
        "{GENERATED}\n\
         export RINGCASK_SERVERS='{servers}'\n\
         export RINGCASK_TLS_CA={authority}\n\
         export RINGCASK_USER=admin\n\
         export RINGCASK_PASSWORD=\"$(cat {password})\"\n\
         [ ! -e {remotes} ] || export RCLONE_CONFIG={remotes}\n\
         {history}"
    )
}

/// Returns HAProxy's configuration. HAProxy passes the clients' TLS through to the servers.
pub(super) fn haproxy(plan: &Plan) -> String {
    let bind = match &plan.one_address {
        None => LOCAL_PROXY.to_owned(),
        Some(address) => match address.host.parse::<IpAddr>() {
            Ok(ip) if ip.is_loopback() => address.to_string(),
            _ if address.host == "localhost" => format!("127.0.0.1:{}", address.port),
            // Bind all interfaces: the address may float between machines, or be translated by a
            // router.
            Ok(IpAddr::V6(_)) => format!(":::{}", address.port),
            _ => format!(":{}", address.port),
        },
    };
    let mut text = format!(
        r#"{GENERATED}
global
    user haproxy
    group haproxy

listen ringcask
    bind {bind}
    mode tcp
    balance leastconn
    timeout connect 1s
    # Subscribers and blocked clients are silent for long.
    timeout client 24d
    timeout server 24d
    # Finds a dead client in 10 s, so that its blocked pop takes no job.
    option tcpka
    clitcpka-idle 4s
    clitcpka-intvl 2s
    clitcpka-cnt 3
    option redispatch 1
    option httpchk GET /readyz
    # A stopping server answers its last requests, and then closes its connections itself.
    http-check expect rstring "^ok|is stopping"
    default-server check inter 500ms fall 4 rise 2 on-marked-down shutdown-sessions
    default-server check-ssl ca-file /etc/haproxy/ringcask-ca.pem init-addr libc,none
"#
    );
    for host in plan.hosts() {
        text += &format!("    server {host} {} port {SERVER_METRICS_PORT}\n", host.at(SERVER_PORT));
    }
    text
}

/// Returns Prometheus's configuration. Its paths are relative to the file.
pub(super) fn prometheus(plan: &Plan, standby: Option<&Plan>) -> String {
    const TLS: &str = "    scheme: https\n    tls_config: {ca_file: ringcask-ca.pem}\n";
    // A standby cluster that is not founded yet would trigger the other alerts, so keep only its
    // metric `up`.
    const ONLY_UP: &str =
        "    metric_relabel_configs: [{source_labels: [__name__], regex: .*, action: drop}]\n";

    let mut text = format!("{GENERATED}\nrule_files: [ringcask-alerts.yml]\nscrape_configs:\n");
    text += &job("ringcask", TLS, metrics_addresses(plan));
    if let Some(standby) = standby {
        text += &job("ringcask-standby", "", [standby.recorder.at(STANDBY_METRICS_PORT)]);
        let options = format!("{TLS}{ONLY_UP}");
        text += &job("ringcask-standby-cluster", &options, metrics_addresses(standby));
    }
    text
}

fn job(name: &str, options: &str, targets: impl IntoIterator<Item = String>) -> String {
    let mut text = format!(
        "  - job_name: {name}\n    scrape_interval: 15s\n{options}    static_configs:\n      - targets:\n"
    );
    for target in targets {
        text += &format!("          - \"{target}\"\n");
    }
    text
}

/// Returns the metrics addresses of a site's ECS nodes and running servers.
fn metrics_addresses(plan: &Plan) -> impl Iterator<Item = String> {
    let nodes = plan.nodes.iter().map(|host| host.at(ECS_METRICS_PORT));
    let servers = plan.hosts().filter(|host| !plan.is_follower(host));
    nodes.chain(servers.map(|host| host.at(SERVER_METRICS_PORT)))
}

/// Returns the address and zone flags for a process on this machine.
fn own_flags(Machine { host, zone }: &Machine, port: u16, metrics_port: u16) -> String {
    let mut flags =
        format!("--address {host} --metrics-address {host} --metrics-port {metrics_port}");
    if host.is_name() {
        // The machine's certificate contains only its name, so others must address it by that name.
        flags += &format!(" --advertise {}", host.at(port));
    }
    if let Some(zone) = zone {
        flags += &format!(" --zone={}", zone.as_str());
    }
    flags
}

fn list<'a>(hosts: impl IntoIterator<Item = &'a Host>, port: u16) -> String {
    hosts.into_iter().map(|host| host.at(port)).collect::<Vec<_>>().join(",")
}
