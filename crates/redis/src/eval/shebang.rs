//! Parses a script's optional first line, `#!lua flags=…`.

use crate::base::failure::Outcome;
use crate::script::split_shebang;

const NO_WRITES: &[u8] = b"no-writes";

/// Flags that are accepted but have no effect. In Ringcask no copy is stale, a script may use keys
/// of any slots, and a full server admits or refuses a script by what it actually writes (R65).
const OTHER_FLAGS: [&[u8]; 4] =
    [b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys"];

/// What a script declares.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shebang {
    pub(super) is_read_only: bool,
}

fn error(what: &str, word: &[u8]) -> String {
    format!("ERR {what}: {:.128}", String::from_utf8_lossy(word))
}

impl Shebang {
    /// Returns the declaration of a source, if it has one.
    ///
    /// # Errors
    /// The declaration is invalid.
    pub(crate) fn of(source: &[u8]) -> Outcome<Option<Self>> {
        let (Some(line), code) = split_shebang(source) else { return Ok(None) };
        if code.is_empty() {
            return Err("ERR Invalid script shebang".into());
        }
        let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        let engine = words.next().unwrap_or_default();
        if engine != b"#!lua" {
            return Err(error("Unexpected engine in script shebang", engine).into());
        }
        let mut is_read_only = false;
        for option in words {
            let flags = option.strip_prefix(b"flags=");
            let flags = flags.ok_or_else(|| error("Unknown lua shebang option", option))?;
            for flag in flags.split(|byte| *byte == b',') {
                if flag == NO_WRITES {
                    is_read_only = true;
                } else if !flags.is_empty() && !OTHER_FLAGS.contains(&flag) {
                    return Err(error("Unexpected flag in script shebang", flag).into());
                }
            }
        }
        Ok(Some(Self { is_read_only }))
    }
}
