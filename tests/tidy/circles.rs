//! Folders of a package that import each other in a circle, so that none can be read before the others.
//!
//! ```text
//! a/x.rs   use crate::b::y::B;        a imports b
//! b/y.rs   use crate::c::C;           b imports c.rs
//! c.rs     use crate::A;              lib.rs has `pub use a::A`, so c.rs imports a: a circle
//! ```
//!
//! A circle counts if it passes through two folders that lie side by side. Files may import each other:
//! a type and the code that works on it often need both. Crates are held apart by their floors.
//!
//! An import is a `use` of a path that begins with `crate` or `super`, in shipped code. It leads to the file that
//! defines the name, past the files that only pass it on. What a file declares with `mod`, or passes on from there, is no import.

use crate::source::{Source, Token, past_matching};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The names from the top of the package down to a module or an item.
type Path = Vec<String>;

/// One shipped file: where its module stands, and what its `use` declarations name.
struct Module {
    file: String,
    at: Path,
    uses: Vec<Path>,
    /// Whether the `use` at the same index is an import, and not of something that the file itself declares.
    are_imports: Vec<bool>,
}

/// Complains of each circle.
pub(crate) fn circles(sources: &[Source]) -> Vec<String> {
    let mut packages: BTreeMap<&str, Vec<&Source>> = BTreeMap::new();
    for source in sources.iter().filter(|source| !source.is_test) {
        if let Some((package, _)) = source.path.split_once("/src/") {
            packages.entry(package).or_default().push(source);
        }
    }
    packages.values().flat_map(|sources| circles_of(sources)).collect()
}

fn circles_of(sources: &[&Source]) -> Vec<String> {
    let modules: Vec<_> = sources.iter().filter_map(|source| read(source)).collect();
    let by_path = modules.iter().map(|module| (module.at.clone(), module)).collect();
    let arrows: Vec<_> = modules.iter().map(|it| (&*it.file, imports(it, &by_path))).collect();
    let parents: BTreeSet<_> =
        modules.iter().filter_map(|it| it.file.rsplit_once('/')).map(|it| it.0).collect();
    parents.into_iter().flat_map(|parent| circles_in(parent, &arrows)).collect()
}

/// Complains of the folders in `parent` that import each other, directly or through files beside them.
fn circles_in(parent: &str, imports: &[(&str, BTreeSet<&str>)]) -> Vec<String> {
    let unit = |file: &str| {
        let inside = file.strip_prefix(parent)?.strip_prefix('/')?;
        Some(inside.split('/').next()?.trim_end_matches(".rs").to_owned())
    };
    let (mut arrows, mut folders) = (BTreeMap::<_, BTreeSet<_>>::new(), BTreeSet::new());
    for (file, imported) in imports {
        let Some(from) = unit(file) else { continue };
        if file.starts_with(&format!("{parent}/{from}/")) {
            folders.insert(from.clone());
        }
        arrows.entry(from).or_default().extend(imported.iter().filter_map(|file| unit(file)));
    }
    let pairs =
        folders.iter().flat_map(|a| folders.iter().filter(move |b| a < *b).map(move |b| (a, b)));
    let circle = |(a, b): (&String, &String)| {
        let (there, back) = (shortest_way(a, b, &arrows)?, shortest_way(b, a, &arrows)?);
        Some(format!("{parent}: {} → {} is a circle", there.join(" → "), back[1..].join(" → ")))
    };
    pairs.filter_map(circle).collect()
}

/// Reads the `use` declarations of a file. A package's `main.rs` stands above its `lib.rs` and is left out.
fn read(source: &Source) -> Option<Module> {
    let (_, inside) = source.path.split_once("/src/")?;
    let mut at: Path = inside.trim_end_matches(".rs").split('/').map(str::to_owned).collect();
    at.pop_if(|name| ["lib", "mod"].contains(&&**name));
    let code = source.shipped_code();
    let (mut uses, mut are_imports) = (Vec::new(), Vec::new());
    for start in (0..code.len()).filter(|start| code[*start].is("use")) {
        let is_import = code.get(start + 1).is_some_and(|t| t.is("crate") || t.is("super"));
        let depth = inline_depth(&code, start);
        let mut named = Vec::new();
        read_tree(&code, start + 1, &Vec::new(), &mut named);
        uses.extend(named.into_iter().filter_map(|path| from_the_top(&path, &at, depth)));
        are_imports.resize(uses.len(), is_import);
    }
    (inside != "main.rs").then(|| Module { file: source.path.clone(), at, uses, are_imports })
}

/// Returns how many `mod … { }` of its own file the token at `place` is in.
fn inline_depth(code: &[&Token], place: usize) -> usize {
    let opens = |at: &usize| code[*at].is("mod") && code.get(at + 2).is_some_and(|t| t.is("{"));
    (0..place).filter(opens).filter(|at| past_matching(code, at + 2) > place).count()
}

/// Adds every path that the tree at `at` names below `above` to `named`; returns the index past the tree.
fn read_tree(code: &[&Token], mut at: usize, above: &Path, named: &mut Vec<Path>) -> usize {
    let mut path = above.clone();
    while let Some(token) = code.get(at) {
        match &*token.text {
            "{" => {
                let end = past_matching(code, at);
                while at + 1 < end {
                    at = read_tree(code, at + 1, &path, named);
                }
                return end;
            }
            ":" => at += 1,
            "as" => at += 2,
            _ if token.is_word() || token.is("*") => {
                path.push(token.text.clone());
                at += 1;
            }
            _ => break,
        }
    }
    if path.len() > above.len() {
        named.push(path);
    }
    at
}

/// Returns a path of a file whose module stands `at` as one from the top of the package.
fn from_the_top(path: &Path, at: &Path, inline_depth: usize) -> Option<Path> {
    let up_count = path.iter().take_while(|name| *name == "super").count();
    let rest = path.get(up_count..)?.iter().filter(|name| *name != "self").cloned();
    if path.first()? == "crate" {
        return Some(rest.skip(1).collect());
    }
    let above = at.get(..at.len() - up_count.saturating_sub(inline_depth))?;
    Some(above.iter().cloned().chain(rest).collect())
}

/// Returns the files that `module` imports.
fn imports<'a>(module: &Module, by_path: &BTreeMap<Path, &'a Module>) -> BTreeSet<&'a str> {
    let imports = module.uses.iter().zip(&module.are_imports).filter(|(_, is_import)| **is_import);
    let files = imports.filter_map(|(path, _)| defining_file(path, by_path, &mut BTreeSet::new()));
    files.filter(|file| *file != module.file).collect()
}

/// Returns the file that defines what `path` names. `seen` has the paths that led here.
fn defining_file<'a>(
    path: &Path,
    by_path: &BTreeMap<Path, &'a Module>,
    seen: &mut BTreeSet<Path>,
) -> Option<&'a str> {
    let depth = (0..=path.len()).rev().find(|depth| by_path.contains_key(&path[..*depth]))?;
    let module = by_path.get(&path[..depth])?;
    let passes_on = |used: &&Path| path.get(depth).is_some_and(|name| used.last() == Some(name));
    let next = module.uses.iter().find(passes_on).filter(|_| seen.insert(path.clone()));
    let further = next.and_then(|used| defining_file(used, by_path, seen));
    Some(further.unwrap_or(&module.file))
}

/// Returns the shortest way through imports, both ends included.
fn shortest_way<'a>(
    from: &'a str,
    to: &str,
    arrows: &'a BTreeMap<String, BTreeSet<String>>,
) -> Option<Vec<&'a str>> {
    let (mut ways, mut seen) = (VecDeque::from([vec![from]]), BTreeSet::new());
    while let Some(way) = ways.pop_front() {
        let last = *way.last()?;
        if last == to {
            return Some(way);
        }
        let next = arrows.get(last).into_iter().flatten().filter(|next| seen.insert(*next));
        ways.extend(next.map(|next| [&way[..], &[next]].concat()));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complaints(files: &[(&str, &str)]) -> Vec<String> {
        let planted =
            |(name, text): &(&str, &str)| Source::new(&format!("crates/x/src/{name}.rs"), text);
        circles(&files.iter().map(planted).collect::<Vec<_>>())
    }

    #[test]
    fn folders_that_import_each_other_are_found_however_the_import_is_written() {
        for import in [
            "use crate::b::B;",
            "use super::b::B as C;",
            "use crate::{d::{self, D}, b};",
            "use crate::{d::D, b::*};",
            "mod inline { use super::super::b::B; }",
            "use crate::B;",
        ] {
            let found = complaints(&[
                ("lib", "mod a; mod b; mod c; pub use b::B;"),
                ("a/mod", import),
                ("a/x", "pub struct A;"),
                ("b/mod", "use crate::c::D;"),
                ("c", "use crate::a::x::A;"),
                ("d", "pub struct D;"),
            ]);
            assert_eq!(found, ["crates/x/src: a → b → c → a is a circle"], "{import}");
        }
    }

    #[test]
    fn a_circle_inside_a_folder_is_found_too() {
        let found = complaints(&[
            ("o/mod", "mod a; mod b;"),
            ("o/a/mod", "use super::b::B;"),
            ("o/b/mod", "use super::a::A;"),
        ]);
        assert_eq!(found, ["crates/x/src/o: a → b → a is a circle"]);
    }

    #[test]
    fn files_and_what_is_declared_or_imported_for_tests_make_no_circle() {
        for files in [
            [("a", "use crate::b::B;"), ("b", "use crate::a::A;")],
            [("a/mod", "mod b; pub(crate) use b::B; pub struct A;"), ("a/b", "use super::A;")],
            [
                ("a/mod", "use crate::b::B;"),
                ("b/mod", "#[cfg(test)] mod tests { use crate::a::A; }"),
            ],
            [("a/mod", "use crate::b::B;"), ("b/mod", "// use crate::a::A;")],
        ] {
            assert_eq!(complaints(&files), [""; 0]);
        }
    }
}
