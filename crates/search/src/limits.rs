//! The limits of definitions and queries. `docs/reference/search.md` lists them for users.

/// The most fields in an index, as in Redis. Each document takes space in every field.
pub const FIELD_COUNT_MAX: usize = 1024;

/// The most prefixes of an index. Each write to the index's database is compared with them.
pub const PREFIX_COUNT_MAX: usize = 64;

/// The most dimensions of a vector, as in Redis.
pub const DIMENSION_MAX: usize = 32_768;

/// The maximum length of a query's text. Client libraries list thousands of ids in one query.
pub const QUERY_LEN_MAX: usize = 1 << 20;

/// The deepest nesting of parentheses, negations and fields. The parser and the matcher recurse on
/// small stacks.
pub const DEPTH_MAX: usize = 32;

/// The most words, tags and ranges in a query.
pub const TERM_COUNT_MAX: usize = 16_384;

/// The maximum total length of a query's terms, with parameters filled in. A short query can name a
/// long parameter many times.
pub const TERMS_LEN_MAX: usize = 4 << 20;

/// The maximum edit distance of a fuzzy word, as in Redis.
pub const EDIT_COUNT_MAX: u8 = 3;

/// The largest weight. A larger one would only drown out the other words, and could make scores
/// infinite.
pub const WEIGHT_MAX: f64 = 1e6;

/// The most hits up to the end of a page, and the most neighbours, as in Redis.
pub const HIT_COUNT_MAX: usize = 1_000_000;

/// The most fields that `RETURN` may name.
pub const RETURNED_COUNT_MAX: usize = 1024;

/// The memory limit for the parsed JSON paths of a definition or a request. The longest definitions
/// fit, but only a few regular expressions do, since each may take 1 MiB.
pub const PARSED_PATHS_LEN_MAX: usize = 16 << 20;

/// The memory limit for evaluating one JSON path, in bytes per byte of the document. A path that
/// visits each value once needs at most half of that.
pub const SELECTION_FACTOR: usize = 64;

/// The memory that any path may take in addition, so that any usual path works on a small document.
pub const SELECTION_BASE_LEN: usize = 1 << 20;

/// The limit on the steps of all paths into one document, per byte of the document. A time limit
/// cannot be used, because all servers must leave out the same documents. Visiting each value takes
/// about one step per byte.
pub const STEPS_FACTOR: usize = 64;

/// The steps that the paths may take in addition, which is a few milliseconds of work.
pub const STEPS_BASE_COUNT: usize = 1 << 18;

/// The limit on the values that an index's fields take from a document, as a multiple of the
/// document's length. It is above 1 because client libraries index a value two or three times, for
/// example as a text and as a tag.
pub const VALUES_FACTOR: usize = 8;

/// The bytes that the fields may take in addition, so that many fields can share a short value.
pub const VALUES_BASE_LEN: usize = 64 << 10;
