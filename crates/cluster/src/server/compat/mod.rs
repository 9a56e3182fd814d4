//! Messages that only servers of older releases need.
//!
//! **Owns** nothing.
//!
//! **May call** nothing.

use crate::message::Message;
use crate::types::Version;

/// How version 0.1.1 says that it knows atomic batches: it accepts a data connection with a pull of
/// a map that cannot exist. Version 0.1.0 answers nothing to that.
pub(crate) const LEGACY_GROUPS: Message = Message::Pull { version: Version(u64::MAX) };
