//! Reports the health of a history (a continuous backup), from the last report that its recorder
//! has sent to the servers. A history consists of *chains*: each is a full copy and the increments
//! that follow it.
//!
//! A recorder that has died reports nothing, which shows as a newest restore point that grows
//! older. `docs/alerts.yml` has the same two limits as this file.

use serde::{Deserialize, Serialize};

use super::Status;

/// A history counts as broken if its newest restore point is older than this.
const AGE_MAX_S: u64 = 5 * 60;

/// How long the end of a chain stays in the status.
const CHAIN_END_REPORTED_FOR_S: u64 = 60 * 60;

/// The state of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryStatus {
    /// The age of the newest restore point, or of the recorder's first request if there is no
    /// restore point.
    pub age_s: u64,
    /// The time of the newest restore point, in milliseconds since 1970. `None` before the first.
    pub restorable_at_ms: Option<u64>,
    /// The seconds since a chain last ended.
    pub chain_ended_ago_s: Option<u64>,
}

impl HistoryStatus {
    /// Reads the state from the fields of a server's `info`, which `number` looks up by name.
    /// Returns `None` if the server knows of no history.
    #[must_use]
    pub fn from_info(number: impl Fn(&str) -> Option<u64>) -> Option<Self> {
        Some(Self {
            age_s: number("history_age_s")?,
            restorable_at_ms: number("history_restorable_at_ms"),
            chain_ended_ago_s: number("history_chain_ended_ago_s"),
        })
    }

    /// Returns the state as it will be after `seconds` without a new report.
    #[must_use]
    pub fn after(self, seconds: u64) -> Self {
        Self {
            age_s: self.age_s.saturating_add(seconds),
            chain_ended_ago_s: self.chain_ended_ago_s.map(|ago_s| ago_s.saturating_add(seconds)),
            ..self
        }
    }

    /// Returns whether the newest restore point is too old.
    #[must_use]
    pub fn is_old(self) -> bool {
        self.age_s > AGE_MAX_S
    }

    /// Returns a clause that gives the age of the newest restore point.
    #[must_use]
    pub fn summary(self) -> String {
        let age = rounded(self.age_s);
        match self.restorable_at_ms {
            Some(_) => format!("the history's newest restore point is {age} old"),
            None => format!("the history has no restore point yet, {age} after its start"),
        }
    }

    /// Returns a clause about the end of a chain, if a chain ended recently.
    #[must_use]
    pub fn recent_chain_end(self) -> Option<String> {
        let ago_s = self.chain_ended_ago_s.filter(|ago_s| *ago_s < CHAIN_END_REPORTED_FOR_S)?;
        Some(format!("a chain of the history ended {} ago", rounded(ago_s)))
    }
}

impl Status {
    /// Adds the state of the history, with its hints. Uses the report with the newest restore
    /// point, because the recorder may not reach all servers.
    pub fn add_history(&mut self, reports: impl IntoIterator<Item = HistoryStatus>) {
        self.history = reports.into_iter().min_by_key(|report| report.age_s);
        let Some(history) = self.history else { return };
        if history.is_old() {
            self.hints.push(format!(
                "{}: start the recorder, or read its log. If you have stopped it for good, run `kvclient backup --end-history`",
                history.summary()
            ));
        }
        if let Some(end) = history.recent_chain_end() {
            self.hints.push(format!(
                "{end}, so some times cannot be restored: the recorder's log says why"
            ));
        }
    }
}

/// Formats a duration in the largest unit that fits into it at least twice.
fn rounded(seconds: u64) -> String {
    let units = [(24 * 60 * 60, "days"), (60 * 60, "hours"), (60, "minutes")];
    let (unit_s, name) =
        units.into_iter().find(|(unit_s, _)| seconds >= 2 * unit_s).unwrap_or((1, "s"));
    format!("{} {name}", seconds / unit_s)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_is_old_after_five_minutes_and_the_end_of_a_chain_is_shown_for_an_hour() {
        let new = HistoryStatus { age_s: 0, restorable_at_ms: Some(1), chain_ended_ago_s: Some(0) };
        for (seconds, age, is_old, is_end_shown) in [
            (119, "119 s", false, true),
            (300, "5 minutes", false, true),
            (301, "5 minutes", true, true),
            (3599, "59 minutes", true, true),
            (3600, "60 minutes", true, false),
            (172_800, "2 days", true, false),
        ] {
            let later = new.after(seconds);
            assert_eq!(later.summary(), format!("the history's newest restore point is {age} old"));
            assert_eq!(later.is_old(), is_old, "{seconds}");
            assert_eq!(later.recent_chain_end().is_some(), is_end_shown, "{seconds}");
        }
    }
}
