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

/// Most edits by which a fuzzy word may differ, as in Redis.
pub const EDIT_COUNT_MAX: u8 = 3;

/// A weight above this would only drown the other words, and could make scores infinite.
pub const WEIGHT_MAX: f64 = 1e6;

/// Most hits up to the end of a page, and most neighbours, as in Redis.
pub const HIT_COUNT_MAX: usize = 1_000_000;

/// Most fields that `RETURN` names.
pub const RETURNED_COUNT_MAX: usize = 1024;

/// Most memory of the parsed JSON paths of a definition or a request. The longest definitions fit,
/// but not many regular expressions, of which each may take 1 MiB.
pub const PARSED_PATHS_LEN_MAX: usize = 16 << 20;

/// Most memory of following one JSON path, for each byte of the document. A path that visits each
/// value once needs at most half of that.
pub const SELECTION_FACTOR: usize = 64;

/// The memory that any path may take besides, so that a small document allows any usual path.
pub const SELECTION_BASE_LEN: usize = 1 << 20;

/// Most steps of all paths into one document, for each of its bytes. No clock can stop them,
/// because all servers must leave out the same documents. A visit to each value takes about one.
pub const STEPS_FACTOR: usize = 64;

/// The steps that the paths may take besides: a few milliseconds.
pub const STEPS_BASE_COUNT: usize = 1 << 18;

/// How many times the fields of an index may together take a whole document. Libraries index a
/// value two or three times, such as for a text and a tag.
pub const VALUES_FACTOR: usize = 8;

/// The bytes that the fields may take besides, so that many can share a short value.
pub const VALUES_BASE_LEN: usize = 64 << 10;
