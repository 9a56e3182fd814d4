//! What a deployment consists of: its machines, their roles, and its one address.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use cluster::{Endpoint, Zone};
use serde::{Deserialize, Serialize};
use terminal::server_address::join;

/// The nodes of the ECS: the fewest that outlive the loss of one. So many machines are needed too.
const NODE_COUNT: usize = 3;

/// An IP address or a host name, in its usual spelling. It is safe as a file's name, and as a word
/// of a shell or of any settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Host(String);

/// A machine with a server.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Machine {
    pub(super) host: Host,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) zone: Option<Zone>,
}

/// The content of `deployment.json`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Plan {
    pub(super) machines: Vec<Machine>,
    /// The machines that also run a node of the ECS, in the order of `--join`.
    pub(super) nodes: Vec<Host>,
    /// The machine that also runs the recorder.
    pub(super) recorder: Host,
    pub(super) one_address: Option<Endpoint>,
}

impl Host {
    pub(super) fn is_name(&self) -> bool {
        self.0.parse::<IpAddr>().is_err()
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
            return Ok(Self(address.to_string()));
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
    /// Returns its zone's name. A machine without one is a zone by itself.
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
    /// Gives the machines their roles. The nodes lie in different zones, as far as there are any.
    pub(super) fn new(machines: &[Machine], one_address: Option<Endpoint>) -> Result<Self, String> {
        let Some(last) = machines.last().filter(|_| machines.len() >= NODE_COUNT) else {
            return Err(format!(
                "name at least {NODE_COUNT} machines, so that the cluster outlives one"
            ));
        };
        if let Some(address) = &one_address {
            address.host.parse::<Host>().map_err(|why| format!("--one-address: {why}"))?;
        }
        let mut zones = BTreeSet::new();
        let (firsts, others): (Vec<_>, Vec<_>) =
            machines.iter().partition(|machine| zones.insert(machine.zone_name()));
        let nodes = firsts.into_iter().chain(others).take(NODE_COUNT);
        let mut plan = Self {
            machines: Vec::new(),
            nodes: nodes.map(|machine| machine.host.clone()).collect(),
            recorder: last.host.clone(),
            one_address,
        };
        plan.add(machines)?;
        Ok(plan)
    }

    /// Adds machines that run only a server.
    pub(super) fn add(&mut self, machines: &[Machine]) -> Result<(), String> {
        for machine in machines {
            if self.hosts().any(|host| *host == machine.host) {
                return Err(format!("{} is a machine of the deployment already", machine.host));
            }
            self.machines.push(machine.clone());
        }
        Ok(())
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.machines.iter().map(|machine| &machine.host)
    }

    pub(super) fn zone_count(&self) -> usize {
        self.machines.iter().map(Machine::zone_name).collect::<BTreeSet<_>>().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_lie_in_different_zones_as_far_as_there_are_any() {
        for (machines, nodes) in
            [("a b c d", "a b c"), ("a=x b=x c=y d=y e=z", "a c e"), ("a=x b=x c=x d=y", "a d b")]
        {
            let machines: Vec<_> = machines.split(' ').map(|it| it.parse().unwrap()).collect();
            let found = Plan::new(&machines, None).unwrap().nodes;
            assert_eq!(found.iter().map(Host::to_string).collect::<Vec<_>>().join(" "), nodes);
        }
    }

    #[test]
    fn a_host_gets_its_usual_spelling_and_is_never_a_path_or_an_option() {
        for (text, host) in [("DB-1.Example", "db-1.example"), ("[FD00:0::5]", "fd00::5")] {
            assert_eq!(text.parse::<Host>().unwrap().to_string(), host);
        }
        for text in ["", "..", "../a", ".a", "-a", "a b", "a;b", "10.0.0.256", "0.0.0.0", "a:5153"]
        {
            assert!(text.parse::<Host>().is_err(), "{text}");
        }
    }
}
