//! Why a copy of a slot waits, as its server tells the ECS and the status shows it.

use serde::{Deserialize, Serialize};

/// What a copy waits for (R100 to R103). A primary does not serve a slot while its copy waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Wait {
    /// A restarted member waits for the slot's other copies, for the rejoin grace at most.
    RejoinGrace,
    /// A member's copy is unfinished. It waits without a limit, until the servers of the other
    /// copies return or are told to leave.
    WholeCopy,
    /// A restarted primary waits to give way to a better copy.
    BetterCopy,
    /// A copy that is no member's is replaced only when its server has set its files aside.
    SetAside,
}
