//! The thresholds by which this process executes Redis requests. Only tests change them.

use std::sync::OnceLock;

use cluster::execution_paths::{Allowance, Budget, ExecutionPath};

static CHOSEN: OnceLock<Budget> = OnceLock::new();

/// The thresholds of a command that reads one string, replaces it or changes its expiry (R91).
/// Later writes are submitted together with the command, so it may leave its execution path only if
/// it has a round to itself. It gets its own round from 256 KiB on, where it claims memory. The
/// margin above that covers a string that grows between that check and the run.
pub(crate) static STRING_READ: Budget = Budget {
    read: Allowance { memory_len: Budget::USUAL.read.memory_len, ..Allowance::NOT_LONG },
    short_write: Allowance { pages_len: 2 << 20, ..Allowance::NOT_LONG },
    ..Budget::USUAL
};

/// A set of thresholds. Each must give the same results (R87).
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum BudgetName {
    /// Those of every server outside of tests.
    Usual,
    /// Reads run at their primary, like short writes.
    ShortWrites,
    /// Every request is a batch.
    Batches,
    /// Small requests leave their way, and work in pieces.
    Tiny,
}

impl BudgetName {
    /// Makes these the thresholds of the process. Only the first call counts.
    pub fn choose(self) {
        CHOSEN.get_or_init(|| match self {
            Self::Usual => Budget::USUAL,
            Self::ShortWrites => Budget { first_path: ExecutionPath::ShortWrite, ..Budget::USUAL },
            Self::Batches => Budget { first_path: ExecutionPath::Batch, ..Budget::USUAL },
            Self::Tiny => Budget::TINY,
        });
    }
}

pub(crate) fn budget() -> &'static Budget {
    CHOSEN.get().unwrap_or(&Budget::USUAL)
}
