//! `CONFIG GET` and `CONFIG SET`. Only keyspace notifications can be changed while a server runs.

use resp::Writer;

use crate::call::{Call, Failure, Outcome};
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::connection::stats::{SLOW, SLOW_COUNT_MAX};
use crate::events::letters;
use crate::flag::Flag::{Admin, Loading, NoScript, Stale};
use crate::flag::Group;
use crate::glob;

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("config|get", -3, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(get), Group::Server.since("2.0.0"), "Returns settings"),
    command("config|set", -4, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(set), Group::Server.since("2.0.0"), "Switches keyspace notifications on or off"),
];

const NOTIFICATIONS: &str = "notify-keyspace-events";

/// Redis's settings for which `kvserver` has a flag.
const FLAGS: [(&str, &str); 16] = [
    ("aclfile", "--users"),
    ("appendfsync", "--sync"),
    ("bind", "--address"),
    ("busy-reply-threshold", "--max-script-ms"),
    ("client-query-buffer-limit", "--buffer-bytes"),
    ("dir", "--dir"),
    ("loglevel", "--log-level"),
    ("lua-time-limit", "--max-script-ms"),
    ("maxclients", "--max-connections"),
    ("maxmemory", "--max-memory"),
    ("port", "--redis-port"),
    ("proto-max-bulk-len", "--max-value-bytes"),
    ("requirepass", "--users"),
    ("timeout", "--idle-timeout-s"),
    ("tls-cert-file", "--tls-cert"),
    ("tls-key-file", "--tls-key"),
];

/// Returns the settings of Redis that have a true value here.
fn settings(call: &Call<'_>, cx: &Context<'_>) -> Vec<(&'static str, String)> {
    let facts = cx.server.facts();
    let is_cluster_mode = cx.session.shared.appearance.is_cluster_mode;
    let mut settings = vec![
        ("activedefrag", "no".to_owned()),
        ("appendonly", "yes".to_owned()),
        ("cluster-enabled", if is_cluster_mode { "yes" } else { "no" }.to_owned()),
        ("databases", names::DATABASE_COUNT.to_string()),
        ("latency-monitor-threshold", "0".to_owned()),
        ("maxclients", facts.connection_count_max.to_string()),
        ("maxmemory", cx.server.memory_len_max().to_string()),
        ("maxmemory-policy", "noeviction".to_owned()),
        (NOTIFICATIONS, letters::show(|letter| cx.server.has_event_letter(letter))),
        ("port", facts.port.to_string()),
        ("proto-max-bulk-len", call.cx.value_len_max.to_string()),
        ("replicaof", String::new()),
        ("save", String::new()),
        ("slowlog-log-slower-than", SLOW.as_micros().to_string()),
        ("slowlog-max-len", SLOW_COUNT_MAX.to_string()),
    ];
    if cx.server.is_syncing_each_write() {
        settings.push(("appendfsync", "always".to_owned()));
    }
    settings
}

fn get(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let settings = settings(call, cx);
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
    out.map(found.len());
    for (name, value) in found {
        out.bulk(name);
        out.bulk(value);
    }
    Ok(())
}

fn set(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (pairs, []) = call.args_from(1).as_chunks() else { return Err(Failure::SYNTAX) };
    let is_other = |name: &[u8]| !name.eq_ignore_ascii_case(NOTIFICATIONS.as_bytes());
    let settings = settings(call, cx);
    // Programs set what they need when they start, whatever it is already.
    let is_so_already = |name: &[u8], value: &[u8]| {
        settings.iter().any(|(known, own)| {
            name.eq_ignore_ascii_case(known.as_bytes())
                && value.eq_ignore_ascii_case(own.as_bytes())
        })
    };
    let (others, notifications): (Vec<_>, Vec<_>) = pairs.iter().partition(|[it, _]| is_other(it));
    if let Some([name, _]) = others.iter().find(|[name, value]| !is_so_already(name, value)) {
        return Err(unchangeable(&name.to_ascii_lowercase().escape_ascii().to_string()));
    }
    match notifications[..] {
        [] => {}
        [[_, value]] => {
            let letters = letters::parse(value).map_err(|why| failed(NOTIFICATIONS, why))?;
            call.cx.check_redis_74_commands()?;
            cx.server.set_event_letters(&letters)?;
        }
        _ => return Err(failed(NOTIFICATIONS, "duplicate parameter")),
    }
    out.simple("OK");
    Ok(())
}

fn unchangeable(name: &str) -> Failure {
    match FLAGS.iter().find(|(known, _)| *known == name) {
        Some((_, flag)) => failed(name, &format!("start kvserver with {flag} instead")),
        None => failed(name, &format!("only {NOTIFICATIONS} can be set")),
    }
}

fn failed(name: &str, why: &str) -> Failure {
    format!("ERR CONFIG SET failed (possibly related to argument '{name:.128}') - {why}").into()
}
