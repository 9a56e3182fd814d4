//! Which folders of a package import each other. Code in a circle can only be understood together.
//!
//! A file directly in `src` counts as a folder of its own. Code is counted in the lines that have a
//! shipped token, so comments and tests neither help nor harm.

use std::collections::{BTreeMap, BTreeSet};

use crate::request_path::{module_of, read_paths};
use crate::source::{Source, comes};

/// A circle has at most this part of its package's code.
const CIRCLE_PART: usize = 3;

#[derive(Default)]
struct Folder<'s> {
    line_count: usize,
    /// The first names of its paths from `crate` and `super`.
    imports: BTreeSet<&'s str>,
}

/// The folders in one package's `src`, by name.
pub(crate) struct Folders<'s>(BTreeMap<&'s str, Folder<'s>>);

impl<'s> Folders<'s> {
    pub(crate) fn of(src: &str, sources: &'s [Source]) -> Self {
        let mut folders = BTreeMap::<_, Folder<'_>>::new();
        for source in sources.iter().filter(|source| source.path.starts_with(src)) {
            let module = module_of(&source.path);
            let Some(&name) = module.first() else { continue };
            let code = source.shipped_code();
            let mut paths = Vec::new();
            let mut at = 0;
            while at < code.len() {
                let is_path =
                    ["crate", "super"].iter().any(|it| comes(&code[at..], &[it, ":", ":"]));
                at = if is_path {
                    read_paths(&code, at, module.clone(), &mut paths)
                } else {
                    at + 1
                };
            }
            let folder = folders.entry(name).or_default();
            folder.line_count += code.chunk_by(|one, next| one.line == next.line).count();
            folder.imports.extend(paths.iter().filter_map(|path| path.first()));
            folder.imports.remove(name);
        }
        assert!(!folders.is_empty(), "{src} has no sources");
        Self(folders)
    }

    /// Returns the folders that one imports, directly or through others.
    fn reached_from(&self, name: &'s str) -> BTreeSet<&'s str> {
        let mut reached = BTreeSet::new();
        let mut open = vec![name];
        while let Some(name) = open.pop() {
            let imports = self.0.get(name).into_iter().flat_map(|folder| &folder.imports);
            open.extend(imports.filter(|import| reached.insert(**import)));
        }
        reached
    }

    /// Complains of each circle with too much code, and of each import through `lib.rs`, which
    /// could hide one.
    pub(crate) fn large_circles(&self) -> Vec<String> {
        let all_count: usize = self.0.values().map(|folder| folder.line_count).sum();
        let mut complaints = BTreeSet::new();
        for (name, folder) in &self.0 {
            for item in folder.imports.iter().filter(|import| !self.0.contains_key(*import)) {
                complaints.insert(format!("`{name}` must import `{item}` from its own module"));
            }
            let mut circle = self.reached_from(name);
            circle.retain(|other| self.reached_from(other).contains(name));
            let count: usize = circle.iter().map(|member| self.0[member].line_count).sum();
            if count * CIRCLE_PART > all_count {
                complaints
                    .insert(format!("{count} of {all_count} lines are in the circle {circle:?}"));
            }
        }
        complaints.into_iter().collect()
    }

    /// Complains of each of `others` that the folder `name` imports.
    pub(crate) fn forbidden(&self, name: &str, others: &[&str]) -> Vec<String> {
        assert!(others.iter().all(|other| self.0.contains_key(other)), "one of {others:?} is gone");
        let found = others.iter().filter(|other| self.0[name].imports.contains(*other));
        found.map(|other| format!("`{name}` may not import `{other}`")).collect()
    }
}

#[test]
fn a_circle_is_too_large_from_one_line_past_a_third() {
    let complaints = |other_line_count| {
        let sources = [
            Source::new("x/src/a/one.rs", "use crate::{b::B, d::D};\n// A comment."),
            Source::new("x/src/b.rs", "use super::c::C;"),
            Source::new("x/src/c/mod.rs", "fn f() { crate::a::one::g() }"),
            Source::new("x/src/d/mod.rs", &"fn f() {}\n".repeat(other_line_count)),
            Source::new("x/src/d/tests.rs", "use crate::a::A;"),
        ];
        Folders::of("x/src/", &sources).large_circles()
    };
    assert_eq!(complaints(6), [""; 0]);
    assert_eq!(complaints(5), [r#"3 of 8 lines are in the circle {"a", "b", "c"}"#]);
}

#[test]
fn a_forbidden_import_and_one_through_the_root_are_found() {
    let sources = [
        Source::new("x/src/a/one.rs", "use super::super::b::B; use crate::Item;"),
        Source::new("x/src/b.rs", ""),
        Source::new("x/src/c.rs", ""),
    ];
    let folders = Folders::of("x/src/", &sources);
    assert_eq!(folders.forbidden("a", &["b", "c"]), ["`a` may not import `b`"]);
    assert_eq!(folders.large_circles(), ["`a` must import `Item` from its own module"]);
}
