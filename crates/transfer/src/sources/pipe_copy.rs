//! Copies input that can be read only once into a temporary file, so that it can be measured first.

use std::fs::File;
use std::io::{self, Read, Seek as _, Write as _};

/// How many bytes are read at once.
const READ_LEN: usize = 256 * 1024;

/// Copies the rest of `input` to an unnamed file in `TMPDIR`, and returns that file, rewound.
pub fn copy(mut input: impl Read) -> io::Result<File> {
    let explain = |error: io::Error| {
        io::Error::other(format!(
            "cannot write a temporary file, in which the input waits until it is known to fit the limit (TMPDIR names its folder, and --accept-risks needs none): {error}"
        ))
    };
    let mut file = tempfile::tempfile().map_err(explain)?;
    let mut buffer = vec![0; READ_LEN];
    loop {
        match input.read(&mut buffer) {
            Ok(0) => return file.rewind().map(|()| file),
            Ok(len) => file.write_all(buffer.split_at(len).0).map_err(explain)?,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
