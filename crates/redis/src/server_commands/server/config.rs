//! `CONFIG GET` and `CONFIG SET`. Four things can be changed while a server runs: keyspace
//! notifications, eviction, which databases are relaxed, and which databases have their own
//! channels. These settings apply to the whole cluster.
//!
//! An application sees its own settings, and can change only its notifications (R122).

use std::collections::BTreeSet;
use std::time::Duration;

use applications::Settings;
use bitcask::SyncPolicy;
use eviction::{Policy, Rule, parse_len};
use resp::{Arg, Writer};

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{Admin, Loading, NoScript, Stale};
use crate::base::flag::{Flag, Group};
use crate::base::glob;
use crate::cache;
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::permissions::check_all_databases;
use crate::connection::session::Context;
use crate::connection::slow_log::{SLOW, SLOW_COUNT_MAX};
use crate::events::letters;
use crate::server_commands::app::commands::set_event_letters;
use crate::server_commands::durability;

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("config|get", -3, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(get), Group::Server.since("2.0.0"), "Returns settings").with_all(&[Flag::Confined, Flag::Inspects]),
    command("config|set", -4, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(set), Group::Server.since("2.0.0"), "Changes keyspace notifications, eviction, or the databases with their own channels").with(Flag::Confined),
];

const NOTIFICATIONS: &str = "notify-keyspace-events";
const LIMIT: &str = "maxmemory";
const POLICY: &str = "maxmemory-policy";
const OWN_CHANNELS: &str = "own-channels-databases";
const RELAXED: &str = "relaxed-databases";

/// Redis's settings for which `kvserver` has a flag.
const FLAGS: [(&str, &str); 15] = [
    ("aclfile", "--users"),
    ("appendfsync", "--sync"),
    ("bind", "--address"),
    ("busy-reply-threshold", "--max-script-ms"),
    ("client-query-buffer-limit", "--buffer-bytes"),
    ("dir", "--dir"),
    ("loglevel", "--log-level"),
    ("lua-time-limit", "--max-script-ms"),
    ("maxclients", "--max-connections"),
    ("port", "--redis-port"),
    ("proto-max-bulk-len", "--max-value-bytes"),
    ("requirepass", "--users"),
    ("timeout", "--idle-timeout-s"),
    ("tls-cert-file", "--tls-cert"),
    ("tls-key-file", "--tls-key"),
];

/// Returns the Redis settings that have a meaningful value in Ringcask.
fn settings(call: &Call<'_>, cx: &Context<'_>) -> Vec<(&'static str, String)> {
    let facts = cx.status().facts();
    let own = cx.status().settings();
    let is_cluster_mode = cx.session.shared.is_cluster_mode(call.cx.numbering);
    let mut settings = vec![
        ("activedefrag", "no".to_owned()),
        ("appendonly", "yes".to_owned()),
        ("cluster-enabled", if is_cluster_mode { "yes" } else { "no" }.to_owned()),
        ("databases", call.cx.numbering.count().to_string()),
        ("latency-monitor-threshold", "0".to_owned()),
        ("maxclients", facts.connection_count_max.to_string()),
        ("lfu-decay-time", "1".to_owned()),
        ("lfu-log-factor", "10".to_owned()),
        ("maxmemory-samples", "5".to_owned()),
        (NOTIFICATIONS, letters::show(|letter| has_event_letter(letter, cx))),
        ("port", facts.port.to_string()),
        ("proto-max-bulk-len", call.cx.value_len_max.to_string()),
        ("replicaof", String::new()),
        ("save", String::new()),
        ("slowlog-log-slower-than", SLOW.as_micros().to_string()),
        ("slowlog-max-len", SLOW_COUNT_MAX.to_string()),
        ("timeout", own.idle_timeout.unwrap_or_default().as_secs().to_string()),
    ];
    let is_relaxed = own.relaxed.has(call.cx.database);
    settings.extend(own.sync.map(|it| ("appendfsync", sync_name(it, is_relaxed).to_owned())));
    settings
}

/// Returns whether the client's `notify-keyspace-events` contains `letter`.
fn has_event_letter(letter: u8, cx: &Context<'_>) -> bool {
    match cx.session.application() {
        Some(application) => application.entry().event_letters.as_bytes().contains(&letter),
        None => cx.servers().caches().has_event_letter(letter),
    }
}

/// Returns the stored settings, or the last known settings if they cannot be read. Clients ask when
/// they connect, so one slot without a primary must not fail the command.
fn stored_settings(call: &Call<'_>, cx: &mut Context<'_>) -> Settings {
    let stored = cache::stored::read(cx.connection, call.cx);
    stored.unwrap_or_else(|_| cx.session.shared.cache.status().settings)
}

/// Returns the rule that a client sees as `maxmemory` and `maxmemory-policy`.
fn shown_rule(call: &Call<'_>, stored: &Settings) -> Rule {
    call.cx.numbering.home().map_or(stored.cluster, |home| stored.rule_of(home))
}

/// Returns the strongest `appendfsync` value whose guarantee the sync policy keeps.
fn sync_name(policy: SyncPolicy, is_relaxed: bool) -> &'static str {
    match policy {
        SyncPolicy::Always if is_relaxed => "everysec",
        SyncPolicy::Always => "always",
        SyncPolicy::Interval(interval) if interval <= Duration::from_secs(1) => "everysec",
        SyncPolicy::Interval(_) | SyncPolicy::Never => "no",
    }
}

fn get(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut settings = settings(call, cx);
    let is_asked = |name: &str| {
        call.args_from(1).iter().any(|it| glob::matches(&it.to_ascii_lowercase(), name.as_bytes()))
    };
    if [LIMIT, POLICY, OWN_CHANNELS, RELAXED].into_iter().any(is_asked) {
        let stored = stored_settings(call, cx);
        if cx.session.application().is_none() {
            settings.push((OWN_CHANNELS, show_databases(&stored.own_channels)));
            settings.push((RELAXED, show_databases(&stored.relaxed)));
        }
        let Rule { len_max, policy } = shown_rule(call, &stored);
        settings.extend([(LIMIT, len_max.to_string()), (POLICY, policy.name().to_owned())]);
    }
    let mut found = std::collections::BTreeMap::new();
    for pattern in call.args_from(1) {
        let lower = pattern.to_ascii_lowercase();
        for (name, value) in &settings {
            if name.as_bytes() == lower {
                // For an exact name, Redis echoes the client's spelling.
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

/// Returns the parsed value of a setting, if it is among the pairs.
fn given<T>(
    pairs: &[[Arg<'_>; 2]],
    name: &str,
    parse: impl Fn(&[u8]) -> Result<T, String>,
) -> Outcome<Option<T>> {
    let mut found = pairs.iter().filter(|[given, _]| given.eq_ignore_ascii_case(name.as_bytes()));
    match (found.next(), found.next()) {
        (None, _) => Ok(None),
        (Some([_, value]), None) => parse(value).map(Some).map_err(|why| failed(name, &why)),
        (Some(_), Some(_)) => Err(failed(name, "duplicate parameter")),
    }
}

fn set(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (pairs, []) = call.args_from(1).as_chunks() else { return Err(Failure::SYNTAX) };
    let settings = settings(call, cx);
    // Accept an unchangeable setting with its current value: programs set what they need at
    // startup, without checking first.
    let is_taken = |name: &[u8], value: &[u8]| {
        let is_named = |known: &str| name.eq_ignore_ascii_case(known.as_bytes());
        [NOTIFICATIONS, LIMIT, POLICY, OWN_CHANNELS, RELAXED].into_iter().any(is_named)
            || settings
                .iter()
                .any(|(it, own)| is_named(it) && value.eq_ignore_ascii_case(own.as_bytes()))
    };
    if let Some([name, _]) = pairs.iter().find(|[name, value]| !is_taken(name, value)) {
        return Err(unchangeable(&name.to_ascii_lowercase().escape_ascii().to_string()));
    }
    let letters = given(pairs, NOTIFICATIONS, |value| Ok(letters::parse(value)?))?;
    let len_max =
        given(pairs, LIMIT, |it| Ok(parse_len(it).ok_or("argument must be a memory value")?))?;
    let policy = given(pairs, POLICY, Policy::parse)?;
    let own_channels = given(pairs, OWN_CHANNELS, parse_databases)?;
    let relaxed = given(pairs, RELAXED, parse_databases)?;
    let changes = Changes { letters, len_max, policy, own_channels, relaxed };

    // Only a client that may use all shared databases may change settings that apply to all of
    // them.
    let is_limited = check_all_databases(&cx.session.login, call).is_err();
    if is_limited || cx.session.application().is_some() {
        changes.check_confined(call, cx)?;
    } else {
        if let Some(databases) = &changes.own_channels {
            set_own_channels(databases, cx)?;
        }
        if let Some(databases) = &changes.relaxed {
            durability::change(cx, |relaxed| relaxed.clone_from(databases))?;
        }
        set_rule(len_max, policy, cx)?;
    }
    if let Some(letters) = &changes.letters {
        set_letters(letters, cx)?;
    }
    out.simple("OK");
    Ok(())
}

/// The new values in a `CONFIG SET`.
struct Changes {
    letters: Option<Vec<u8>>,
    len_max: Option<u64>,
    policy: Option<Policy>,
    own_channels: Option<BTreeSet<u8>>,
    relaxed: Option<BTreeSet<u8>>,
}

impl Changes {
    /// Checks that an application, or a user with `db=`, changes nothing that affects other
    /// clients. Libraries set what they need at startup, so a value that changes nothing is
    /// accepted.
    fn check_confined(&self, call: &Call<'_>, cx: &mut Context<'_>) -> Outcome<()> {
        let application = cx.session.application().map(|it| it.name.clone());
        let refusal = |setting: &str, flag: &str| match &application {
            Some(name) => failed(setting, &format!("use `kvclient app set {name} {flag}` instead")),
            None => {
                format!("NOPERM {setting} holds for databases that this user may not use").into()
            }
        };
        if let Some(given) = &self.relaxed
            && (application.is_some() || *given != stored_settings(call, cx).relaxed)
        {
            return Err(refusal(RELAXED, "--durability"));
        }
        if self.len_max.is_some() || self.policy.is_some() || self.own_channels.is_some() {
            let stored = stored_settings(call, cx);
            let rule = shown_rule(call, &stored);
            if self.len_max.is_some_and(|len_max| len_max != rule.len_max) {
                return Err(refusal(LIMIT, "--maxmemory"));
            }
            if self.policy.is_some_and(|policy| policy != rule.policy) {
                return Err(refusal(POLICY, "--policy"));
            }
            match &self.own_channels {
                Some(_) if application.is_some() => {
                    return Err(failed(OWN_CHANNELS, "an application always has its own channels"));
                }
                Some(given) if *given != stored.own_channels => {
                    return Err(refusal(OWN_CHANNELS, ""));
                }
                Some(_) | None => {}
            }
        }

        // The clients without an application share one `notify-keyspace-events`, so a user with
        // `db=` may add letters to it, but not remove any.
        if let (Some(given), None) = (&self.letters, &application)
            && letters::all().any(|letter| has_event_letter(letter, cx) && !given.contains(&letter))
        {
            return Err(refusal(NOTIFICATIONS, ""));
        }
        Ok(())
    }
}

fn set_letters(letters: &[u8], cx: &mut Context<'_>) -> Outcome<()> {
    if cx.session.application().is_some() {
        set_event_letters(letters, cx)
    } else {
        cx.servers().caches().set_event_letters(letters)
    }
}

fn show_databases(databases: &BTreeSet<u8>) -> String {
    databases.iter().map(u8::to_string).collect::<Vec<_>>().join(",")
}

/// Parses a list of database numbers, separated by commas or spaces.
fn parse_databases(list: &[u8]) -> Result<BTreeSet<u8>, String> {
    let last = record_names::DATABASE_COUNT - 1;
    let parse = |word: &[u8]| {
        let number = resp::parse_integer(word).and_then(|number| u8::try_from(number).ok());
        let error = || format!("expected numbers from 0 to {last}, as in 1,2");
        number.filter(|number| *number <= last).ok_or_else(error)
    };
    list.split(|byte| b", ".contains(byte)).filter(|word| !word.is_empty()).map(parse).collect()
}

/// Gives these databases their own channels, and lets all others share the common channels (R104).
fn set_own_channels(databases: &BTreeSet<u8>, cx: &mut Context<'_>) -> Outcome<()> {
    cache::stored::change(cx, |settings| settings.own_channels.clone_from(databases))?;
    // Apply the change to the rest of the connection's pipeline.
    cx.session.follow_directory();
    cx.session.log_change(format_args!("the databases {databases:?} have their own channels"));
    Ok(())
}

/// Changes the parts of the cluster's rule that are given.
fn set_rule(len_max: Option<u64>, policy: Option<Policy>, cx: &mut Context<'_>) -> Outcome<()> {
    let changed = |old: Rule| Rule {
        len_max: len_max.unwrap_or(old.len_max),
        policy: policy.unwrap_or(old.policy),
    };
    if len_max.is_none() && policy.is_none() {
        return Ok(());
    }
    cache::stored::change(cx, |settings| settings.cluster = changed(settings.cluster))?;
    let Rule { len_max, policy } = cx.session.shared.cache.status().settings.cluster;
    let policy = policy.name();
    cx.session.log_change(format_args!("the cluster has maxmemory {len_max} and {policy}"));
    Ok(())
}

fn unchangeable(name: &str) -> Failure {
    match FLAGS.iter().find(|(known, _)| *known == name) {
        Some((_, flag)) => failed(name, &format!("start kvserver with {flag} instead")),
        None => {
            let names = format!("{LIMIT}, {POLICY}, {NOTIFICATIONS}, {OWN_CHANNELS} and {RELAXED}");
            failed(name, &format!("only {names} can be set"))
        }
    }
}

fn failed(name: &str, why: &str) -> Failure {
    format!("ERR CONFIG SET failed (possibly related to argument '{name:.128}') - {why}").into()
}
