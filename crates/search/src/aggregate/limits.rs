//! The limits of an aggregation's arguments. `docs/reference/aggregation.md` lists them for users.

/// Most options, such as `APPLY` or `DIALECT`. Each `GROUPBY` can nest lists one level deeper, and
/// values are compared and written by recursion.
pub const OPTION_COUNT_MAX: usize = 128;

/// Most properties that all clauses load, group by, reduce or sort by: as many as `RETURN` names.
pub const PROPERTY_COUNT_MAX: usize = crate::limits::RETURNED_COUNT_MAX;

/// Most bytes of all expressions. RedisVL's router sends about 60 for each route, and a parsed
/// expression takes up to 30 times the memory of its text.
pub const EXPRESSIONS_LEN_MAX: usize = 128 << 10;

/// Most values of `RANDOM_SAMPLE`, as in Redis.
pub const SAMPLE_COUNT_MAX: usize = 1000;

/// Most bytes of a format for times. Redis's texts of times have no more.
pub const TIME_FORMAT_LEN_MAX: usize = 1024;

/// The longest time for which a cursor may stay unread, and the default, as in Redis.
pub const CURSOR_IDLE_MS_MAX: u64 = 300_000;
