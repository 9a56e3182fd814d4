//! The limits of an aggregation's arguments. `docs/reference/aggregation.md` lists them for users.

/// The most options in one command, such as `APPLY` or `DIALECT`. Each `GROUPBY` can nest lists one
/// level deeper, and values are compared and written recursively.
pub const OPTION_COUNT_MAX: usize = 128;

/// The most properties that all clauses together may load, group by, reduce or sort by. It equals
/// the limit of `RETURN`.
pub const PROPERTY_COUNT_MAX: usize = crate::limits::RETURNED_COUNT_MAX;

/// The maximum total length of all expressions. RedisVL's router sends about 60 bytes for each
/// route, and a parsed expression takes up to 30 times the memory of its text.
pub const EXPRESSIONS_LEN_MAX: usize = 128 << 10;

/// The most values that `RANDOM_SAMPLE` returns, as in Redis.
pub const SAMPLE_COUNT_MAX: usize = 1000;

/// The maximum length of a time format. Redis's formatted times are no longer than this.
pub const TIME_FORMAT_LEN_MAX: usize = 1024;

/// The longest time for which a cursor may stay unread, and the default, as in Redis.
pub const CURSOR_IDLE_MS_MAX: u64 = 300_000;
