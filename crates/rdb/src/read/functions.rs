//! Reads a payload of `FUNCTION DUMP`.

use super::payload::open_body;
use crate::codes::opcode;
use crate::error::{Result, ensure};

/// Returns the source code of the libraries in a payload. No source may be longer than `len_max`.
///
/// # Errors
/// [`Error::Checksum`](crate::Error::Checksum) or [`Error::Version`](crate::Error::Version) for a
/// wrong footer, and others for a wrong body.
pub fn read_libraries(payload: &[u8], len_max: u64) -> Result<Vec<Vec<u8>>> {
    let (mut counted, _) = open_body(payload, len_max)?;
    let mut sources = Vec::new();
    while !counted.reader.is_empty() {
        ensure(counted.input().byte()? == opcode::FUNCTIONS, "a library of functions")?;
        sources.push(counted.input().string()?);
    }
    Ok(sources)
}

/// Returns the name in the first line of a library's source, such as `#!lua name=jobs`.
#[must_use]
pub fn library_name(source: &[u8]) -> String {
    let name = source.split(u8::is_ascii_whitespace).find_map(|word| {
        let (start, name) = word.split_at_checked("name=".len())?;
        start.eq_ignore_ascii_case(b"name=").then_some(name)
    });
    name.unwrap_or_default().escape_ascii().to_string()
}
