//! What comments must not be: notes to self, banners, code that is switched off, and promises or rules cited by a number (P1,
//! R13) that the manual does not define.

use crate::source::Source;

/// Words that say that something was left undone.
const LEFTOVER_WORDS: [&str; 4] = ["TODO", "FIXME", "XXX", "HACK"];

/// What banners begin with.
const BANNERS: [&str; 5] = ["---", "===", "***", "###", "~~~"];
/// What a line of code that stands in a comment tends to begin with.
const CODE_BEGINNINGS: [&str; 9] =
    ["let ", "use ", "pub ", "fn ", "mod ", "return ", "#[", "assert", "self."];

/// Returns the words of the comments of `source` that are so, each with its place.
fn words<'a>(source: &'a Source, is_one: impl Fn(&str) -> bool) -> Vec<(String, &'a str)> {
    let place = |line: usize| format!("{}:{line}", source.path);
    let of = |(line, comment): (usize, &'a str)| {
        let words = comment.split(|c: char| !c.is_alphanumeric() && c != '_');
        words.filter(|word| is_one(word)).map(|word| (place(line), word)).collect::<Vec<_>>()
    };
    source.comments().flat_map(of).collect()
}

/// Complains of each note to self in `source`.
pub(crate) fn leftovers(source: &Source) -> Vec<String> {
    let found = words(source, |word| LEFTOVER_WORDS.contains(&word)).into_iter();
    found
        .map(|(place, word)| format!("{place}: `{word}`: do it, or say why it is left out"))
        .collect()
}

/// Complains of each banner, and of code that is switched off. Documentation may draw lines and show code.
pub(crate) fn clutter(source: &Source) -> Vec<String> {
    let is_clutter = |comment: &str| {
        let body = comment.trim_start().strip_prefix("// ").unwrap_or_default();
        let begins = |beginnings: &[&str]| beginnings.iter().any(|start| body.starts_with(start));
        begins(&BANNERS) || body.ends_with([';', '{', ']']) && begins(&CODE_BEGINNINGS)
    };
    let found = source.comments().filter(|(_, comment)| is_clutter(comment));
    found.map(|(line, comment)| format!("{}:{line}: `{comment}`", source.path)).collect()
}

/// Complains of each rule that the comments of `source` cite and `document` does not define.
pub(crate) fn undefined_rules(source: &Source, document: &str) -> Vec<String> {
    let is_defined = |word: &str| {
        let marks = [format!("### {word}."), format!("**{word}."), format!("**{word}**")];
        marks.iter().any(|mark| document.contains(mark))
    };
    let cited = words(source, |word| is_rule(word) && !is_defined(word)).into_iter();
    cited.map(|(place, word)| format!("{place}: {word} is not defined")).collect()
}

/// Whether a word is a letter of the design and a number.
fn is_rule(word: &str) -> bool {
    let number = word.strip_prefix(['P', 'R']).unwrap_or_default();
    !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_to_self_are_found_in_comments_and_documents_and_nowhere_else() {
        for (text, count) in [
            ("// TODO: later", 1),
            ("//! FIXME\n/// XXX\nfn f() {}", 2),
            ("// TODOS and xxx\nconst A: &str = \"TODO\"; fn todo() {}", 0),
        ] {
            assert_eq!(leftovers(&Source::new("src/a.rs", text)).len(), count, "{text:?}");
        }
    }

    #[test]
    fn banners_and_code_that_is_switched_off_are_found_and_prose_and_documents_are_not() {
        for clutter_text in ["// --------", "// === Parsing ===", "// let a = 1;", "// #[test]"] {
            assert_eq!(clutter(&Source::new("src/a.rs", clutter_text)).len(), 1, "{clutter_text}");
        }
        let fine = "//! --- | ---
// A lock is held; see below.
// let the caller decide
";
        assert_eq!(clutter(&Source::new("src/a.rs", fine)), [""; 0]);
    }

    #[test]
    fn a_rule_that_is_cited_and_not_defined_is_found_with_its_line() {
        let text = "//! Keeps R1 and (P2).\nfn f<P9>() {} // See R3.\n";
        let document = "| **P2** | … |\n### R1. The highest lsn wins";
        let found = undefined_rules(&Source::new("src/a.rs", text), document);
        assert_eq!(found, ["src/a.rs:2: R3 is not defined"]);
    }
}
