//! The files of a history: their names, their bytes, and the folder that has them (R135).
//!
//! **Owns** the format, and the files of a [`MemoryFolder`].
//!
//! **May call** no other folder.

mod folder;
mod format;
mod frames;
mod name;

pub use folder::{Draft, Folder, MemoryFolder};
pub(crate) use format::{Body, FileReader, FileWriter};
pub use format::{End, Head, Link};
pub use frames::Flaw;
pub use name::{FileName, Kind};
