//! The options of `CLIENT TRACKING ON`.

use std::collections::BTreeSet;

use resp::{Arg, parse_integer};

use crate::base::failure::{Failure, Outcome};

/// The keys for which a client receives invalidations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The keys that the client has read.
    #[default]
    AllReads,
    /// The keys that the client has read right after `CLIENT CACHING YES`.
    OptIn,
    /// The keys that the client has read, except right after `CLIENT CACHING NO`.
    OptOut,
    /// All keys with one of the client's prefixes.
    Broadcast,
}

/// How a client tracks keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    pub(crate) mode: Mode,
    /// Whether the client gets no invalidations for its own writes.
    pub(crate) is_noloop: bool,
    /// The connection to which the client's invalidations are redirected.
    pub(crate) redirect: Option<i64>,
    pub(crate) prefixes: BTreeSet<Vec<u8>>,
}

/// The options as a command gives them, before they are checked against each other.
#[derive(Debug, Default)]
pub(crate) struct Given {
    is_broadcast: bool,
    is_opt_in: bool,
    is_opt_out: bool,
    is_noloop: bool,
    pub(crate) redirect: Option<i64>,
    prefixes: Vec<Vec<u8>>,
}

impl Given {
    pub(crate) fn parse(words: &[Arg<'_>]) -> Outcome<Self> {
        let mut given = Self::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            match &*word.to_ascii_lowercase() {
                b"bcast" => given.is_broadcast = true,
                b"optin" => given.is_opt_in = true,
                b"optout" => given.is_opt_out = true,
                b"noloop" => given.is_noloop = true,
                b"prefix" => given.prefixes.push(words.next().ok_or(Failure::SYNTAX)?.to_vec()),
                b"redirect" => {
                    let id = words.next().ok_or(Failure::SYNTAX)?;
                    if given.redirect.is_some() {
                        return Err(
                            "ERR A client can only redirect to a single other client".into()
                        );
                    }
                    given.redirect = Some(parse_integer(id).ok_or(Failure::NOT_AN_INTEGER)?);
                }
                _ => return Err(Failure::SYNTAX),
            }
        }
        Ok(given)
    }

    /// Combines these options with the client's `old` options, if any. Prefixes accumulate.
    pub(crate) fn after(self, old: Option<&Options>) -> Outcome<Options> {
        let mode = self.mode(old.map(|old| old.mode))?;
        let mut prefixes = old.map(|old| old.prefixes.clone()).unwrap_or_default();
        for prefix in &self.prefixes {
            if let Some(other) = overlapping(prefix, &prefixes) {
                return Err(overlap(prefix, "an existing", other));
            }
        }
        let mut sorted: Vec<_> = self.prefixes.iter().zip(0_usize..).collect();
        sorted.sort();
        for pair in sorted.windows(2) {
            if let [(short, short_index), (long, long_index)] = *pair
                && long.starts_with(short)
            {
                let [first, second] =
                    if short_index < long_index { [short, long] } else { [long, short] };
                return Err(overlap(first, "another provided", second));
            }
        }
        if mode == Mode::Broadcast && self.prefixes.is_empty() {
            prefixes.insert(Vec::new());
        }
        prefixes.extend(self.prefixes);
        Ok(Options { mode, is_noloop: self.is_noloop, redirect: self.redirect, prefixes })
    }

    fn mode(&self, old: Option<Mode>) -> Outcome<Mode> {
        const LATER: &str = "before disabling tracking for this client, and then re-enabling it with a different mode.";
        if !self.is_broadcast && !self.prefixes.is_empty() {
            return Err("ERR PREFIX option requires BCAST mode to be enabled".into());
        }
        if old.is_some_and(|old| (old == Mode::Broadcast) != self.is_broadcast) {
            return Err(format!("ERR You can't switch BCAST mode on/off {LATER}").into());
        }
        let mode = match (self.is_broadcast, self.is_opt_in, self.is_opt_out) {
            (true, false, false) => Mode::Broadcast,
            (true, ..) => return Err("ERR OPTIN and OPTOUT are not compatible with BCAST".into()),
            (_, true, true) => {
                return Err("ERR You can't specify both OPTIN mode and OPTOUT mode".into());
            }
            (_, true, _) => Mode::OptIn,
            (_, _, true) => Mode::OptOut,
            _ => Mode::AllReads,
        };
        match (old, mode) {
            (Some(Mode::OptIn), Mode::OptOut) | (Some(Mode::OptOut), Mode::OptIn) => {
                Err(format!("ERR You can't switch OPTIN/OPTOUT mode {LATER}").into())
            }
            _ => Ok(mode),
        }
    }
}

/// Returns a known prefix that begins with `prefix`, or with which `prefix` begins.
fn overlapping<'k>(prefix: &[u8], known: &'k BTreeSet<Vec<u8>>) -> Option<&'k Vec<u8>> {
    let before = known.range(..=prefix.to_vec()).next_back().filter(|it| prefix.starts_with(it));
    before.or_else(|| known.range(prefix.to_vec()..).next().filter(|it| it.starts_with(prefix)))
}

fn overlap(prefix: &[u8], kind: &str, other: &[u8]) -> Failure {
    let [prefix, other] = [prefix, other].map(String::from_utf8_lossy);
    format!("ERR Prefix '{prefix}' overlaps with {kind} prefix '{other}'. Prefixes for a single client must not overlap.").into()
}
