//! Reads small text files as editors save them: UTF-8 with or without a byte-order mark, UTF-16 with one, and any line ends.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use crate::error::Error;

/// Longest file: some 30,000 users.
const FILE_LEN_MAX: u64 = 4 << 20;

/// Returns the text of a file, with LF as line end.
///
/// # Errors
/// The file cannot be read, is too long, or has an unknown encoding.
pub fn read(path: &Path) -> Result<String, Error> {
    File::open(path).and_then(decode).map_err(|cause| Error::File { path: path.to_owned(), cause })
}

/// Returns the text of `input`, with LF as line end.
pub(crate) fn decode(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if input.take(FILE_LEN_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_LEN_MAX {
        return Err(io::Error::other(format!("it has more than {FILE_LEN_MAX} bytes")));
    }
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
        String::from_utf16(&units).ok().filter(|_| rest.is_empty())
    };
    let text = match bytes.as_slice() {
        [0xff, 0xfe, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8(bytes).ok().filter(|text| !text.contains('\0')),
    };
    let text = text.ok_or(io::Error::other("its encoding is unknown; save it as UTF-8"))?;
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_as_editors_save_it_or_refused() {
        let forms: [&[u8]; 4] = [
            b"\xc3\xa4\r",
            b"\xef\xbb\xbf\xc3\xa4\r\n",
            b"\xff\xfe\xe4\0\n\0",
            b"\xfe\xff\0\xe4\0\n",
        ];
        forms.iter().for_each(|form| assert_eq!(decode(*form).unwrap(), "ä\n"));
        assert!(decode(&b"\xe4\n"[..]).is_err() && decode(&b"a\0\n\0"[..]).is_err());
        assert!(decode(io::repeat(b'a').take(FILE_LEN_MAX)).is_ok());
        assert!(decode(io::repeat(b'a').take(FILE_LEN_MAX + 1)).is_err());
    }
}
