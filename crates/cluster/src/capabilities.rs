//! What a server can do, and how its peers learn that, whatever their versions.
//!
//! A server states its capabilities as words at the end of its [`Terms`](crate::Terms), the handshake
//! of a heartbeat connection. Words that the reader does not know are ignored.
//!
//! | the peer's version | its handshake | what it can do |
//! |---|---|---|
//! | 0.1.0 | none | nothing of this list |
//! | 0.1.1 | [`LEGACY_GROUPS`], which it also expects | atomic batches |
//! | later | terms | unescaped values, and what it states |

use crate::message::Message;
use crate::types::Version;

/// How version 0.1.1 says that it knows atomic batches: it accepts a data connection with a pull of
/// a map that cannot exist. Version 0.1.0 answers nothing to that.
pub(crate) const LEGACY_GROUPS: Message = Message::Pull { version: Version(u64::MAX) };

/// What a server can do beyond version 0.1.0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Capabilities {
    /// It takes several records of one lsn as an atomic batch (R25).
    pub has_groups: bool,
}

impl Capabilities {
    /// Those of this version.
    pub const OWN: Self = Self { has_groups: true };

    /// Returns them as the words of the handshake.
    pub(crate) fn words(self) -> impl Iterator<Item = &'static str> {
        self.has_groups.then_some("groups").into_iter()
    }

    /// Adds a word of the handshake.
    pub(crate) fn add(&mut self, word: &[u8]) {
        self.has_groups |= word == b"groups";
    }
}
