//! Histories: moments, the recorder, and restores to a time.

mod crashes;
mod limits;
mod one_file;
mod recorder;
mod site;
mod source;
pub(crate) mod watching;
