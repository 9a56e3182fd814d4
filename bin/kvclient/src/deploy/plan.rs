//! The plan of a deployment: its machines and their roles, its load balancer's address, its remote,
//! and its standby site.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use cluster::lines::NODE_COUNT_MAX;
use cluster::{Endpoint, Zone};
use serde::{Deserialize, Serialize};
use terminal::server_address::join;

use super::history::{History, RemoteName};
use crate::standby::parse_delay;

/// Number of ECS nodes: the fewest that survive the loss of one. It is also the minimum number of
/// machines.
const NODE_COUNT: usize = 3;

pub(super) const ECS_PORT: u16 = 5152;
pub(super) const SERVER_PORT: u16 = 5153;
pub(super) const PAGE_PORT: u16 = 8152;
pub(super) const ECS_METRICS_PORT: u16 = 9152;
pub(super) const SERVER_METRICS_PORT: u16 = 9153;
pub(super) const STANDBY_METRICS_PORT: u16 = 9154;
const PORTS: [u16; 6] =
    [ECS_PORT, SERVER_PORT, PAGE_PORT, ECS_METRICS_PORT, SERVER_METRICS_PORT, STANDBY_METRICS_PORT];

/// An IP address or a host name, in canonical form. It is safe to use as a file name, and unquoted
/// in a shell or in any configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Host(String);

/// A machine that runs a server.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Machine {
    pub(super) host: Host,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) zone: Option<Zone>,
}

/// The content of `deployment.json`, which operators may edit. Its first fields describe the active
/// site.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Plan {
    pub(super) machines: Vec<Machine>,
    /// The machines that also run a node of the ECS, in the order of `--join`.
    pub(super) nodes: Vec<Host>,
    /// The machine that also runs the recorder, which writes the history (continuous backup).
    pub(super) recorder: Host,
    pub(super) one_address: Option<Endpoint>,
    /// The hosts that every certificate names besides the machine's own. A load balancer's address
    /// stays in this list after it is replaced, because clients may still use it.
    pub(super) certified_hosts: Vec<Host>,
    pub(super) flags: Flags,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) history: Option<History>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) standby: Option<Standby>,
    /// The history that this site follows as a standby. Set only in the plan that
    /// [`standby_site`](Self::standby_site) returns, which is never stored.
    #[serde(skip)]
    pub(super) following: Option<Following>,
}

/// The standby site. Its fields mean the same as those of a [`Plan`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Standby {
    machines: Vec<Machine>,
    nodes: Vec<Host>,
    /// The machine that follows the history, and runs the recorder after a promotion.
    recorder: Host,
    one_address: Option<Endpoint>,
    /// The follower's `--delay`.
    delay: Option<String>,
}

/// The history that a standby site follows until it is promoted.
#[derive(Clone, Debug)]
pub(super) struct Following {
    pub(super) remote: RemoteName,
    pub(super) delay: Option<String>,
}

/// The operator's own flags for each kind of service.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Flags {
    pub(super) server: String,
    pub(super) ecs: String,
    pub(super) recorder: String,
}

impl Host {
    pub(super) fn is_name(&self) -> bool {
        self.0.parse::<IpAddr>().is_err()
    }

    fn is_loopback(&self) -> bool {
        self.0 == "localhost" || self.0.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }

    pub(super) fn at(&self, port: u16) -> String {
        join(&self.0, port)
    }
}

impl FromStr for Host {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
            if address.is_unspecified() {
                return Err(format!("other machines cannot connect to {address}"));
            }
            return Ok(Self(address.to_canonical().to_string()));
        }
        if text.parse::<Endpoint>().is_ok() {
            return Err("give the host without a port; the services use 5152 and 5153".to_owned());
        }
        let is_label = |label: &str| !label.is_empty() && label.trim_matches('-') == label;
        if join(text, 1).parse::<Endpoint>().is_err() || !text.split('.').all(is_label) {
            return Err(format!("{text:?} is neither an IP address nor a host name"));
        }
        Ok(Self(text.to_ascii_lowercase()))
    }
}

impl TryFrom<String> for Host {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Machine {
    /// Returns the name of the machine's zone. A machine without a zone counts as a zone of its
    /// own.
    fn zone_name(&self) -> &str {
        self.zone.as_ref().map_or(&*self.host.0, Zone::as_str)
    }
}

impl FromStr for Machine {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let Some((host, zone)) = text.split_once('=') else {
            return Ok(Self { host: text.parse()?, zone: None });
        };
        let zone = zone.parse::<Zone>().map_err(|error| error.to_string())?;
        Ok(Self { host: host.parse()?, zone: Some(zone) })
    }
}

impl Plan {
    /// Assigns roles to the machines. The ECS nodes are placed in different zones as far as
    /// possible.
    pub(super) fn new(machines: &[Machine], one_address: Option<Endpoint>) -> Result<Self, String> {
        let Some(last) = machines.last().filter(|_| machines.len() >= NODE_COUNT) else {
            return Err(format!(
                "name at least {NODE_COUNT} machines, so that the cluster outlives one"
            ));
        };
        let mut zones = BTreeSet::new();
        let (firsts, others): (Vec<_>, Vec<_>) =
            machines.iter().partition(|machine| zones.insert(machine.zone_name()));
        let nodes = firsts.into_iter().chain(others).take(NODE_COUNT);
        let plan = Self {
            machines: machines.to_vec(),
            nodes: nodes.map(|machine| machine.host.clone()).collect(),
            recorder: last.host.clone(),
            one_address,
            certified_hosts: Vec::new(),
            flags: Flags { recorder: "--keep 7d".to_owned(), ..Flags::default() },
            history: None,
            standby: None,
            following: None,
        };
        plan.checked()
    }

    /// Converts this plan's site into the standby of another site.
    fn into_standby(self, delay: Option<String>) -> Standby {
        let Self { machines, nodes, recorder, one_address, .. } = self;
        Standby { machines, nodes, recorder, one_address, delay }
    }

    /// Returns the plan with `site` as its standby. An existing standby site keeps its ECS nodes
    /// and its follower, because these machines hold data and the history's secret key.
    pub(super) fn with_standby(self, site: Self, delay: Option<String>) -> Result<Self, String> {
        let mut standby = site.into_standby(delay);
        if let Some(old) = &self.standby {
            let is_gone = |host: &&Host| standby.machines.iter().all(|it| it.host != **host);
            if let Some(host) = old.machines.iter().map(|it| &it.host).find(is_gone) {
                return Err(format!(
                    "{host} is a machine of the standby site. To replace that site, stop its services, delete /etc/ringcask on its machines, and take \"standby\" out of deployment.json"
                ));
            }
            standby.nodes.clone_from(&old.nodes);
            standby.recorder = old.recorder.clone();
        }
        Self { standby: Some(standby), ..self }.checked()
    }

    /// Returns the plan from which the standby site's files are generated. These files stay valid
    /// after a promotion, so the site's recorder gets its own remote folder (R216).
    pub(super) fn standby_site(&self) -> Result<Option<Self>, String> {
        let Some(Standby { machines, nodes, recorder, one_address, delay }) = self.standby.clone()
        else {
            return Ok(None);
        };
        let History { remote, recipient } = self.history.clone().ok_or(
            "a standby site follows the history at a remote; `deploy renew --remote` names one",
        )?;
        Ok(Some(Self {
            machines,
            nodes,
            recorder,
            one_address,
            certified_hosts: self.certified_hosts.clone(),
            flags: self.flags.clone(),
            history: Some(History { remote: remote.successor()?, recipient }),
            standby: None,
            following: Some(Following { remote, delay }),
        }))
    }

    /// Returns the plans of the active site, and of the standby site if there is one.
    pub(super) fn sites(&self) -> Result<Vec<Self>, String> {
        Ok([self.clone()].into_iter().chain(self.standby_site()?).collect())
    }

    /// Returns the plan in which the site of `host` is active, and the other site is its standby.
    pub(super) fn promoted_at(self, host: &Host) -> Result<Self, String> {
        let standby = self.standby_site()?.ok_or("the deployment has no standby site")?;
        if self.has(host) {
            return Ok(self);
        }
        if !standby.has(host) {
            return Err(format!("{host} is no machine of the deployment"));
        }
        let delay = standby.following.as_ref().and_then(|following| following.delay.clone());
        Self { standby: Some(self.into_standby(delay)), following: None, ..standby }.checked()
    }

    /// Validates the plan, and adds its load balancers' addresses to the certified hosts.
    pub(super) fn checked(self) -> Result<Self, String> {
        let mut plan = self.checked_site()?;
        if let Some(history) = &plan.history {
            history
                .recipient
                .parse::<remote::Recipient>()
                .map_err(|why| format!("recipient: {why}"))?;
            if ["--remote", "--recipient"].iter().any(|flag| plan.flags.recorder.contains(flag)) {
                return Err("the deployment names the remote, so take --remote and --recipient out of flags.recorder. To keep that key, save it as backup.key in the folder".into());
            }
        }
        let Some(standby) = plan.standby_site()? else { return Ok(plan) };
        if let Some(host) = standby.hosts().find(|host| plan.has(host)) {
            return Err(format!("{host} cannot be a machine of both sites"));
        }
        if let Some(delay) = standby.following.as_ref().and_then(|it| it.delay.as_ref()) {
            parse_delay(delay).map_err(|why| format!("the delay: {why}"))?;
        }
        plan.certified_hosts = standby.checked_site()?.certified_hosts;
        Ok(plan)
    }

    fn checked_site(mut self) -> Result<Self, String> {
        for (index, host) in self.hosts().enumerate() {
            if self.hosts().take(index).any(|earlier| earlier == host) {
                return Err(format!("{host} is a machine of the deployment already"));
            }
            if host.is_loopback() && !self.hosts().all(Host::is_loopback) {
                return Err(format!("the other machines cannot connect to {host}"));
            }
        }
        let is_unknown = |host: &&Host| self.hosts().all(|known| known != *host);
        if let Some(host) = self.nodes.iter().chain([&self.recorder]).find(is_unknown) {
            return Err(format!(
                "{host} runs a node or the recorder, and is not among the machines"
            ));
        }
        self.check_nodes()?;

        // Refuse special characters, so that a shell and systemd read the same words from the files
        // of flags.
        let Flags { server, ecs, recorder } = &self.flags;
        let is_special = |letter: char| letter.is_control() || "\"\\$`".contains(letter);
        if let Some(flags) = [server, ecs, recorder].iter().find(|it| it.contains(is_special)) {
            return Err(format!("flags cannot have a line break or any of \" \\ $ `: {flags}"));
        }

        if let Some(address) = &self.one_address {
            let host: Host = address
                .host
                .parse()
                .map_err(|why| format!("the load balancer's address: {why}"))?;
            if address.port == 0 {
                return Err("the load balancer's address needs a port above 0".to_owned());
            }
            if self.hosts().any(|machine| *machine == host) && PORTS.contains(&address.port) {
                return Err(format!(
                    "the load balancer's address {address} is a port of that machine's services"
                ));
            }
            if !self.certified_hosts.contains(&host) {
                self.certified_hosts.push(host);
            }
        }
        Ok(self)
    }

    fn check_nodes(&self) -> Result<(), String> {
        for (index, host) in self.nodes.iter().enumerate() {
            if self.nodes.iter().take(index).any(|earlier| earlier == host) {
                return Err(format!(
                    "{host} is twice among the nodes, and a machine runs only one"
                ));
            }
        }
        if self.nodes.len() < NODE_COUNT {
            return Err(format!("the ECS needs at least {NODE_COUNT} nodes"));
        }
        if self.nodes.len() > NODE_COUNT_MAX {
            return Err(format!("the ECS has at most {NODE_COUNT_MAX} nodes"));
        }
        Ok(())
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.machines.iter().map(|machine| &machine.host)
    }

    pub(super) fn has(&self, host: &Host) -> bool {
        self.hosts().any(|own| own == host)
    }

    /// Returns whether a machine follows the other site's history instead of running a server.
    pub(super) fn is_follower(&self, host: &Host) -> bool {
        self.following.is_some() && self.recorder == *host
    }

    pub(super) fn zone_count(&self) -> usize {
        self.machines.iter().map(Machine::zone_name).collect::<BTreeSet<_>>().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ecs_nodes_are_placed_in_different_zones_as_far_as_possible() {
        for (machines, nodes) in
            [("a b c d", "a b c"), ("a=x b=x c=y d=y e=z", "a c e"), ("a=x b=x c=x d=y", "a d b")]
        {
            let machines: Vec<_> = machines.split(' ').map(|it| it.parse().unwrap()).collect();
            let found = Plan::new(&machines, None).unwrap().nodes;
            assert_eq!(found.iter().map(Host::to_string).collect::<Vec<_>>().join(" "), nodes);
        }
    }

    #[test]
    fn a_host_is_normalized_and_paths_and_options_are_refused() {
        for (text, host) in [("DB-1.Example", "db-1.example"), ("[FD00:0::5]", "fd00::5")] {
            assert_eq!(text.parse::<Host>().unwrap().to_string(), host);
        }
        for text in ["", "..", "../a", ".a", "-a", "a b", "a;b", "10.0.0.256", "0.0.0.0", "a:5153"]
        {
            assert!(text.parse::<Host>().is_err(), "{text}");
        }
    }
}
