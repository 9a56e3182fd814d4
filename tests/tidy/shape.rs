//! How files open, and how long functions are.
//!
//! The shipped functions have a median of at most [`FUNCTION_LINE_COUNT_MEDIAN`] lines, and a 95th
//! percentile of [`FUNCTION_LINE_COUNT_P95`]. Clippy finds single functions that are too long. Files
//! have no limit: one is split when it has two jobs.

use crate::source::{Source, Token, past_matching};

const FUNCTION_LINE_COUNT_MEDIAN: usize = 10;
const FUNCTION_LINE_COUNT_P95: usize = 40;

/// A function with a body.
#[derive(Debug)]
pub(crate) struct Function {
    pub(crate) name: String,
    /// The line of its `fn`.
    pub(crate) line: usize,
    /// Lines from `fn` to its closing brace.
    pub(crate) line_count: usize,
}

/// Returns the functions with a body in `code`.
pub(crate) fn functions(code: &[&Token]) -> Vec<Function> {
    let begins = |at: &usize| code[*at].is("fn") && code.get(at + 1).is_some_and(|t| t.is_word());
    (0..code.len()).filter(begins).filter_map(|at| function(code, at)).collect()
}

fn function(code: &[&Token], at: usize) -> Option<Function> {
    let mut open = at;
    while !code.get(open)?.is("{") {
        open = match &*code[open].text {
            ";" => return None,
            "(" | "[" => past_matching(code, open),
            _ => open + 1,
        };
    }
    let close = code[past_matching(code, open) - 1];
    let (name, line) = (code[at + 1].text.clone(), code[at].line);
    Some(Function { name, line, line_count: close.line - line + 1 })
}

/// Complains of a file that does not open by saying what it is.
pub(crate) fn headless(source: &Source) -> Vec<String> {
    if source.text.strip_prefix("//! ").is_some_and(|said| !said.starts_with('\n')) {
        return Vec::new();
    }
    vec![format!("{}: does not open with `//!` and what the file is", source.path)]
}

/// Complains if many shipped functions are long.
pub(crate) fn large_pieces(sources: &[Source]) -> Vec<String> {
    let functions = sources.iter().flat_map(|source| functions(&source.shipped_code()));
    let functions: Vec<_> = functions.map(|function| function.line_count).collect();
    let measures = [
        ("function length, median", percentile(functions.clone(), 50), FUNCTION_LINE_COUNT_MEDIAN),
        ("function length, p95", percentile(functions, 95), FUNCTION_LINE_COUNT_P95),
    ];
    let over = measures.into_iter().filter(|(_, found, most)| found > most);
    over.map(|(what, found, most)| format!("{what}: {found} lines, at most {most}")).collect()
}

/// Returns the smallest of `counts` that `percent` of them do not exceed; 0 of none.
fn percentile(mut counts: Vec<usize>, percent: usize) -> usize {
    counts.sort_unstable();
    let rank = (counts.len() * percent).div_ceil(100).max(1);
    counts.get(rank - 1).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shipped(text: &str) -> Source {
        Source::new("crates/x/src/lib.rs", text)
    }

    #[test]
    fn a_function_runs_from_its_fn_to_its_closing_brace() {
        let text = "trait A { fn none(&self) -> [u8; 2]; }\n\
                    /// Text.\n#[inline]\npub fn b<T>(t: impl Fn(u8) -> T)\nwhere\n T: X,\n{\n \
                    // }\n fn c() {}\n let d: fn(u8) = '}';\n}\n";
        let found = functions(&shipped(text).shipped_code());
        let found: Vec<_> = found.iter().map(|f| (&*f.name, f.line, f.line_count)).collect();
        assert_eq!(found, [("b", 4, 8), ("c", 9, 1)]);
    }

    #[test]
    fn a_file_must_open_by_saying_what_it_is() {
        for (text, count) in [
            ("//! A thing.\n".to_owned(), 0),
            (String::new(), 1),
            ("// a\n".to_owned(), 1),
            ("//!\n".to_owned(), 1),
        ] {
            assert_eq!(headless(&shipped(&text)).len(), count, "{text:?}");
        }
    }

    #[test]
    fn long_functions_everywhere_are_seen_in_the_whole() {
        let functions = |count: usize, line_count: usize| {
            format!("fn long() {{{}}}\n", "\n".repeat(line_count - 1)).repeat(count)
        };
        let short = functions(9, 10);
        assert!(large_pieces(&[shipped(&short)]).is_empty());
        assert_eq!(large_pieces(&[shipped(&functions(9, 11))]).len(), 1);
        let found = large_pieces(&[shipped(&(short + &functions(1, 41)))]);
        assert_eq!(found, ["function length, p95: 41 lines, at most 40"]);
    }
}
