//! The plan of a measurement: the arguments, checked against each other and against limits.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use protocol::{KEY_LEN_MAX, VALUE_LEN_MAX};

use crate::args::{Args, Dist};
use crate::error::Error;
use crate::keys::{self, KEY_LEN_MAX_MEMCACHED};
use crate::mix::{Mix, MixName};
use crate::number::grouped;
use crate::schedule::RATE_MAX;
use crate::target::{Protocol, Target};

/// Maximum number of connections. Each costs a thread and a descriptor, both in this program and in
/// the server.
pub(crate) const CONNECTIONS_MAX: u64 = 20_000;

/// Maximum number of requests in a batch. Each outstanding request takes memory.
pub(crate) const DEPTH_MAX: u64 = 10_000;

/// Maximum number of keys. Higher indexes are reserved for inserts.
pub(crate) const KEYS_MAX: u64 = 1 << 31;

/// Maximum number of runs. Their results are kept until the end.
pub(crate) const RUNS_MAX: u64 = 10_000;

/// Longest warm-up and measurement: a day.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(24 * 3600);

/// How keys are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Uniform,
    Zipf,
    /// Zipf distribution by age, newest first.
    Latest,
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Uniform => "uniform",
            Self::Zipf => "zipf",
            Self::Latest => "latest",
        })
    }
}

/// When a run's measurement ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    Duration(Duration),
    /// After this number of requests over all connections.
    Ops(u64),
}

/// The workload, which is the same for every target.
#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) connections: usize,
    pub(crate) depth: usize,
    pub(crate) mix: Mix,
    pub(crate) choice: Choice,
    pub(crate) keys: u32,
    pub(crate) key_len: usize,
    pub(crate) value_len: RangeInclusive<usize>,
    /// Whether gets go to all copies of a key in turn.
    pub(crate) spreads_reads: bool,
    /// Whether each connection uses only one server of a cluster.
    pub(crate) is_pinned: bool,
    /// Number of replicas that Redis must confirm before a batch with sets counts as answered.
    pub(crate) redis_wait: u32,
    /// Number of keys that each set stores in a transaction; 0 means plain sets.
    pub(crate) transaction_keys: u16,
    /// Requests a second over all connections.
    pub(crate) rate: Option<u64>,
    pub(crate) warmup: Duration,
    pub(crate) until: Until,
}

/// The format of the results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Table,
    Json,
    /// One row of a Markdown table, with its title.
    Row(String),
}

/// Everything that this invocation of `kvbench` will do.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The targets to measure, at least one. Ratios compare the first target with each of the
    /// others.
    pub(crate) targets: Vec<Target>,
    pub(crate) workload: Workload,
    pub(crate) load: bool,
    /// Whether the keys are deleted at the end.
    pub(crate) clean: bool,
    pub(crate) runs: u64,
    pub(crate) seed: u32,
    pub(crate) format: Format,
}

impl TryFrom<Args> for Plan {
    type Error = Error;

    fn try_from(args: Args) -> Result<Self, Error> {
        let access = args.access.load().map_err(|error| Error::Usage(error.to_string()))?.into();
        let first = Target { protocol: args.proto, addresses: args.server.clone(), access };
        let targets: Vec<Target> =
            std::iter::once(first).chain(args.compare.iter().cloned()).collect();
        check_limits(&args)?;
        check_keys(&args, &targets)?;
        let are_redis = targets.iter().all(|target| target.protocol == Protocol::Redis);
        if args.transaction_keys > 0 && !(are_redis && args.mix.name == MixName::Set) {
            return Err(Error::Usage(
                "--transaction-keys needs --proto redis and --mix set".into(),
            ));
        }
        let choice = match (args.dist, args.mix.name) {
            (None, MixName::Ycsb('d')) => Choice::Latest,
            // Mix e has only scans and inserts. Neither picks a key from a distribution, so any
            // choice will do.
            (None, MixName::Ycsb('e')) => Choice::Uniform,
            (Some(Dist::Zipf), _) | (None, MixName::Ycsb(_)) => Choice::Zipf,
            (Some(Dist::Uniform), _) | (None, _) => Choice::Uniform,
        };
        let workload = Workload {
            connections: fit("connections", args.connections)?,
            depth: fit("depth", args.depth)?,
            mix: args.mix,
            choice,
            keys: fit("keys", args.keys)?,
            key_len: fit("key-bytes", args.key_bytes)?,
            value_len: args.value_bytes,
            spreads_reads: args.spread_reads,
            is_pinned: args.pin,
            redis_wait: args.redis_wait,
            transaction_keys: args.transaction_keys,
            rate: args.rate,
            warmup: args.warmup,
            until: args.ops.map_or(Until::Duration(args.duration), Until::Ops),
        };
        let format = match (args.json, args.row) {
            (true, _) => Format::Json,
            (false, Some(title)) => Format::Row(title),
            (false, None) => Format::Table,
        };
        let Args { load, clean, runs, seed, .. } = args;
        Ok(Self { targets, workload, load, clean, runs, seed, format })
    }
}

fn fit<T: TryFrom<u64>>(flag: &str, n: u64) -> Result<T, Error> {
    T::try_from(n).ok().ok_or_else(|| Error::Usage(format!("--{flag} {n} is too large")))
}

fn check_limits(args: &Args) -> Result<(), Error> {
    let counts = [
        ("connections", args.connections, CONNECTIONS_MAX),
        ("depth", args.depth, DEPTH_MAX),
        ("keys", args.keys, KEYS_MAX),
        ("runs", args.runs, RUNS_MAX),
        ("rate", args.rate.unwrap_or(1), RATE_MAX),
    ];
    for (flag, found, max) in counts {
        if found == 0 || found > max {
            let max = grouped(max);
            return Err(Error::Usage(format!("--{flag} {found} is not between 1 and {max}")));
        }
    }
    let longest = *args.value_bytes.end();
    if longest > VALUE_LEN_MAX {
        let max = grouped(VALUE_LEN_MAX as u64);
        return Err(Error::Usage(format!("--value-bytes {longest} is more than {max}")));
    }
    for (flag, found) in [("warmup", args.warmup), ("duration", args.duration)] {
        if found > DURATION_MAX {
            return Err(Error::Usage(format!("--{flag} is longer than a day")));
        }
    }
    if args.duration.is_zero() {
        return Err(Error::Usage("--duration 0 measures nothing".into()));
    }
    Ok(())
}

fn check_keys(args: &Args, targets: &[Target]) -> Result<(), Error> {
    let has_memcached = targets.iter().any(|target| target.protocol == Protocol::Memcached);
    let max = if has_memcached { KEY_LEN_MAX_MEMCACHED } else { KEY_LEN_MAX };
    let len: usize = fit("key-bytes", args.key_bytes)?;
    if len == 0 || len > max {
        return Err(Error::Usage(format!("--key-bytes {len} is not between 1 and {max}")));
    }
    let has_others = targets.iter().any(|target| target.protocol != Protocol::Ringcask);
    if args.pin && args.mix.inserts > 0 {
        return Err(Error::Usage(
            "--pin goes with mixes that insert no keys: not with d and e".into(),
        ));
    }
    if args.mix.has_scans() && has_others {
        return Err(Error::Usage("mix e scans entries, which only Ringcask can".into()));
    }
    let capacity = keys::capacity(len);
    if args.keys > capacity {
        let (keys, capacity) = (grouped(args.keys), grouped(capacity));
        return Err(Error::Usage(format!(
            "{keys} keys do not fit in {len} bytes, only {capacity}"
        )));
    }
    if args.mix.inserts > 0 && len < keys::DIGITS {
        return Err(Error::Usage(format!(
            "mixes d and e insert keys: --key-bytes {} at least",
            keys::DIGITS
        )));
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use clap::Parser;

    /// Returns the plan for these flags.
    pub(crate) fn plan(flags: &str) -> Result<Plan, Error> {
        let args = format!("kvbench -s 127.0.0.1:1 {flags}");
        Plan::try_from(Args::try_parse_from(args.split_whitespace()).unwrap())
    }

    #[test]
    fn every_limit_holds_and_one_past_is_refused() {
        for (flag, max) in [
            ("connections", CONNECTIONS_MAX),
            ("depth", DEPTH_MAX),
            ("keys", KEYS_MAX),
            ("runs", RUNS_MAX),
            ("rate", RATE_MAX),
            ("value-bytes", VALUE_LEN_MAX as u64),
            ("key-bytes", KEY_LEN_MAX as u64),
            ("duration", DURATION_MAX.as_secs()),
            ("warmup", DURATION_MAX.as_secs()),
        ] {
            assert!(plan(&format!("--{flag} {max}")).is_ok(), "{flag}");
            let error = plan(&format!("--{flag} {}", max + 1)).unwrap_err().to_string();
            assert!(error.contains(flag), "{error}");
        }
        for flag in ["connections", "depth", "keys", "runs", "rate", "key-bytes", "duration"] {
            assert!(plan(&format!("--{flag} 0")).is_err(), "{flag}");
        }
    }

    #[test]
    fn keys_must_fit_their_length_and_the_protocols_limit() {
        assert!(plan("--key-bytes 4 --keys 65536").is_ok());
        assert!(plan("--key-bytes 4 --keys 65537").is_err());
        assert!(plan("--proto memcached --key-bytes 250").is_ok());
        assert!(plan("--proto memcached --key-bytes 251").is_err());
        assert!(plan("--compare memcached@127.0.0.1:2 --key-bytes 251").is_err());
        assert!(plan("--mix d --key-bytes 7 --keys 10").is_err());
        assert!(plan("--mix e").is_ok());
        assert!(plan("--mix e --compare redis@127.0.0.1:2").is_err());
    }

    #[test]
    fn each_ycsb_mix_has_its_own_default_key_distribution() {
        for (flags, choice) in [
            ("--mix get", Choice::Uniform),
            ("--mix get --dist zipf", Choice::Zipf),
            ("--mix a", Choice::Zipf),
            ("--mix a --dist uniform", Choice::Uniform),
            ("--mix d", Choice::Latest),
            ("--mix d --dist zipf", Choice::Zipf),
        ] {
            assert_eq!(plan(flags).unwrap().workload.choice, choice, "{flags}");
        }
    }
}
