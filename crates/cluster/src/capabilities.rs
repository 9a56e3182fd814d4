//! What a server can do, and how its peers learn that, whatever their versions.
//!
//! A server states its capabilities as words at the end of its [`Terms`](crate::Terms), the handshake
//! of a heartbeat connection. Words that the reader does not know are ignored.
//!
//! | the peer's version | its handshake | what it can do |
//! |---|---|---|
//! | 0.1.0 | none | nothing of this list |
//! | 0.1.1 | `LEGACY_GROUPS`, which it also expects | atomic batches |
//! | later | terms | unescaped values, and what it states |
//!
//! A server also forwards requests to servers with which it has no heartbeat connection. So each
//! forwarded request states its sender's [`ForwardingCapabilities`] itself.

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

/// What the sender of a forwarded request understands in the reply.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardingCapabilities {
    /// It reads refusals as codes, and errors for the client with a mark.
    pub has_refusal_codes: bool,
    /// It reads why a run has left its way.
    pub has_exits: bool,
}

impl ForwardingCapabilities {
    /// Those of this version.
    pub const OWN: Self = Self { has_refusal_codes: true, has_exits: true };

    /// Those of a server that states none.
    pub const NONE: Self = Self { has_refusal_codes: false, has_exits: false };

    const REFUSAL_CODES_BIT: u64 = 1;
    const EXITS_BIT: u64 = 2;

    /// Returns them as the number in a request.
    #[must_use]
    pub fn to_bits(self) -> u64 {
        let bit = |is_set, bit| if is_set { bit } else { 0 };
        bit(self.has_refusal_codes, Self::REFUSAL_CODES_BIT) | bit(self.has_exits, Self::EXITS_BIT)
    }

    /// Reads that number. Unknown bits are ignored, so that later versions can state more.
    #[must_use]
    pub fn from_bits(bits: u64) -> Self {
        Self {
            has_refusal_codes: bits & Self::REFUSAL_CODES_BIT != 0,
            has_exits: bits & Self::EXITS_BIT != 0,
        }
    }
}
