//! Histories: moments, the recorder, and restores to a time.

mod recorder;
mod source;
