//! An application's commonest errors (R165).

use std::cmp::Reverse;
use std::fmt;

use serde::{Deserialize, Serialize};

/// Counts the error replies with one error code to one command. All text here comes from the
/// server, never from a client, because the ECS's web page has no login.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CommonError {
    /// The first word of the reply, such as `WRONGTYPE`. It is `OTHER` if a script has made it up.
    pub code: String,
    /// The command in lower case, followed by `|` and its subcommand, if any. `None` if the command
    /// is unknown.
    pub command: Option<String>,
    /// The command's option that Ringcask does not support, if that is the cause.
    pub lacking: Option<String>,
    /// Whether client libraries expect this error, and continue after it.
    pub is_probe: bool,
    /// How often the error occurred since the servers started.
    pub total: u64,
    /// How often the error occurred in the last [ten seconds](super::activity::Activity::RECENT_S).
    pub recent: u64,
}

impl CommonError {
    /// The most errors that are reported for one application.
    pub const COUNT_MAX: usize = 10;

    /// Adds up the counts of equal errors, and returns the commonest. Recent errors come first, and
    /// probes last.
    #[must_use]
    pub fn commonest(parts: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut sums: Vec<Self> = Vec::new();
        for part in parts {
            match sums.iter_mut().find(|sum| sum.kind() == part.kind()) {
                Some(sum) => {
                    sum.total = sum.total.saturating_add(part.total);
                    sum.recent = sum.recent.saturating_add(part.recent);
                }
                None => sums.push(part),
            }
        }
        sums.sort_by_key(|sum| (sum.is_probe, Reverse(sum.recent), Reverse(sum.total)));
        sums.truncate(Self::COUNT_MAX);
        sums
    }

    fn kind(&self) -> (&str, Option<&str>, Option<&str>) {
        (&self.code, self.command.as_deref(), self.lacking.as_deref())
    }

    /// Returns the command as people write it, with the unsupported option, if any.
    #[must_use]
    pub fn command_in_words(&self) -> String {
        let command = match &self.command {
            Some(name) => name.to_ascii_uppercase().replace('|', " "),
            None => "an unknown command".to_owned(),
        };
        match &self.lacking {
            Some(option) => format!("{command} ({option} is not supported)"),
            None => command,
        }
    }
}

impl fmt::Display for CommonError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} for {}", self.code, self.command_in_words())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(code: &str, total: u64, recent: u64) -> CommonError {
        CommonError { code: code.into(), total, recent, ..CommonError::default() }
    }

    #[test]
    fn recent_errors_come_first_and_probes_last_and_only_ten_stay() {
        let probe = CommonError { is_probe: true, ..error("PROBE", 900, 900) };
        let parts = [probe.clone(), error("OLD", 500, 0), error("NEW", 2, 1), error("NEW", 3, 2)];
        let expected = [error("NEW", 5, 3), error("OLD", 500, 0), probe];
        assert_eq!(CommonError::commonest(parts), expected);

        let many = CommonError::commonest((0..=10).map(|it| error(&it.to_string(), it, 0)));
        assert!(many.iter().map(|it| it.total).eq((1..=10).rev()), "{many:?}");
    }
}
