//! What a server's `info` says about its connections, and whether it refuses new ones.

use std::time::{Duration, Instant};

use cluster::coordinator::{Activity, ServerUse};

use super::{Info, number};

/// How long a server counts as refusing connections after its last refusal.
const REFUSING_FOR: Duration = Duration::from_secs(Activity::RECENT_S);

/// A server's connections and memory.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Connections {
    usage: Option<ServerUse>,
    /// Number of connections that the server has refused since it started.
    refused_count: Option<u64>,
    /// When the ECS last learned of a refusal.
    refused_at: Option<Instant>,
}

impl Connections {
    /// Parses a server's `info`. `before` comes from the previous answer of the same process.
    pub(super) fn new(info: &Info, before: Self) -> Self {
        let usage = number(info, "connections").map(|connections| ServerUse {
            memory_bytes: number(info, "memory_bytes"),
            max_memory_bytes: number(info, "max_memory_bytes"),
            connections,
            max_connections: number(info, "connections_max").unwrap_or(0),
            is_refusing: false,
        });
        let refused_count = number(info, "connections_refused");
        let has_refused = before.refused_count.is_some() && refused_count > before.refused_count;
        let refused_at = if has_refused { Some(Instant::now()) } else { before.refused_at };
        Self { usage, refused_count, refused_at }
    }

    /// Records that the server refused the ECS's own query because it had no free connection.
    pub(crate) fn note_refusal(&mut self) {
        self.refused_at = Some(Instant::now());
        let usage = self.usage.get_or_insert_default();
        usage.connections = usage.connections.max(usage.max_connections);
    }

    /// Returns the server's connection and memory usage, for the status.
    pub(crate) fn usage(&self) -> Option<ServerUse> {
        let is_refusing = self.refused_at.is_some_and(|at| at.elapsed() < REFUSING_FOR);
        Some(ServerUse { is_refusing, ..self.usage? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_since_the_last_answer_counts() {
        let answer = |refused_count: u64, before| {
            let figures = [("connections", 1), ("connections_refused", refused_count)];
            let info = figures.map(|(name, value)| (name.to_owned(), value.to_string())).into();
            Connections::new(&info, before)
        };
        let first = answer(7, Connections::default());
        let refusing = [first, answer(7, first), answer(8, first), answer(8, answer(8, first))]
            .map(|connections| connections.usage().unwrap().is_refusing);
        assert_eq!(refusing, [false, false, true, true]);
    }
}
