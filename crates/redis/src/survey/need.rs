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
        if computed_calls(source).next().is_some() { Self::ByArguments } else { Self::Never }
    }

    /// Returns when a script needs a survey for the reply to `PUBLISH`. Most scripts ignore that.
    pub(crate) fn of_counts(source: &[u8]) -> Self {
        let uses_count = |offset| {
            let (before, word) = quoted_at(source, offset);
            is_publish(word)
                && may_be_command(before)
                && before.strip_suffix(b"(").is_none_or(is_result_used)
        };
        if memchr::memchr2_iter(b'\'', b'"', source).any(uses_count) {
            return Self::Always;
        }
        if computed_calls(source).any(is_result_used) { Self::ByArguments } else { Self::Never }
    }

    fn applies_to(self, script: &Call<'_>, is_name: fn(&[u8]) -> bool) -> bool {
        match self {
            Self::Never => false,
            Self::Always => true,
            Self::ByArguments => script.args_from(3).iter().any(|arg| is_name(arg)),
        }
    }
}

fn is_name(word: &[u8]) -> bool {
    NAMES.iter().any(|name| word.eq_ignore_ascii_case(name))
}

fn is_publish(word: &[u8]) -> bool {
    word.eq_ignore_ascii_case(b"publish") || word.eq_ignore_ascii_case(b"spublish")
}

/// Returns the source up to the arguments, for each call that computes the name of its command.
fn computed_calls(source: &[u8]) -> impl Iterator<Item = &[u8]> {
    memchr::memmem::find_iter(source, b"call").filter_map(|offset| {
        let (before, rest) = source.split_at(offset + b"call".len());
        let [b'(' | b',', args @ ..] = rest.trim_ascii_start() else { return None };
        if matches!(args.trim_ascii_start(), [b'\'' | b'"', ..]) { None } else { Some(before) }
    })
}

/// Returns whether `source` ends with the name of a function that is called in an expression.
fn is_result_used(source: &[u8]) -> bool {
    const KEYWORDS: [&[u8]; 8] =
        [b"and", b"elseif", b"if", b"not", b"or", b"return", b"until", b"while"];
    let (before, function) = split_last_name(source);
    let (rest, word) = split_last_name(before);
    if [function, word].iter().any(|name| memchr::memmem::find(name, b"..").is_some()) {
        return true;
    }
    if word.is_empty() {
        return rest.last().is_some_and(|byte| b"=(,{[+-*/%^<>".contains(byte));
    }
    KEYWORDS.contains(&word)
}

/// Splits a name such as `redis.call` off the end of a source.
fn split_last_name(source: &[u8]) -> (&[u8], &[u8]) {
    let source = source.trim_ascii_end();
    let is_other = |byte: &u8| !byte.is_ascii_alphanumeric() && !b"_.".contains(byte);
    source.split_at(source.iter().rposition(is_other).map_or(0, |offset| offset + 1))
}

/// Returns the source before the quote at `offset`, and the text that this quote opens.
fn quoted_at(source: &[u8], offset: usize) -> (&[u8], &[u8]) {
    let (before, [quote, rest @ ..]) = source.split_at(offset) else { return (source, b"") };
    (before.trim_ascii_end(), rest.split(|byte| byte == quote).next().unwrap_or_default())
}

/// Returns whether the quote at `offset` opens the name of such a command.
fn has_name_at(source: &[u8], offset: usize) -> bool {
    let (before, word) = quoted_at(source, offset);
    // `info` is also a common name of fields and log levels, and a survey slows a script down.
    is_name(word) && (!word.eq_ignore_ascii_case(INFO) || may_be_command(before))
}

/// Returns whether the text that follows `before` may be the name of a command.
fn may_be_command(before: &[u8]) -> bool {
    match before {
        [.., b'['] | [.., b'=' | b'~', b'='] => false,
        [earlier @ .., b','] => earlier.ends_with(b"call"),
        _ => true,
    }
}

impl Call<'_> {
    /// Returns whether a request with this call needs a survey.
    pub(crate) fn needs_survey(&self) -> bool {
        let Some(script) = &self.script else {
            return self.command.surveyed.is_some() && self.command.publishes.is_none();
        };
        script.survey_need.applies_to(self, is_name)
            || self.cx.has_peer_questions && script.count_need.applies_to(self, is_publish)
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
    fn only_scripts_that_use_the_reply_to_publish_get_a_survey_for_it() {
        for (source, need) in [
            ("redis.call('publish', 'c', 1) rcall ('publish', 'c', 2)", Need::Never),
            ("if a then redis.call(ARGV[1], 'c', 1); redis.call('PUBLISH') end", Need::Never),
            ("return redis.call('hget', 'k', 'publish') == 'publish'", Need::Never),
            ("return redis.call('publish', 'c', 1)", Need::Always),
            ("n=n+rcall(\"SPUBLISH\", 'c', 1)", Need::Always),
            ("x = 'n'..redis.call('publish', 'c', 1)", Need::Always),
            ("local ok, n = pcall(redis.call, 'publish', 'c', 1)", Need::Always),
            ("if redis.call(ARGV[1], 'c', 1) == 0 then end", Need::ByArguments),
        ] {
            assert_eq!(Need::of_counts(source.as_bytes()), need, "{source}");
        }
    }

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
