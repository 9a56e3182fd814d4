//! A HyperLogLog: a string that estimates how many distinct elements were added to it.
//!
//! The bytes and the hash function are the same as in Redis, so a value can move between Redis and
//! Ringcask and keep counting.
//!
//! ```text
//! HYLL | 0 for dense, 1 for sparse | unused 3 | cached count 8 | 16,384 registers
//! ```
//!
//! The count is little-endian, and its highest bit says that it is stale. Dense registers have 6
//! bits each, lowest bit first. The module `sparse` implements the other encoding, and `estimate`
//! the hash and the estimator.
//!
//! **Owns** the stored form of a HyperLogLog.
//!
//! **May call** nothing else: it works on the bytes that it is given.

mod estimate;
mod sparse;

pub use estimate::estimate;
use sparse::{Full, Sparse};

use crate::failure::Outcome;

/// The bits of a hash that choose a register.
const INDEX_BIT_COUNT: usize = 14;
/// The number of registers in a HyperLogLog.
pub const REGISTER_COUNT: usize = 1 << INDEX_BIT_COUNT;

const REGISTER_BIT_COUNT: usize = 6;
const REGISTER_MASK: u8 = (1 << REGISTER_BIT_COUNT) - 1;

const HEADER_LEN: usize = 16;
const DENSE_LEN: usize = REGISTER_COUNT * REGISTER_BIT_COUNT / 8;

const DENSE_START: &[u8] = b"HYLL\0";
const SPARSE_START: &[u8] = b"HYLL\x01";
const STALE: u64 = 1 << 63;

const OTHER_STRING: &str = "WRONGTYPE Key is not a valid HyperLogLog string value.";
const DAMAGED: &str = "INVALIDOBJ Corrupted HLL object detected";

/// The values of all registers.
pub(crate) type Registers = [u8; REGISTER_COUNT];

/// A HyperLogLog.
pub struct HyperLogLog {
    cache: u64,
    encoding: Encoding,
}

enum Encoding {
    Sparse(Sparse),
    Dense(Vec<u8>),
}

impl Default for HyperLogLog {
    fn default() -> Self {
        Self::new()
    }
}

impl HyperLogLog {
    /// Returns an empty HyperLogLog.
    pub fn new() -> Self {
        Self { cache: STALE, encoding: Encoding::Sparse(Sparse::new()) }
    }

    /// Parses a string as a HyperLogLog.
    ///
    /// # Errors
    /// The string is not a HyperLogLog, or its runs do not cover the registers.
    pub fn parse(value: &[u8]) -> Outcome<Self> {
        let (header, body) = value.split_first_chunk::<HEADER_LEN>().ok_or(OTHER_STRING)?;
        let encoding = if header.starts_with(SPARSE_START) {
            Encoding::Sparse(Sparse::parse(body).ok_or(DAMAGED)?)
        } else if header.starts_with(DENSE_START) && body.len() == DENSE_LEN {
            Encoding::Dense(body.to_vec())
        } else {
            return Err(OTHER_STRING.into());
        };
        let cache = header.last_chunk().copied().map_or(STALE, u64::from_le_bytes);
        Ok(Self { cache, encoding })
    }

    /// Returns the bytes to store after a change, with the cached count marked as stale.
    pub fn to_bytes(&self) -> Vec<u8> {
        let (start, body) = match &self.encoding {
            Encoding::Sparse(sparse) => (SPARSE_START, &sparse.to_bytes()),
            Encoding::Dense(bytes) => (DENSE_START, bytes),
        };
        [start, &[0; 3], &(self.cache | STALE).to_le_bytes(), body].concat()
    }

    /// Returns the count that Redis cached in an imported value, unless that count is stale.
    pub fn cached_count(&self) -> Option<i64> {
        self.cache.try_into().ok()
    }

    /// Returns whether the encoding is dense, which stores every register.
    pub fn is_dense(&self) -> bool {
        matches!(self.encoding, Encoding::Dense(_))
    }

    /// Adds an element, and returns whether that changed a register.
    pub fn add(&mut self, element: &[u8]) -> bool {
        let (index, value) = estimate::register_of(element);
        self.raise(index, value)
    }

    /// Raises a register to `value`, and returns whether it was lower.
    pub fn raise(&mut self, index: usize, value: u8) -> bool {
        match &mut self.encoding {
            Encoding::Dense(bytes) => raise_dense(bytes, index, value),
            Encoding::Sparse(sparse) => sparse.raise(index, value).unwrap_or_else(|Full| {
                self.make_dense();
                self.raise(index, value)
            }),
        }
    }

    /// Converts to the dense encoding.
    pub fn make_dense(&mut self) {
        let Encoding::Sparse(sparse) = &self.encoding else { return };
        let mut bytes = vec![0; DENSE_LEN];
        for (index, value) in sparse.used_registers() {
            raise_dense(&mut bytes, index, value);
        }
        self.encoding = Encoding::Dense(bytes);
    }

    /// Raises each register of `union` to at least this HyperLogLog's value for it.
    pub fn merge_into(&self, union: &mut Registers) {
        match &self.encoding {
            Encoding::Sparse(sparse) => {
                for (index, value) in sparse.used_registers() {
                    if let Some(register) = union.get_mut(index) {
                        *register = value.max(*register);
                    }
                }
            }
            Encoding::Dense(bytes) => {
                for (group, registers) in bytes.as_chunks().0.iter().zip(union.chunks_mut(4)) {
                    for (value, register) in unpack(*group).into_iter().zip(registers) {
                        *register = value.max(*register);
                    }
                }
            }
        }
    }
}

/// Returns the four registers in three bytes.
fn unpack([a, b, c]: [u8; 3]) -> [u8; 4] {
    [
        a & REGISTER_MASK,
        (a >> 6 | b << 2) & REGISTER_MASK,
        (b >> 4 | c << 4) & REGISTER_MASK,
        c >> 2,
    ]
}

fn pack([a, b, c, d]: [u8; 4]) -> [u8; 3] {
    [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2]
}

fn raise_dense(bytes: &mut [u8], index: usize, value: u8) -> bool {
    let Some(group) = bytes.as_chunks_mut().0.get_mut(index / 4) else {
        unreachable!("the bytes cover all registers")
    };
    let mut registers = unpack(*group);
    match registers.get_mut(index % 4) {
        Some(register) if *register < value => *register = value,
        _ => return false,
    }
    *group = pack(registers);
    true
}
