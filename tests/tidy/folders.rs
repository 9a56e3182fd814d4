//! Folders that show the design: each is short, and its `mod.rs` says what it owns and may call.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::{Source, comes};

/// Most Rust files and folders in a folder, so that `ls` fits on a screen.
const ENTRY_COUNT_MAX: usize = 32;

/// The same for the packages, which the tour of the code groups by floors.
const CRATE_COUNT_MAX: usize = 33;

/// Complains of each folder with too many entries.
pub(crate) fn crowded(sources: &[Source]) -> Vec<String> {
    let mut entries = BTreeMap::<_, BTreeSet<_>>::new();
    for source in sources {
        let mut path = &*source.path;
        while let Some((folder, name)) = path.rsplit_once('/') {
            entries.entry(folder).or_default().insert(name);
            path = folder;
        }
    }
    let count_max = |folder| if folder == "crates" { CRATE_COUNT_MAX } else { ENTRY_COUNT_MAX };
    entries.retain(|folder, names| names.len() > count_max(*folder));
    entries.keys().map(|folder| format!("{folder}: over {} entries", count_max(folder))).collect()
}

/// Complains of each `mod.rs` in a `src` that does not say what its folder owns and may call, or
/// leaves out a sibling folder that the folder's shipped code imports.
pub(crate) fn undeclared(sources: &[Source]) -> Vec<String> {
    let mut complaints = Vec::new();
    for head in sources.iter().filter(|source| source.path.contains("/src/")) {
        let Some(folder) = head.path.strip_suffix("/mod.rs") else { continue };
        let Some(allowed) = may_call(&head.text) else {
            complaints.push(format!("{}: lacks **Owns** or **May call**", head.path));
            continue;
        };
        for sibling in imported_siblings(folder, sources) {
            if !allowed.contains(&format!("`{sibling}/`")) {
                complaints.push(format!("{}: does not say that it calls `{sibling}/`", head.path));
            }
        }
    }
    complaints
}

/// Returns what a file's opening comment says after "May call", which follows "Owns".
fn may_call(text: &str) -> Option<&str> {
    let comment = text.split("\n\n").next()?;
    let (_, owned) = comment.split_once("**Owns**")?;
    let (_, allowed) = owned.split_once("**May call**")?;
    Some(allowed)
}

/// Returns the folders beside `folder` that it names in a path from `crate`.
fn imported_siblings(folder: &str, sources: &[Source]) -> BTreeSet<String> {
    let (parent, own_name) = folder.rsplit_once('/').unwrap();
    let modules = parent.split('/').skip_while(|part| *part != "src").skip(1);
    let prefix: Vec<_> =
        ["crate"].into_iter().chain(modules).flat_map(|it| [it, ":", ":"]).collect();
    let mut names = BTreeSet::new();
    for source in sources.iter().filter(|source| source.path.starts_with(&format!("{folder}/"))) {
        for tokens in source.shipped_code().windows(prefix.len() + 1) {
            if comes(tokens, &prefix) {
                names.insert(tokens[prefix.len()].text.clone());
            }
        }
    }
    names.retain(|name| {
        let head = format!("{parent}/{name}/mod.rs");
        name != own_name && sources.iter().any(|source| source.path == head)
    });
    names
}

#[test]
fn a_folder_is_crowded_from_one_entry_past_the_limit() {
    let file = |number| Source::new(&format!("x/src/{number}/mod.rs"), "");
    let sources: Vec<_> = (0..=ENTRY_COUNT_MAX).map(file).collect();
    assert_eq!(crowded(&sources), ["x/src: over 32 entries"]);
    assert_eq!(crowded(&sources[1..]), [""; 0]);
}

#[test]
fn a_missing_declaration_and_an_undeclared_import_are_found() {
    let sources = [
        Source::new("x/src/p/a/mod.rs", "//! **Owns** `c/`. **May call** `b/`."),
        Source::new("x/src/p/a/one.rs", "use crate::p::b::B; use crate::p::c::C; use crate::p::D;"),
        Source::new("x/src/p/b/mod.rs", "//! **Owns** it. **May call** nothing."),
        Source::new("x/src/p/c/mod.rs", "//! A folder."),
    ];
    let expected = [
        "x/src/p/a/mod.rs: does not say that it calls `c/`",
        "x/src/p/c/mod.rs: lacks **Owns** or **May call**",
    ];
    assert_eq!(undeclared(&sources), expected);
}
