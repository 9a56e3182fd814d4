//! Commands about the server: `INFO`, `CONFIG`, `COMMAND` and their like.

use net::Replies;
use resp::parse_integer;

use super::command_table::{self, write_docs, write_help, write_info};
use super::redis_session::RedisSession;
use crate::redis::call::{Call, REDIS_VERSION, Verb};
use crate::redis::glob;
use crate::request_counts::Kind;
use crate::wall_clock::now_ms;

/// Sections of `INFO`.
const SECTIONS: [&str; 7] =
    ["Server", "Clients", "Memory", "Persistence", "Stats", "Replication", "Cluster"];

impl RedisSession {
    pub(super) fn answer_server(&mut self, verb: Verb, call: &Call<'_>, replies: &mut Replies) {
        match verb {
            Verb::Info => {
                let text = self.info_text(call);
                self.writer(replies).verbatim(&text);
            }
            Verb::ConfigGet => self.config(call, replies),
            Verb::Command => command_table::write_all(&mut self.writer(replies)),
            Verb::CommandCount => {
                let count = command_table::names().count();
                self.writer(replies).integer(i64::try_from(count).unwrap_or(i64::MAX));
            }
            Verb::CommandInfo if call.args.len() == 1 => {
                command_table::write_all(&mut self.writer(replies));
            }
            Verb::CommandInfo => write_info(call.args_from(1), &mut self.writer(replies)),
            Verb::CommandDocs => write_docs(call.args_from(1), &mut self.writer(replies)),
            Verb::CommandList => {
                command_table::write_names(call.args_from(1), &mut self.writer(replies));
            }
            Verb::CommandGetkeys => self.command_keys(call, replies),
            Verb::Time => {
                let now_ms = now_ms();
                let mut writer = self.writer(replies);
                writer.array(2);
                writer.bulk((now_ms / 1000).to_string());
                writer.bulk((now_ms % 1000 * 1000).to_string());
            }
            // Every acknowledged write is on the disk, or will be within the interval of `--sync`.
            Verb::Lastsave => {
                let seconds = i64::try_from(now_ms() / 1000).unwrap_or(i64::MAX);
                self.writer(replies).integer(seconds);
            }
            Verb::Wait => self.wait(call, replies),
            Verb::Help => write_help(call.command.name, &mut self.writer(replies)),
            _ if self.node.is_standalone() && call.command.group.starts_with("cluster") => {
                self.writer(replies).error("ERR This instance has cluster support disabled");
            }
            Verb::Readonly | Verb::Readwrite | Verb::Asking => self.writer(replies).simple("OK"),
            _ if call.command.group.starts_with("cluster") => {
                self.answer_cluster(verb, call, replies);
            }
            _ => self.answer_all_keys(verb, call, replies),
        }
    }

    fn info_text(&self, call: &Call<'_>) -> String {
        let is_asked = |section: &str| {
            let all = call.args_from(1);
            let is_it = |name: &[u8]| {
                name.eq_ignore_ascii_case(section.as_bytes())
                    || [&b"all"[..], b"default", b"everything"]
                        .iter()
                        .any(|every| name.eq_ignore_ascii_case(every))
            };
            all.is_empty() || all.iter().any(|name| is_it(name))
        };
        let mut text = String::new();
        for section in SECTIONS.into_iter().filter(|section| is_asked(section)) {
            let gap = if text.is_empty() { "" } else { "\r\n" };
            text.push_str(&format!("{gap}# {section}\r\n"));
            for (name, value) in self.info_section(section) {
                text.push_str(&format!("{name}:{value}\r\n"));
            }
        }
        if is_asked("Keyspace") {
            let gap = if text.is_empty() { "" } else { "\r\n" };
            text.push_str(&format!("{gap}# Keyspace\r\n"));
            let key_count = self.node.own_key_count();
            if key_count > 0 {
                // The store does not count them by slot, so in a cluster this is an estimate.
                let store = &self.common.store;
                let (expiring, all) =
                    (store.expiring_count() as u64, store.stats().key_count as u64);
                let expires = expiring.min(all).saturating_mul(key_count as u64) / all.max(1);
                text.push_str(&format!("db0:keys={key_count},expires={expires},avg_ttl=0\r\n"));
            }
        }
        text
    }

    /// Returns a section with the fields that Redis clients and monitors read.
    fn info_section(&self, section: &str) -> Vec<(&'static str, String)> {
        let (facts, counts) = (&self.common.facts, &self.common.counts);
        let (connections, clients) = (facts.connections.read(), &self.node.redis.clients);
        let uptime = facts.started_at.elapsed().as_secs();
        let is_alone = self.node.is_standalone();
        let run_id = format!("{:040x}", self.node.id.0 ^ u128::from(self.node.life));
        let memory = crate::info::resident_len().unwrap_or_default();
        let text = |text: &str| text.to_owned();
        match section {
            "Server" => vec![
                ("redis_version", text(REDIS_VERSION)),
                ("ringcask_version", text(env!("CARGO_PKG_VERSION"))),
                ("redis_mode", text(if is_alone { "standalone" } else { "cluster" })),
                ("os", text(std::env::consts::OS)),
                ("arch_bits", usize::BITS.to_string()),
                ("process_id", std::process::id().to_string()),
                ("run_id", run_id),
                ("tcp_port", facts.address.port().to_string()),
                ("uptime_in_seconds", uptime.to_string()),
                ("uptime_in_days", (uptime / 86_400).to_string()),
            ],
            "Clients" => vec![
                ("connected_clients", clients.list().len().to_string()),
                ("maxclients", facts.connection_count_max.to_string()),
                ("blocked_clients", text("0")),
            ],
            "Memory" => vec![
                ("used_memory", memory.to_string()),
                ("used_memory_human", format!("{:.2}M", memory as f64 / 1_048_576.0)),
                ("used_memory_rss", memory.to_string()),
                ("maxmemory", text("0")),
                ("maxmemory_policy", text("noeviction")),
            ],
            "Persistence" => vec![("loading", text("0")), ("aof_enabled", text("1"))],
            "Stats" => {
                let kinds = [Kind::Get, Kind::Put, Kind::Delete, Kind::Other];
                let total: u64 = kinds.iter().map(|kind| counts.total(*kind)).sum();
                vec![
                    ("total_connections_received", clients.total().to_string()),
                    ("total_commands_processed", total.to_string()),
                    ("rejected_connections", connections.refused.to_string()),
                ]
            }
            "Replication" => vec![
                ("role", text("master")),
                ("connected_slaves", text("0")),
                ("master_replid", run_id),
                ("master_repl_offset", text("0")),
            ],
            _ => vec![("cluster_enabled", text(if is_alone { "0" } else { "1" }))],
        }
    }

    fn config(&self, call: &Call<'_>, replies: &mut Replies) {
        let facts = &self.common.facts;
        let settings = [
            ("appendonly", "yes".to_owned()),
            ("databases", "1".to_owned()),
            ("maxclients", facts.connection_count_max.to_string()),
            ("maxmemory", "0".to_owned()),
            ("maxmemory-policy", "noeviction".to_owned()),
            ("port", facts.address.port().to_string()),
            ("proto-max-bulk-len", self.common.limits.value_len_max.to_string()),
            ("save", String::new()),
        ];
        let mut found = std::collections::BTreeMap::new();
        for pattern in call.args_from(1) {
            let lower = pattern.to_ascii_lowercase();
            for (name, value) in &settings {
                if name.as_bytes() == lower {
                    // Redis repeats a whole name as it was given.
                    found.insert(pattern.to_vec(), value);
                } else if glob::matches(&lower, name.as_bytes()) {
                    found.insert(name.as_bytes().to_vec(), value);
                }
            }
        }
        let mut writer = self.writer(replies);
        writer.map(found.len());
        for (name, value) in found {
            writer.bulk(name);
            writer.bulk(value);
        }
    }

    fn command_keys(&self, call: &Call<'_>, replies: &mut Replies) {
        let given = self.call(call.args_from(1).to_vec());
        let mut writer = self.writer(replies);
        let given = match given {
            Ok(given) => given,
            Err(error) if error.starts_with(b"ERR wrong number") => {
                return writer.error("ERR Invalid number of arguments specified for command");
            }
            Err(_) => return writer.error("ERR Invalid command specified"),
        };
        let is_script = given.command.is("movablekeys");
        let keys: Vec<_> = match given.integer(2).map(usize::try_from) {
            Ok(Ok(count)) if is_script && count <= given.args_from(3).len() => {
                given.args_from(3).iter().take(count).map(|key| &**key).collect()
            }
            _ => {
                let indexes = given.command.key_indexes(given.args.len());
                indexes.map(|index| given.arg(index)).collect()
            }
        };
        if keys.is_empty() && !is_script {
            return writer.error("ERR The command has no key arguments");
        }
        writer.array(keys.len());
        keys.iter().for_each(|key| writer.bulk(key));
    }

    /// `WAIT`: all copies have every acknowledged write already.
    fn wait(&self, call: &Call<'_>, replies: &mut Replies) {
        let mut writer = self.writer(replies);
        let (count, timeout) = (parse_integer(call.arg(1)), parse_integer(call.arg(2)));
        match (count, timeout) {
            (None, _) => writer.error("ERR value is not an integer or out of range"),
            (_, None) => writer.error("ERR timeout is not an integer or out of range"),
            (_, Some(..0)) => writer.error("ERR timeout is negative"),
            _ => writer.integer(self.node.other_copy_count()),
        }
    }
}
