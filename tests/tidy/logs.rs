//! Lines of the servers' logs that no document explains.
//!
//! An operator who reads a line at night looks it up in the manual, in a table headed `its log says`. There a line
//! stands in backquotes, with `…` for what differs each time. Looked at are literals given to `log::info!`, `warn!` and
//! `error!`; one that says next to nothing by itself (`{error}`) passes on what others said.

use crate::source::{Source, Token};

/// The head of the tables.
const HEAD: &str = "| its log says |";

/// Letters that a line has of its own, at least, to be looked for.
const LETTER_COUNT_MIN: usize = 8;

/// Complains of each line that `source` may write into a log and `document` does not have.
pub(crate) fn unexplained(source: &Source, document: &str) -> Vec<String> {
    let (known, code) = (known(document), source.shipped_code());
    let said = code.windows(7).filter_map(literal);
    let is_open = |text: &str| {
        let own = own_text(text);
        let letters = own.chars().filter(|letter| letter.is_alphabetic()).count();
        letters >= LETTER_COUNT_MIN && !known.iter().any(|phrase| is_told_by(&own, phrase))
    };
    said.filter(|token| is_open(&token.text))
        .map(|token| format!("{}:{}: {} is in no table", source.path, token.line, token.text))
        .collect()
}

/// Returns the literal of `log::level!(literal`.
fn literal<'a>(tokens: &[&'a Token]) -> Option<&'a Token> {
    let [log, _, _, level, mark, open, text] = tokens else { return None };
    let is_told = ["info", "warn", "error"].iter().any(|name| level.is(name));
    (log.is("log") && is_told && mark.is("!") && open.is("(") && text.text.starts_with('"'))
        .then_some(*text)
}

/// Returns a literal with `…` in the place of whatever is put in.
fn own_text(literal: &str) -> String {
    let parts = literal.trim_matches('"').split('{');
    let mut parts = parts.map(|part| part.split_once('}').map_or(part, |(_, after)| after));
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + "…" + part)
}

/// Returns what stands in backquotes in the first cells of the tables.
fn known(document: &str) -> Vec<&str> {
    let mut is_inside = false;
    let rows = document.lines().filter(|line| {
        is_inside = line.starts_with(HEAD) || (is_inside && line.starts_with('|'));
        is_inside
    });
    let cells = rows.filter_map(|row| row.split('|').nth(1));
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

/// Whether the parts of `phrase` stand in `text`, in their order.
fn is_told_by(text: &str, phrase: &str) -> bool {
    let mut rest = text;
    phrase.split('…').all(|part| match rest.split_once(part.trim()) {
        Some((_, after)) => {
            rest = after;
            true
        }
        None => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_no_table_has_is_found() {
        let document = "`sleeps badly`\n\n| its log says | it means |\n|---|---|\n\
                        | `slot … sleeps`, `woke up` | `eats too much` |\n\n| `sings loudly` | |\n";
        let source = Source::new(
            "bin/a/src/lib.rs",
            "fn f() {\n log::info!(\"slot {} sleeps for {a} s\", 1);\n log::warn!(\"woke up late\");\n \
             log::error!(\"eats too much\");\n log::info!(\n\"sings loudly\");\n log::warn!(\"{error}\");\n \
             log::debug!(\"dreams of sheep\");\n}",
        );
        let found = unexplained(&source, document);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].starts_with("bin/a/src/lib.rs:4: \"eats"), "{found:?}");
        assert!(found[1].starts_with("bin/a/src/lib.rs:6: \"sings"), "{found:?}");
    }
}
