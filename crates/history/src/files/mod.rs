//! The files of a history: their names, their format, and the folder that holds them (R135).
//!
//! **Owns** the format, and the files of a [`MemoryFolder`].
//!
//! **May call** no other folder.

mod flaw;
mod folder;
mod format;
pub mod frames;
mod name;
mod news;

pub use flaw::Flaw;
pub use folder::{Draft, Folder, MemoryFolder};
pub(crate) use format::{Body, FileReader, FileWriter, source_name};
pub use format::{End, Head, Link, store_of};
pub use name::{FileName, Kind};
pub use news::News;
