//! Reads and writes Redis's file format (RDB) and the payloads of `DUMP`, one element at a time.
//!
//! ```text
//!   file      REDIS0009 or VALKEY080 │ record … │ ff │ CRC-64
//!   record    opcode │ operands          a database, a deadline, a property, a function …
//!             type │ key │ value
//!   payload   type │ value │ version (2 bytes) │ CRC-64
//! ```
//!
//! The readers accept the encodings of Redis 5 to 8 and Valkey 7 to 9. They trust no length field:
//! memory is allocated only for bytes that have arrived. The writers choose the oldest of these
//! format versions that can hold the data:
//!
//! | version | loaded by | needed for |
//! |---|---|---|
//! | 9 | Redis 5 and later, Valkey | |
//! | 10 | Redis 7.0 and later, Valkey | functions; the counters of a stream with groups or removed entries |
//! | 12 | Redis 7.4 and later | fields that expire |
//!
//! Processing a file needs memory for only one string, which may be a packed node of elements. Data
//! that must wait for later bytes is buffered in a [`Spool`]. Payloads stay in memory, and never
//! touch a disk.
//!
//! ```
//! use rdb::{Element, Kind, PayloadReader, PayloadWriter};
//!
//! let mut writer = PayloadWriter::new(Kind::List);
//! writer.add(&Element::Bytes(b"job".to_vec()))?;
//! let payload = writer.finish()?;
//!
//! let mut reader = PayloadReader::open(&payload, 1024)?;
//! assert_eq!(reader.next_element()?, Some(Element::Bytes(b"job".to_vec())));
//! assert_eq!(reader.next_element()?, None);
//! # Ok::<(), rdb::Error>(())
//! ```

mod codes;
mod element;
mod error;
mod read;
mod spool;
mod write;

pub use element::{Counters, Element, Group, Id, Item, Key, Kind, Pending};
pub use error::Error;
pub use read::file::{FileReader, HEADER_LEN, STRING_LEN_MAX, is_file};
pub use read::functions::{library_name, read_libraries};
pub use read::payload::PayloadReader;
pub use spool::Spool;
pub use write::file::FileWriter;
pub use write::functions::write_libraries;
pub use write::length_form::LengthForm;
pub use write::payload::PayloadWriter;
