//! The workspace's source files as rows of tokens, and which of them belong to tests.
//!
//! The compiler's own lexer tells code from text, so no check stumbles over a word in a string or a brace in `'{'`. Code is *shipped* unless
//! its file is a test by its path, or it is in an item under `#[test]` or `#[cfg(test)]`. Files are found by walking the
//! folders that hold packages, so a file needs no entry anywhere to be looked at.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ra_ap_rustc_lexer::{FrontmatterAllowed, TokenKind, tokenize};

/// Folders in which nothing is shipped; `peers` holds what measures other people's programs beside ours.
const TEST_FOLDERS: [&str; 5] = ["tests", "benches", "examples", "peers", "sim"];
/// How the names of files end that are compiled for tests only.
const TEST_FILES: [&str; 3] = ["tests.rs", "testing.rs", "probe.rs"];

/// A word, a literal, a character of punctuation, or a bracket.
#[derive(Debug)]
pub(crate) struct Token {
    pub(crate) text: String,
    /// The line it begins on, from 1.
    pub(crate) line: usize,
    is_test: bool,
}

impl Token {
    pub(crate) fn is(&self, text: &str) -> bool {
        self.text == text
    }

    pub(crate) fn is_word(&self) -> bool {
        self.text.starts_with(|first: char| first.is_alphabetic() || first == '_')
    }
}

/// One file with its place in the workspace.
#[derive(Debug)]
pub(crate) struct Source {
    /// Its path from the top of the workspace, with `/`.
    pub(crate) path: String,
    pub(crate) text: String,
    /// Whether nothing in it is shipped.
    pub(crate) is_test: bool,
    tokens: Vec<Token>,
}

impl Source {
    pub(crate) fn new(path: &str, text: &str) -> Self {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        let is_test = folder.split('/').any(|part| TEST_FOLDERS.contains(&part))
            && !folder.ends_with("src/peers")
            || TEST_FILES.iter().any(|end| name.ends_with(end));
        let mut tokens = lex(text);
        for item in test_items(&tokens.iter().collect::<Vec<_>>()) {
            tokens[item].iter_mut().for_each(|token| token.is_test = true);
        }
        Self { path: path.to_owned(), text: text.to_owned(), is_test, tokens }
    }

    pub(crate) fn shipped_code(&self) -> Vec<&Token> {
        self.tokens.iter().filter(|token| !self.is_test && !token.is_test).collect()
    }

    pub(crate) fn test_code(&self) -> Vec<&Token> {
        self.tokens.iter().filter(|token| self.is_test || token.is_test).collect()
    }

    /// Returns the comments, documentation included, each with its line.
    pub(crate) fn comments(&self) -> impl Iterator<Item = (usize, &str)> {
        (1..).zip(self.text.lines()).filter_map(|(number, line)| {
            let is_whole = line.trim_start().starts_with("//");
            let at = line.find(if is_whole { "//" } else { " // " })?;
            Some((number, &line[at..]))
        })
    }
}

/// Returns the tokens of `text`, comments left out.
fn lex(text: &str) -> Vec<Token> {
    let (mut at, mut line, mut tokens) = (0, 1, Vec::new());
    for token in tokenize(text, FrontmatterAllowed::No) {
        let text = &text[at..][..token.len as usize];
        let is_blank = matches!(
            token.kind,
            TokenKind::Whitespace | TokenKind::LineComment { .. } | TokenKind::BlockComment { .. }
        );
        if !is_blank {
            tokens.push(Token { text: text.to_owned(), line, is_test: false });
        }
        at += text.len();
        line += text.matches('\n').count();
    }
    tokens
}

/// Returns where the items under `#[test]`, or under a `#[cfg(…)]` that only tests fulfil, stand in `code`.
fn test_items(code: &[&Token]) -> Vec<Range<usize>> {
    let (mut items, mut at) = (Vec::new(), 0);
    while at < code.len() {
        let end =
            if comes(&code[at..], &["#", "["]) { past_matching(code, at + 1) } else { at + 1 };
        let attribute = &code[at..end];
        let has = |text: &str| attribute.iter().any(|token| token.is(text));
        let is_test = match attribute.get(2).map(|name| &*name.text) {
            Some("test") => true,
            Some("cfg") => has("test") && !has("not"),
            _ => false,
        };
        let end = if is_test { item_end(code, end) } else { end };
        if is_test {
            items.push(at..end);
        }
        at = end;
    }
    items
}

/// Returns the index past the item at `at`; of a field or a variant, that is past its comma.
fn item_end(code: &[&Token], mut at: usize) -> usize {
    let mut comma = None;
    loop {
        match code.get(at).map_or("}", |token| &*token.text) {
            "{" => return past_matching(code, at),
            ";" => return at + 1,
            "}" => return comma.unwrap_or(at),
            "(" | "[" => at = past_matching(code, at),
            text => {
                at += 1;
                comma = comma.or((text == ",").then_some(at));
            }
        }
    }
}

/// Returns whether these tokens come next in `code`.
pub(crate) fn comes(code: &[&Token], texts: &[&str]) -> bool {
    code.len() >= texts.len() && code.iter().zip(texts).all(|(token, text)| token.is(text))
}

/// Returns the index just past the bracket that closes the one at `open`, or the end.
pub(crate) fn past_matching(tokens: &[&Token], open: usize) -> usize {
    let mut depth = 0;
    for (index, token) in tokens.iter().enumerate().skip(open) {
        match &*token.text {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return index + 1;
        }
    }
    tokens.len()
}

/// Reads every Rust file of the workspace at `top`.
pub(crate) fn read_workspace(top: &Path) -> Vec<Source> {
    texts(top, &["crates", "bin", "tests"], "rs")
        .iter()
        .map(|(path, text)| Source::new(path, text))
        .collect()
}

/// Returns each file below `folders` that ends in `.extension`, build products left out, as (path from `top`, text).
pub(crate) fn texts(top: &Path, folders: &[&str], extension: &str) -> Vec<(String, String)> {
    let mut paths = paths(top, folders);
    paths.retain(|path| path.extension().is_some_and(|end| end == extension));
    paths.iter().map(|path| (inside(top, path), fs::read_to_string(path).unwrap())).collect()
}

/// Returns the path and the text of each file in `folders` that is text.
pub(crate) fn all_texts(top: &Path, folders: &[&str]) -> Vec<(String, String)> {
    let text = |path: &PathBuf| Some((inside(top, path), fs::read_to_string(path).ok()?));
    paths(top, folders).iter().filter_map(text).collect()
}

fn inside(top: &Path, path: &Path) -> String {
    path.strip_prefix(top).unwrap().display().to_string()
}

fn paths(top: &Path, folders: &[&str]) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    folders.iter().for_each(|folder| find(&top.join(folder), &mut paths));
    paths.sort();
    paths
}

fn find(folder: &Path, found: &mut Vec<PathBuf>) {
    for path in fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path.is_dir() && name != "target" && !name.starts_with('.') {
            find(&path, found);
        } else if path.is_file() {
            found.push(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_under_a_test_attribute_is_not_shipped() {
        let text = "fn a() {} #[cfg(test)] mod t { fn b() {} } #[test] #[ignore] fn c() { x(); } \
                    #[cfg(all(test, unix))] use d::e; struct G { #[cfg(test)] h: I, j: K } \
                    #[cfg(test)] const M: N = [0; 2]; #[cfg(not(test))] fn y() {} \
                    #[cfg_attr(test, derive(B))] fn z() {}";
        let source = Source::new("crates/x/src/lib.rs", text);
        let code: String = source.shipped_code().iter().map(|token| &*token.text).collect();
        let shipped =
            "fna(){}structG{j:K}#[cfg(not(test))]fny(){}#[cfg_attr(test,derive(B))]fnz(){}";
        assert_eq!(code, shipped);
    }

    #[test]
    fn files_for_tests_are_told_by_their_paths() {
        for path in ["tests/main.rs", "bin/x/tests/cli.rs", "crates/x/src/outer_tests.rs"] {
            assert!(Source::new(path, "").is_test, "{path}");
        }
        assert!(!Source::new("crates/x/src/tests_of_faith.rs", "").is_test);
    }
}
