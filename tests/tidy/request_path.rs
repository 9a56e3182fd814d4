//! Keeps the path of a request easy to follow: small traits, one name for each type, and no circles
//! of imports.

use std::collections::{BTreeMap, BTreeSet};

use crate::shape::functions;
use crate::source::{Source, Token, comes, past_matching};

/// The files that a request passes, by the beginnings of their paths.
const PATH: [&str; 23] = [
    "crates/records/src/",
    "crates/execution/src/",
    "crates/node/src/request/",
    "crates/cluster/src/event.rs",
    "crates/cluster/src/update.rs",
    "crates/cluster/src/execution_paths/",
    "crates/cluster/src/router/",
    "crates/cluster/src/txn/",
    "crates/cluster/src/server/requests/",
    "crates/redis/src/call.rs",
    "crates/redis/src/command.rs",
    "crates/redis/src/connection/session.rs",
    "crates/redis/src/run_state/",
    "crates/redis/src/host/",
    "crates/redis/src/queries/",
    "crates/redis/src/blocking/",
    "crates/redis/src/waiters/",
    "crates/redis/src/requests/",
    "crates/redis/src/entry/receive.rs",
    "crates/redis/src/base/change.rs",
    "crates/redis/src/base/failure.rs",
    "crates/redis/src/base/refusals.rs",
    "crates/redis/src/base/run_time.rs",
];

/// Most methods of a trait. Only the one trait for records has more.
const METHOD_COUNT_MAX: usize = 12;

/// A longer function comments its steps.
const UNCOMMENTED_LINE_COUNT_MAX: usize = 30;

/// Former names of what is now a `Way`, or `may_run_long`.
const OLD_NAMES: [&str; 2] = ["is_spanning", "is_script"];

/// Returns whether shipped requests pass a file.
pub(crate) fn is_on_path(source: &Source) -> bool {
    PATH.iter().any(|start| source.path.starts_with(start)) && !source.path.ends_with("tests.rs")
}

/// Returns the name and the position of each item that begins with one of these keywords, at the top
/// of its file.
fn items<'t>(code: &[&'t Token], keywords: &[&str]) -> Vec<(&'t str, usize)> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some([token, next, ..]) = code.get(at..) {
        if keywords.iter().any(|keyword| token.is(keyword)) && next.is_word() {
            found.push((&*next.text, at));
        }
        at = if token.is("{") || token.is("(") { past_matching(code, at) } else { at + 1 };
    }
    found
}

/// Complains of each trait with too many methods.
pub(crate) fn large_traits(source: &Source) -> Vec<String> {
    let code = source.shipped_code();
    let mut complaints = Vec::new();
    for (name, at) in items(&code, &["trait"]) {
        let open = (at..code.len()).find(|at| code[*at].is("{")).unwrap();
        let body = &code[open + 1..past_matching(&code, open)];
        let count = items(body, &["fn"]).len();
        if count > METHOD_COUNT_MAX && !source.path.starts_with("crates/records/") {
            complaints.push(format!("{}: `{name}` has {count} methods", source.path));
        }
    }
    complaints
}

/// Complains of each name that two types have.
pub(crate) fn shared_names(sources: &[&Source]) -> Vec<String> {
    let mut files = BTreeMap::<String, Vec<&str>>::new();
    for source in sources {
        for (name, _) in items(&source.shipped_code(), &["struct", "enum", "trait", "type"]) {
            files.entry(name.to_owned()).or_default().push(&source.path);
        }
    }
    files.retain(|_, paths| paths.len() > 1);
    files.iter().map(|(name, paths)| format!("`{name}` is in {}", paths.join(" and "))).collect()
}

/// Complains of old names in code.
pub(crate) fn old_names(source: &Source) -> Vec<String> {
    let code = source.shipped_code();
    let old = code.iter().filter(|token| OLD_NAMES.contains(&&*token.text));
    old.map(|token| format!("{}:{}: goes by `{}`", source.path, token.line, token.text)).collect()
}

/// Complains of each long function that has no comment inside.
pub(crate) fn uncommented_functions(source: &Source) -> Vec<String> {
    let comment_lines: Vec<_> = source.comments().map(|(line, _)| line).collect();
    let mut long = functions(&source.shipped_code());
    long.retain(|function| {
        let lines = function.line..function.line + function.line_count;
        function.line_count > UNCOMMENTED_LINE_COUNT_MAX
            && !comment_lines.iter().any(|line| lines.contains(line))
    });
    let complaint = |it: &crate::shape::Function| {
        format!("{}:{}: `{}` does not comment its steps", source.path, it.line, it.name)
    };
    long.iter().map(complaint).collect()
}

/// Returns the modules on the way from a crate's `src` to a file.
pub(crate) fn module_of(path: &str) -> Vec<&str> {
    let (_, inner) = path.split_once("/src/").unwrap();
    let parts = inner.trim_end_matches(".rs").split('/');
    parts.filter(|part| !["mod", "lib", "main"].contains(part)).collect()
}

/// Appends the paths that begin at `at` behind `prefix`, with all branches of their braces. Returns
/// where they end.
pub(crate) fn read_paths<'t>(
    code: &[&'t Token],
    mut at: usize,
    mut prefix: Vec<&'t str>,
    paths: &mut Vec<Vec<&'t str>>,
) -> usize {
    while code[at].is_word() {
        match &*code[at].text {
            "crate" => prefix.clear(),
            "super" => drop(prefix.pop()),
            "self" => {}
            name => prefix.push(name),
        }
        if !comes(&code[at + 1..], &[":", ":"]) {
            paths.push(prefix);
            return at + 1;
        }
        at += 3;
    }
    if !code[at].is("{") {
        paths.push(prefix);
        return at + 1;
    }
    let end = past_matching(code, at);
    at += 1;
    while at < end - 1 {
        let is_start = code[at].is_word() && (code[at - 1].is("{") || code[at - 1].is(","));
        at = if is_start { read_paths(code, at, prefix.clone(), paths) } else { at + 1 };
    }
    end
}

/// Returns the files of one crate that a file names by `crate::` or `super::`.
fn imports<'s>(source: &'s Source, files: &[&'s Source]) -> BTreeSet<&'s str> {
    let code = source.shipped_code();
    let mut paths = Vec::new();
    let mut at = 0;
    while at < code.len() {
        let is_path = ["crate", "super"].iter().any(|it| comes(&code[at..], &[it, ":", ":"]));
        at = if is_path {
            read_paths(&code, at, module_of(&source.path), &mut paths)
        } else {
            at + 1
        };
    }
    let file_of = |path: &Vec<&str>| {
        let outer = files.iter().filter(|file| path.starts_with(&module_of(&file.path)));
        outer.max_by_key(|file| module_of(&file.path).len()).map(|file| &*file.path)
    };
    let mut found: BTreeSet<_> = paths.iter().filter_map(file_of).collect();
    // A folder's `mod.rs` stands for the files that it declares.
    if source.path.ends_with("/mod.rs") && code.iter().any(|token| token.is("use")) {
        let folder = source.path.trim_end_matches("mod.rs");
        found.extend(files.iter().map(|file| &*file.path).filter(|path| path.starts_with(folder)));
    }
    found.remove(&*source.path);
    found
}

/// Complains of the files below `folder` that import each other in a circle, or lie between circles.
pub(crate) fn circles(folder: &str, sources: &[Source]) -> Vec<String> {
    let files: Vec<_> = sources.iter().filter(|it| it.path.starts_with(folder)).collect();
    let mut left: BTreeMap<_, _> =
        files.iter().map(|it| (&*it.path, imports(it, &files))).collect();
    loop {
        let is_in_circle = |path: &str| {
            left[path].iter().any(|it| left.contains_key(it))
                && left.values().any(|imported| imported.contains(path))
        };
        let Some(free) = left.keys().copied().find(|path| !is_in_circle(path)) else { break };
        left.remove(free);
    }
    left.keys().map(|path| format!("{path}: is in a circle of imports")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shipped(text: &str) -> Source {
        Source::new("crates/x/src/lib.rs", text)
    }

    #[test]
    fn a_trait_is_large_from_one_method_past_the_limit() {
        for (count, complaint_count) in [(METHOD_COUNT_MAX, 0), (METHOD_COUNT_MAX + 1, 1)] {
            let text = format!("trait A {{ {} }}", "fn a(&self) { fn b() {} }".repeat(count));
            assert_eq!(large_traits(&shipped(&text)).len(), complaint_count);
        }
    }

    #[test]
    fn two_types_with_one_name_are_found() {
        let first = shipped("struct A; enum B {} impl C for A { type D = u8; }");
        assert_eq!(shared_names(&[&first, &shipped("type D = u8;")]).len(), 0);
        assert_eq!(shared_names(&[&first, &shipped("pub trait B {}")]).len(), 1);
    }

    #[test]
    fn an_old_name_is_found_in_code_but_not_in_a_comment() {
        for (text, count) in [("fn a() { b.is_spanning; }", 1), ("// is_spanning", 0)] {
            assert_eq!(old_names(&shipped(text)).len(), count, "{text}");
        }
    }

    #[test]
    fn a_long_function_needs_a_comment_inside() {
        let lines = "\n".repeat(UNCOMMENTED_LINE_COUNT_MAX);
        assert_eq!(
            uncommented_functions(&shipped(&format!("/// A.\nfn a() {{{lines}}}"))).len(),
            1
        );
        assert_eq!(uncommented_functions(&shipped(&format!("fn a() {{ // A.{lines}}}"))).len(), 0);
    }

    #[test]
    fn a_circle_of_imports_is_found_through_braces_and_folders() {
        let with = |last: &str| {
            let sources = [
                Source::new("x/src/a.rs", "use crate::{f::{b::B, d}, e};"),
                Source::new("x/src/f/b.rs", "fn b() { super::c::c(); }"),
                Source::new("x/src/f/c.rs", last),
            ];
            circles("x/src/", &sources).len()
        };
        assert_eq!(with("use std::a;"), 0);
        assert_eq!(with("use crate::a::A;"), 3);
    }
}
