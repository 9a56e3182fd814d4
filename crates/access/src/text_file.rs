//! Reads small text files in the encodings that editors use: UTF-8 with or without a byte-order
//! mark, or UTF-16 with one. Any line endings are accepted.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};

use crate::error::Error;

/// Maximum length of a file, which is enough for about 30,000 users.
const FILE_LEN_MAX: u64 = 4 << 20;

/// Returns the text of a file, with line endings converted to LF.
///
/// # Errors
/// The file cannot be read, is too long, or has an unknown encoding.
pub fn read(path: &Path) -> Result<String, Error> {
    File::open(path).and_then(decode).map_err(|cause| Error::File { path: path.to_owned(), cause })
}

/// Returns the text of `input`, with line endings converted to LF.
pub(crate) fn decode(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if input.take(FILE_LEN_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_LEN_MAX {
        return Err(io::Error::other(format!("it has more than {FILE_LEN_MAX} bytes")));
    }
    let encoding = Encoding::for_bom(&bytes).map_or(UTF_8, |(encoding, _)| encoding);
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes);
    // UTF-16 without a byte-order mark, and UTF-32, can decode without an error, but the result
    // then contains NULs.
    let text = text.filter(|text| !text.contains('\0'));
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
        for (what, bytes) in [
            ("Latin-1", &b"\xe4\n"[..]),
            ("UTF-16 without a mark", b"a\0\n\0"),
            ("half a unit", b"\xff\xfea\0\n"),
            ("half a surrogate pair", b"\xff\xfe\0\xd8a\0"),
            ("UTF-32", b"\xff\xfe\0\0a\0\0\0"),
        ] {
            let error = decode(bytes).unwrap_err();
            assert!(error.to_string().ends_with("save it as UTF-8"), "{what}");
        }
        assert!(decode(io::repeat(b'a').take(FILE_LEN_MAX)).is_ok());
        assert!(decode(io::repeat(b'a').take(FILE_LEN_MAX + 1)).is_err());
    }
}
