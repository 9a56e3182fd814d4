//! The audit log: records which user did what (R190).
//!
//! ```text
//!   10.0.0.9:50312: FT.DROPINDEX "orders" DD in database 17 by user alice in the application shop
//!   └── client ──┘  └─────────────── act ─────────────────┘         └────────── actor ──────────┘
//! ```
//!
//! No line contains a key or a value. A name that a client has chosen is escaped and truncated, so
//! it cannot forge a line.
//!
//! A client in a loop must not fill the disk, nor hide other acts behind its flood of lines. So
//! lines are rate-limited separately for each combination of act, actor and host. The last line
//! within the limit announces the suppression. The first line that is logged afterwards says how
//! many lines were suppressed.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use log::Level;

use crate::login::Login;

/// Maximum number of lines per window about one act of one actor and host. That is enough for the
/// connections of an import, and for anything that a person types.
const LINE_COUNT_MAX: u32 = 20;
const WINDOW: Duration = Duration::from_secs(60);

/// Maximum number of acts that the rate limiter tracks. When the limiter is full, a new act
/// replaces the oldest, so the new act is still logged.
const ACT_COUNT_MAX: usize = 1024;

/// Maximum number of bytes of a client's text that a line shows.
const TEXT_LEN_MAX: usize = 128;

static LIMITER: Mutex<Limiter> = Mutex::new(Limiter(BTreeMap::new()));

/// A description, for the log, of something that a client has done.
#[derive(Clone, Debug)]
pub struct Act {
    level: Level,
    /// The description without any text from the client. Acts of the same kind share a rate limit.
    kind: String,
    words: String,
}

impl Act {
    /// Returns an act that deletes no data. `words` must not contain text that a client can choose
    /// freely.
    #[must_use]
    pub fn new(words: impl Display) -> Self {
        let words = words.to_string();
        Self { level: Level::Info, kind: words.clone(), words }
    }

    /// Makes the line a warning, for an act that deletes data.
    #[must_use]
    pub fn deleting(self) -> Self {
        Self { level: Level::Warn, ..self }
    }

    /// Appends a name that a client has chosen, in quotation marks.
    #[must_use]
    pub fn quoting(mut self, text: &[u8]) -> Self {
        let (shown, rest) = text.split_at(text.len().min(TEXT_LEN_MAX));
        let ellipsis = if rest.is_empty() { "" } else { "..." };
        self.words += &format!(" \"{}\"{ellipsis}", shown.escape_ascii());
        self
    }

    /// Appends more words, which must not contain text that a client can choose freely.
    #[must_use]
    pub fn then(mut self, words: impl Display) -> Self {
        let words = format!(" {words}");
        self.kind += &words;
        self.words += &words;
        self
    }
}

impl Login {
    /// Logs an act with the connection's address and user.
    pub fn log(&self, act: Act) {
        let Act { level, kind, words } = act;
        let (remote, actor) = (self.remote(), self.actor());
        let source = Source { host: remote.ip(), actor: actor.clone(), kind };
        let admitted =
            LIMITER.lock().unwrap_or_else(PoisonError::into_inner).admit(Instant::now(), source);
        let remark = match admitted {
            Admission::LeftOut => return,
            Admission::Usual => String::new(),
            Admission::Last => " (more such lines are left out for up to a minute)".to_owned(),
            Admission::After(count) => format!(" ({count} such lines were left out)"),
        };
        log::log!(level, "{remote}: {words} by user {actor}{remark}");
    }
}

/// The key of a rate limit: a host, an actor and a kind of act.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    host: IpAddr,
    actor: String,
    kind: String,
}

/// The rate limiter's decision on whether an act is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Admission {
    Usual,
    /// The last line that is logged in its window.
    Last,
    LeftOut,
    /// The first line after this many were suppressed.
    After(u32),
}

/// Counts the acts of one source since `begun_at`, whether logged or not.
#[derive(Debug)]
struct Window {
    begun_at: Instant,
    act_count: u32,
}

/// The rate limiter, which holds the current window of each source.
#[derive(Debug)]
struct Limiter(BTreeMap<Source, Window>);

impl Limiter {
    fn admit(&mut self, now: Instant, source: Source) -> Admission {
        if self.0.len() == ACT_COUNT_MAX && !self.0.contains_key(&source) {
            let oldest = self.0.iter().min_by_key(|(_, window)| window.begun_at);
            if let Some(oldest) = oldest.map(|(source, _)| source.clone()) {
                self.0.remove(&oldest);
            }
        }
        let window = self.0.entry(source).or_insert(Window { begun_at: now, act_count: 0 });
        let mut left_out_count = 0;
        if now.duration_since(window.begun_at) >= WINDOW {
            left_out_count = window.act_count.saturating_sub(LINE_COUNT_MAX);
            *window = Window { begun_at: now, act_count: 0 };
        }
        window.act_count = window.act_count.saturating_add(1);
        match window.act_count {
            _ if left_out_count > 0 => Admission::After(left_out_count),
            ..LINE_COUNT_MAX => Admission::Usual,
            LINE_COUNT_MAX => Admission::Last,
            _ => Admission::LeftOut,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(kind: impl Display) -> Source {
        Source { host: [127, 0, 0, 1].into(), actor: "alice".to_owned(), kind: kind.to_string() }
    }

    #[test]
    fn a_flood_is_counted_and_hides_no_other_act_r190() {
        let mut limiter = Limiter(BTreeMap::new());
        let start = Instant::now();
        let admitted: Vec<_> = (0..25).map(|_| limiter.admit(start, source("flood"))).collect();
        assert_eq!(admitted[..19], [Admission::Usual; 19]);
        assert_eq!(admitted[19..21], [Admission::Last, Admission::LeftOut]);
        assert_eq!(limiter.admit(start, source("other")), Admission::Usual);
        assert_eq!(limiter.admit(start + WINDOW, source("flood")), Admission::After(5));
        assert_eq!(limiter.admit(start + WINDOW, source("flood")), Admission::Usual);
    }

    #[test]
    fn a_full_limiter_replaces_its_oldest_act_and_logs_the_new_one() {
        let mut limiter = Limiter(BTreeMap::new());
        let start = Instant::now();
        limiter.admit(start, source("oldest"));
        for number in 0..ACT_COUNT_MAX {
            assert_eq!(limiter.admit(start + WINDOW, source(number)), Admission::Usual);
        }
        assert_eq!(limiter.0.len(), ACT_COUNT_MAX);
        assert!(!limiter.0.contains_key(&source("oldest")));
    }

    #[test]
    fn a_clients_text_is_escaped_and_cut_at_its_limit() {
        let words = |text: &[u8]| Act::new("drop").quoting(text).then("now").words;
        assert_eq!(words(b"a\n\"\x1b"), r#"drop "a\n\"\x1b" now"#);
        let longest = "x".repeat(TEXT_LEN_MAX);
        assert_eq!(words(longest.as_bytes()), format!("drop \"{longest}\" now"));
        assert_eq!(words(&[b'x'; TEXT_LEN_MAX + 1]), format!("drop \"{longest}\"... now"));
    }
}
