//! The limits of definitions and queries. `docs/reference/search.md` lists them for users.

/// Most fields of an index, as in Redis. Each document has a place in each of them.
pub const FIELD_COUNT_MAX: usize = 1024;

/// Most prefixes of an index. Each write of its database is compared with them.
pub const PREFIX_COUNT_MAX: usize = 64;

/// Most numbers of a vector, as in Redis.
pub const DIMENSION_MAX: usize = 32_768;

/// Most bytes of a query's text. Libraries list thousands of ids in one.
pub const QUERY_LEN_MAX: usize = 1 << 20;

/// Most levels of parentheses, negations and fields. Parser and matcher recurse on small stacks.
pub const DEPTH_MAX: usize = 32;

/// Most words, tags and ranges of a query.
pub const TERM_COUNT_MAX: usize = 16_384;

/// Most bytes of all terms, with their parameters. A short query can name a long one many times.
pub const TERMS_LEN_MAX: usize = 4 << 20;

/// Most hits up to the end of a page, and most neighbours, as in Redis.
pub const HIT_COUNT_MAX: usize = 1_000_000;

/// Most fields that `RETURN` names.
pub const RETURNED_COUNT_MAX: usize = 1024;
