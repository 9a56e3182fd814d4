//! Decompresses LZF, with which RDB compresses strings.
//!
//! | bytes | meaning |
//! |---|---|
//! | `000LLLLL` | L + 1 literal bytes follow |
//! | `LLLddddd dddddddd` | repeat L + 2 bytes from d + 1 bytes back |
//! | `111ddddd LLLLLLLL dddddddd` | repeat L + 9 bytes from d + 1 bytes back |

/// Returns the decompressed bytes if their length is exactly `len`. `len` is not trusted for
/// allocation.
pub(super) fn unpack(mut packed: &[u8], len: u64) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(packed.len());
    while let Some(control) = packed.split_off_first() {
        let low_bits = usize::from(control & 0x1f);
        if control >> 5 == 0 {
            bytes.extend_from_slice(packed.split_off(..=low_bits)?);
        } else {
            let repeated_len = match control >> 5 {
                7 => usize::from(*packed.split_off_first()?) + 9,
                short => usize::from(short) + 2,
            };
            let distance = (low_bits << 8 | usize::from(*packed.split_off_first()?)) + 1;
            let start = bytes.len().checked_sub(distance)?;
            let end = bytes.len() + repeated_len;
            // A back-reference may overlap its own output.
            while bytes.len() < end {
                let step_len = (end - bytes.len()).min(bytes.len() - start);
                bytes.extend_from_within(start..start + step_len);
            }
        }
        if bytes.len() as u64 > len {
            return None;
        }
    }
    (bytes.len() as u64 == len).then_some(bytes)
}
