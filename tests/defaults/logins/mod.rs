//! A connection never ends up in a database that it did not ask for, and is told nothing wrong of its
//! keys or their copies.

mod copies;
mod cursors;
mod passwords;
mod select;
