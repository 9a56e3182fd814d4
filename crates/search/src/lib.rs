//! Search indexes over hashes and JSON documents, and their queries. The crate has no sockets,
//! threads or clocks, and knows nothing of other servers.
//!
//! ```text
//! FT.CREATE's arguments ─▶ Schema ─▶ LiveIndex ◀─ changed names, and documents from a Source
//! FT.SEARCH's arguments ─▶ Request ─▶ LiveIndex::search ─▶ a Part for some slots ─▶ Part::merge
//! ```
//!
//! | where | what it does |
//! |---|---|
//! | `schema`, `request` | parse the arguments of `FT.CREATE` and `FT.SEARCH` |
//! | `query/` | parses the text of a query |
//! | `document`, `words` | extract the values of fields from a document; split a text into words |
//! | `vector`, `grid` | vectors and their distances; points on the earth |
//! | `content` | the values that a hit returns |
//! | `budget` | limits the memory of paths and values |
//! | `index/` | the structures in memory, and how a query is matched, scored and ranked |
//! | `live/` | keeps an index up to date with the records |
//! | `overlay` | searches the documents that a transaction has changed |
//! | `aggregate/` | `FT.AGGREGATE` and `FT.HYBRID`: a pipeline that turns the hits of searches into rows |
//! | `tally`, `sum` | the partial aggregates that a primary computes for a group; exact sums |
//! | `part`, `wire` | one server's answer, how answers are merged, and their encoding |
//! | `arguments`, `error`, `limits` | what all of these share |
//!
//! `docs/internals/search.md` has the rules.

pub mod aggregate;
mod arguments;
mod budget;
mod content;
mod document;
mod error;
pub mod grid;
mod index;
pub mod limits;
mod live;
mod overlay;
mod part;
pub mod query;
mod request;
pub mod schema;
mod sum;
mod tally;
mod vector;
mod wire;
mod words;

pub use document::{Body, Document};
pub use error::{Error, Result};
pub use index::{Place, Scope, Search, View};
pub use live::{LiveIndex, Progress, Source};
pub use overlay::Overlay;
pub use part::{Content, Counts, Hit, Part, SortValue, Summary};
pub use request::{Order, Request};
pub use schema::Schema;
