//! One library: its source, its name, and the functions that it registers.

use std::sync::Arc;

use crate::base::failure::Outcome;
use crate::script::cache::KnownScript;
use crate::script::owner::Owner;
use crate::script::{Function, register_functions, sha1_hex};

/// A library.
#[derive(Debug)]
pub(crate) struct Library {
    pub(crate) name: Vec<u8>,
    pub(crate) script: Arc<KnownScript>,
    pub(crate) functions: Vec<Function>,
}

impl Library {
    pub(super) fn new(name: &[u8], source: &[u8], functions: Vec<Function>) -> Self {
        let script = Arc::new(KnownScript::new(sha1_hex(source), source));
        Self { name: name.to_vec(), script, functions }
    }

    /// Runs a source, and returns the library that it defines.
    pub(crate) fn load(source: &[u8], owner: Owner) -> Outcome<Self> {
        let name = name_in(source)?;
        let functions = register_functions(source, owner)?;
        if functions.is_empty() {
            return Err("ERR No functions registered".into());
        }
        Ok(Self::new(name, source, functions))
    }
}

fn truncated(word: &[u8]) -> String {
    format!("{:.128}", String::from_utf8_lossy(word))
}

/// Returns the name in a source's first line: `#!lua name=…`.
fn name_in(source: &[u8]) -> Outcome<&[u8]> {
    let rest = source.strip_prefix(b"#!").ok_or("ERR Missing library metadata")?;
    let (line, _) =
        rest.split_at(memchr::memchr(b'\n', rest).ok_or("ERR Invalid library metadata")?);
    let mut words = line.split(u8::is_ascii_whitespace);
    let engine = words.next().unwrap_or_default();
    let mut name = None;
    for word in words.filter(|word| !word.is_empty()) {
        match word.split_at_checked("name=".len()) {
            Some((start, _)) if start.eq_ignore_ascii_case(b"name=") && name.is_some() => {
                return Err(
                    "ERR Invalid metadata value, name argument was given multiple times".into()
                );
            }
            Some((start, given)) if start.eq_ignore_ascii_case(b"name=") => name = Some(given),
            _ => {
                return Err(format!("ERR Invalid metadata value given: {}", truncated(word)).into());
            }
        }
    }
    let name = name.ok_or("ERR Library name was not given")?;
    let name = name.strip_prefix(b"\"").and_then(|it| it.strip_suffix(b"\"")).unwrap_or(name);
    if name.is_empty() || !name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_') {
        return Err("ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long".into());
    }
    if !engine.eq_ignore_ascii_case(b"lua") {
        return Err(format!("ERR Engine '{}' not found", truncated(engine)).into());
    }
    Ok(name)
}
