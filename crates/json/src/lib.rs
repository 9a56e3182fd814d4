//! JSON documents, and paths into them. The crate knows nothing of commands or records.
//!
//! ```text
//! text ─▶ Value::parse ─▶ Value ─▶ Path::select ─▶ the values that match
//!                           │  └─▶ Path::locate ─▶ their locations, for an edit
//!                           └────▶ TextWriter ───▶ text
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `value` | a document in memory, which borrows its strings from the text |
//! | `parse`, `write` | convert between text and `Value`, using `serde_json` |
//! | `unparsed` | parses only the parts of a stored text that some paths reach |
//! | `path/` | JSONPath, and Redis's older paths |
//! | `edit` | changes the values at some locations |
//! | `arithmetic` | compares and combines numbers without rounding an integer |
//! | `cost` | counts steps and memory, so that a caller can stop the work |
//!
//! The crate has its own value type and its own paths. `serde_json`'s value keeps the order of
//! members only with a feature that would reorder every map of the workspace. The existing JSONPath
//! libraries reject Redis's dialect, and cannot be stopped in the middle of a path.
//!
//! A [`Cost`] is the simplest [`Meter`], so `&mut Cost::default()` serves wherever one is needed.

mod arithmetic;
mod cost;
mod edit;
mod error;
mod parse;
mod path;
mod unparsed;
mod value;
mod write;

pub use serde_json::Number;

pub use self::{
    arithmetic::Operator,
    cost::{Cost, Meter, STEP_COUNT_MAX, STEP_LEN},
    edit::Location,
    error::Error,
    parse::parsed_len,
    path::{FILTER_DEPTH_MAX, PATH_LEN_MAX, Path, Target, Tilde},
    unparsed::Detail,
    value::{DEPTH_MAX, Members, Value},
    write::{Layout, TextWriter},
};
