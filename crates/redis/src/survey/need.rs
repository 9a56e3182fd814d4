//! Tells which scripts get a survey.
//!
//! That is decided before they run, because the rest of their pipeline must wait for all their runs.

use crate::call::{Call, Failure};

/// The commands that read a survey.
const NAMES: [&[u8]; 5] = [b"dbsize", INFO, b"keys", b"pubsub", b"scan"];
const INFO: &[u8] = b"info";

/// When a script needs a survey.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    Never,
    /// It has the name of such a command in quotes.
    Always,
    /// It computes the name of a command, which may come from an argument.
    ByArguments,
}

impl Need {
    pub(crate) fn of(source: &[u8]) -> Self {
        if memchr::memchr2_iter(b'\'', b'"', source).any(|at| has_name_at(source, at)) {
            return Self::Always;
        }
        let computes_name = |at: usize| {
            let rest = source.split_at(at + b"call".len()).1.trim_ascii_start();
            let [b'(' | b',', args @ ..] = rest else { return false };
            !matches!(args.trim_ascii_start(), [b'\'' | b'"', ..])
        };
        if memchr::memmem::find_iter(source, b"call").any(computes_name) {
            Self::ByArguments
        } else {
            Self::Never
        }
    }
}

fn is_name(word: &[u8]) -> bool {
    NAMES.iter().any(|name| word.eq_ignore_ascii_case(name))
}

/// Returns whether the quote at `offset` opens the name of such a command.
fn has_name_at(source: &[u8], offset: usize) -> bool {
    let (before, [quote, rest @ ..]) = source.split_at(offset) else { return false };
    let word = rest.split(|byte| byte == quote).next().unwrap_or_default();
    if !word.eq_ignore_ascii_case(INFO) {
        return is_name(word);
    }
    // This is also a common name of fields and log levels, and a survey slows a script down.
    match before.trim_ascii_end() {
        [.., b'['] | [.., b'=' | b'~', b'='] => false,
        [earlier @ .., b','] => earlier.ends_with(b"call"),
        _ => true,
    }
}

impl Call<'_> {
    /// Returns whether a request with this call needs a survey.
    pub(crate) fn needs_survey(&self) -> bool {
        match self.script.as_ref().map(|script| script.survey_need) {
            None => self.command.surveyed.is_some(),
            Some(Need::Never) => false,
            Some(Need::Always) => true,
            Some(Need::ByArguments) => self.args_from(3).iter().any(|arg| is_name(arg)),
        }
    }
}

/// Returns the error for a command of a script that has no survey.
pub(crate) fn unforeseen(call: &Call<'_>) -> Failure {
    let name = call.command.name.split('|').next().unwrap_or_default();
    format!("ERR a script must spell this command out, as in redis.call('{name}')").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_scripts_that_may_ask_all_servers_get_a_survey() {
        for (source, need) in [
            ("redis.call('get', KEYS[1])", Need::Never),
            ("redis.call( 'hget', 'scanned', 'info') return t['info'] == 'info'", Need::Never),
            ("rcall(\"SCAN\", 0)", Need::Always),
            ("redis.call'info'", Need::Always),
            ("pcall(redis.call, 'INFO')", Need::Always),
            ("local name = 'dbsize' redis.call(name)", Need::Always),
            ("redis.call(unpack(ARGV))", Need::ByArguments),
        ] {
            assert_eq!(Need::of(source.as_bytes()), need, "{source}");
        }
    }
}
