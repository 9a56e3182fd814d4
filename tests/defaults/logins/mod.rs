//! Tests that a connection never ends up in a database that it did not ask for, and gets no wrong
//! information about its keys or their copies.

mod copies;
mod cursors;
mod passwords;
mod select;
