//! Ring positions, slots and arcs: which part of the ring a key belongs to, and which server owns it.
//!
//! The ring is the circle of 128-bit numbers. A key's position, its [`Token`], is the MD5 of its bytes as a
//! big-endian number. The ring is divided into [`SLOT_COUNT`] equal slots. A slot is the unit of ownership, order,
//! replication and transfer. The top 12 bits of a token are its slot's number:
//!
//! ```text
//! token   127 ........ 116 | 115 ................................ 0
//!         slot (12 bits)   | position inside the slot (116 bits)
//! ```
//!
//! An [`Arc`] is a range of positions that includes both ends and may wrap past the largest token
//! to zero. A [`Ring`] holds the owner of each slot, and [`placement`] changes the ring when
//! servers join and leave. [`Ring::arcs`] and [`arcs_by`] return the ranges that clients see. The
//! protocol crate writes them as text.
//!
//! Consistent hashing: Karger et al., *Consistent Hashing and Random Trees*, STOC 1997, section 4.
//! MD5 is used because it spreads keys evenly and existing clients use it, not for security.

mod arc;
mod error;
pub mod placement;
mod ring;
mod server;
mod spread;
mod token;
mod zones;

pub use arc::Arc;
pub use error::Error;
pub use ring::{Ring, arcs_by};
pub use server::ServerId;
pub use token::{SLOT_COUNT, SlotId, Token};
pub use zones::Zones;
