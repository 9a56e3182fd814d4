//! Reads the secret that servers and the ECS share.

use std::io::Read as _;

use cluster::lines::Secret;

use crate::error::Error;

/// Bytes that are read of a secret's file: enough to see that a secret is too long.
const SECRET_FILE_LEN_MAX: u64 = 4096;

/// Returns the secret in the first line of a file.
pub(crate) fn read_secret(path: &std::path::Path) -> Result<Secret, Error> {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path);
    file.and_then(|file| file.take(SECRET_FILE_LEN_MAX).read_to_end(&mut bytes))
        .map_err(crate::folder::failed(path, "read"))?;
    let line = bytes.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
    Secret::new(line).ok_or_else(|| Error::Secret { path: path.to_owned() })
}
