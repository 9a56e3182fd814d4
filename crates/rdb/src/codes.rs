//! The constants of the RDB format: versions, value encodings, opcodes and the checksum.

use std::ops::RangeInclusive;

use crc::{CRC_64_REDIS, Crc, Digest, Table};

pub(crate) static CRC: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// A checksum that is being computed.
pub(crate) type Checksum = Digest<'static, u64, Table<16>>;

/// Which server's variant of the format a file uses. Redis and Valkey give different meanings to
/// the codes that they added after version 11.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    Redis,
    Valkey,
}

impl Dialect {
    const REDIS_VERSIONS: RangeInclusive<u16> = 6..=17;
    const VALKEY_VERSIONS: RangeInclusive<u16> = 80..=81;

    /// Returns the dialect of a format version, or `None` if that version cannot be read.
    pub(crate) fn of(version: u16) -> Option<Self> {
        if Self::REDIS_VERSIONS.contains(&version) {
            return Some(Self::Redis);
        }
        Self::VALKEY_VERSIONS.contains(&version).then_some(Self::Valkey)
    }
}

/// The format versions that this crate writes.
pub(crate) mod version {
    pub(crate) const PLAIN: u16 = 9;
    pub(crate) const STREAM_COUNTERS: u16 = 10;
    pub(crate) const FUNCTIONS: u16 = 10;
    pub(crate) const FIELD_EXPIRY: u16 = 12;
}

/// The byte before a key, which names the type and the encoding of its value.
pub(crate) mod encoding {
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const SORTED_SET_TEXT: u8 = 3;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const SORTED_SET: u8 = 5;
    pub(crate) const MODULE: u8 = 7;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const SORTED_SET_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const LIST_ZIPLISTS: u8 = 14;
    pub(crate) const STREAM: u8 = 15;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const SORTED_SET_LISTPACK: u8 = 17;
    pub(crate) const LIST_NODES: u8 = 18;
    pub(crate) const STREAM_COUNTERS: u8 = 19;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_ACTIVE_TIMES: u8 = 21;
    pub(crate) const VALKEY_HASH_EXPIRING: u8 = 22;
    pub(crate) const HASH_EXPIRING: u8 = 24;
    pub(crate) const HASH_EXPIRING_LISTPACK: u8 = 25;
    pub(crate) const STREAM_PRODUCERS: u8 = 26;
    pub(crate) const STREAM_RELEASED: u8 = 27;
    pub(crate) const ARRAY: u8 = 28;
}

/// The codes inside the value of a module's key.
pub(crate) mod module {
    /// The id of the type `ReJSON-RL` in version 3 of its encoding, which is one string with the
    /// JSON text.
    pub(crate) const DOCUMENT: u64 = 0x45e2_5238_df91_2c03;
    /// Version 2, which adds the definition of an index after the text.
    pub(crate) const OLDER_DOCUMENT: u64 = DOCUMENT - 1;
    /// Version 4, used since Redis 8.8, whose string holds CBOR.
    pub(crate) const CBOR_DOCUMENT: u64 = DOCUMENT + 1;

    /// The tag before an unsigned integer.
    pub(crate) const UNSIGNED: u64 = 2;
    /// The tag before a string.
    pub(crate) const STRING: u64 = 5;
    /// The tag that ends the value.
    pub(crate) const END: u64 = 0;
}

/// The first byte of a record that is not a key.
pub(crate) mod opcode {
    /// The lowest opcode. All value encodings are below it.
    pub(crate) const LOWEST: u8 = 240;
    pub(crate) const KEY_METADATA: u8 = 243;
    pub(crate) const SLOT_SIZES: u8 = 244;
    pub(crate) const FUNCTIONS: u8 = 245;
    pub(crate) const MODULE_STATE: u8 = 247;
    pub(crate) const IDLE_TIME: u8 = 248;
    pub(crate) const FREQUENCY: u8 = 249;
    pub(crate) const PROPERTY: u8 = 250;
    pub(crate) const DATABASE_SIZES: u8 = 251;
    pub(crate) const DEADLINE_MS: u8 = 252;
    pub(crate) const DEADLINE_SECONDS: u8 = 253;
    pub(crate) const DATABASE: u8 = 254;
    pub(crate) const END: u8 = 255;
}

/// The flags of a stream's entry.
pub(crate) mod entry_flag {
    pub(crate) const DELETED: i64 = 1;
    /// The entry has the same fields as the head of its node, so only its values are written.
    pub(crate) const SAME_FIELDS: i64 = 2;
}
