//! Decides whether a recorder has started, or will never get its first restore point.
//!
//! A single refusal is not conclusive: the next address may belong to the right store, and a server
//! may not have noticed yet that the previous recorder has ended. So the verdict is reached only
//! after a *round*, which has at least one attempt for each server.

/// The minimum number of attempts in a round. This many take about a second.
const TRY_COUNT_MIN: usize = 3;

/// The conclusion from a round of attempts that yielded no restore point.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The recorder waits for its servers, for as long as it takes.
    Wait,
    /// The recorder is refused for this reason, until an operator changes something.
    GiveUp(String),
}

/// Tracks the attempts of a recorder that has no restore point yet.
#[derive(Debug)]
pub(super) struct Start {
    try_count: usize,
    tries_per_round: usize,
    refusal: Option<String>,
}

impl Start {
    pub(super) fn new(server_count: usize) -> Self {
        Self { try_count: 0, tries_per_round: server_count.max(TRY_COUNT_MIN), refusal: None }
    }

    /// Counts an attempt that yielded no restore point. Returns a verdict at the end of each round.
    pub(super) fn note_failure(&mut self, refusal: Option<String>) -> Option<Verdict> {
        self.try_count += 1;
        self.refusal = refusal.or(self.refusal.take());
        if !self.try_count.is_multiple_of(self.tries_per_round) {
            return None;
        }
        Some(self.refusal.take().map_or(Verdict::Wait, Verdict::GiveUp))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_recorder_gives_up_only_after_trying_all_servers() {
        let mut start = Start::new(4);
        let tries = [None, None, None, None, Some("no".to_owned()), None, None, None];
        let verdicts = tries.map(|refusal| start.note_failure(refusal));
        assert_eq!(verdicts[3], Some(Verdict::Wait));
        assert_eq!(verdicts[7], Some(Verdict::GiveUp("no".to_owned())));
        assert_eq!(verdicts.iter().flatten().count(), 2);
    }
}
