//! Checks `tests/tiers.txt`: every test and script has a tier, and every line names just one.
//!
//! A test that is not ignored is quick unless the table says otherwise. Ignored tests, test
//! programs without a harness and scripts have no default, so each needs a line. Tests are found in
//! the sources, so the table cannot name one whose name a macro makes.

use std::collections::BTreeSet;
use std::process::Command;

use crate::source::{Source, all_texts, comes, past_matching};
use crate::{SOURCES, assert_none, manifests, read, top};

const TABLE: &str = "tests/tiers.txt";

/// The words with which a line may begin. The table's own comment explains them.
const TIERS: [&str; 5] = ["ci", "slow", "all", "part", "tool"];

/// A test, a test program or a script.
#[derive(Debug, PartialEq)]
struct Item {
    /// The name that the table uses.
    name: String,
    is_quick_by_default: bool,
}

/// Returns the modules that lead from the root of a crate to the file `path`.
fn modules(path: &str, sources: &[Source]) -> Vec<String> {
    let is_root = |folder: &str| {
        let roots = [format!("{folder}/main.rs"), format!("{folder}/lib.rs")];
        sources.iter().any(|source| roots.contains(&source.path))
    };
    let mut folders = path.rmatch_indices('/').map(|(index, _)| &path[..index]);
    // Without such a folder, the file is a test program by itself.
    let Some(root) = folders.find(|folder| is_root(folder)) else { return Vec::new() };
    let mut inside = path[root.len() + 1..].to_owned();
    // By `#[path]`, such a file can be the module `tests` of the file beside it.
    if let Some(stem) = path.strip_suffix("_tests.rs") {
        let is_parent = |it: &Source| it.path == format!("{stem}.rs") && it.text.contains("#[path");
        if sources.iter().any(is_parent) {
            inside = inside.replace("_tests.rs", "/tests.rs");
        }
    }
    let parts = inside.split('/').filter(|part| !["main.rs", "lib.rs", "mod.rs"].contains(part));
    parts.map(|part| part.trim_end_matches(".rs").to_owned()).collect()
}

/// Returns the tests of one file, with the names that `cargo test -- --list` prints.
fn tests(source: &Source, sources: &[Source]) -> Vec<Item> {
    let code = source.test_code();
    let file_modules = modules(&source.path, sources);
    // The name of each module inside the file, and the index past its end.
    let mut inline_modules = Vec::new();
    let mut attributes = Vec::new();
    let mut tests = Vec::new();
    for (index, three) in code.windows(3).enumerate() {
        if comes(three, &["#", "["]) {
            attributes.push(&*three[2].text);
        } else if three[0].is("mod") && three[2].is("{") {
            inline_modules.push((three[1].text.clone(), past_matching(&code, index + 2)));
        } else if three[0].is("fn") {
            if attributes.contains(&"test") {
                inline_modules.retain(|(_, end)| index < *end);
                let mut path = file_modules.clone();
                path.extend(inline_modules.iter().map(|(name, _)| name.clone()));
                path.push(three[1].text.clone());
                let is_quick_by_default = !attributes.contains(&"ignore");
                tests.push(Item { name: path.join("::"), is_quick_by_default });
            }
            attributes.clear();
        }
    }
    tests
}

/// Returns the folders of the test programs without a harness in the manifest at `path`.
fn programs(path: &str, manifest: &str) -> Vec<String> {
    let package = path.trim_end_matches("Cargo.toml");
    let targets = manifest.split("\n[").filter(|target| target.contains("\nharness = false"));
    let folder = |target: &str| {
        let name = target.lines().find_map(|line| line.strip_prefix("name = ")).unwrap();
        format!("{package}{}", name.trim_matches('"'))
    };
    targets.map(folder).collect()
}

fn scripts() -> Vec<String> {
    let is_script = |(path, text): &(String, String)| {
        let has_interpreter = text.starts_with("#!/") && !path.starts_with("tests/fuzz/corpus/");
        has_interpreter || path.ends_with(".sh") || path.ends_with(".bash")
    };
    let files = all_texts(top(), &["scripts", "tests"]);
    files.into_iter().filter(is_script).map(|(path, _)| path).collect()
}

/// Complains of each wrong line of `table`, and of each of `items` that has no tier.
fn complaints(table: &str, items: &[Item]) -> Vec<String> {
    let mut complaints = Vec::new();
    let mut names = BTreeSet::new();
    let mut lines = BTreeSet::new();
    for line in table.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let words: Vec<_> = line.split_whitespace().collect();
        let (name, arguments) = match words.as_slice() {
            [tier, name, arguments @ ..] if TIERS.contains(tier) => (*name, arguments.to_vec()),
            _ => {
                complaints.push(format!("`{line}` is not a tier and a name"));
                continue;
            }
        };
        match items.iter().filter(|item| item.name == name).count() {
            0 => complaints.push(format!("{name} does not exist")),
            1 => {}
            count => complaints.push(format!("{name} is the name of {count} tests")),
        }
        if !name.contains('/') && !arguments.is_empty() {
            complaints.push(format!("{name} is a test, and takes no arguments"));
        }
        if !lines.insert((name, arguments)) {
            complaints.push(format!("{name} has two lines"));
        }
        names.insert(name);
    }
    let lost =
        items.iter().filter(|item| !item.is_quick_by_default && !names.contains(&*item.name));
    complaints.extend(lost.map(|item| format!("{} is in no tier", item.name)));
    complaints
}

#[test]
fn every_test_and_script_is_in_a_tier() {
    let mut items: Vec<_> = SOURCES.iter().flat_map(|source| tests(source, &SOURCES)).collect();
    let mut paths = scripts();
    paths.extend(manifests().iter().flat_map(|(path, text)| programs(path, text)));
    items.extend(paths.into_iter().map(|name| Item { name, is_quick_by_default: false }));
    assert_none(complaints(&read(TABLE), &items).iter().map(|it| format!("{TABLE}: {it}")));
}

#[test]
fn each_mistake_in_the_table_is_found() {
    let items =
        [("heavy", false), ("a/b.sh", false), ("plain", true), ("twin", true), ("twin", true)]
            .map(|(name, is_quick_by_default)| Item { name: name.to_owned(), is_quick_by_default });
    assert_eq!(complaints("", &items), ["heavy is in no tier", "a/b.sh is in no tier"]);
    let table = "# A comment.\n\nslow heavy\nci a/b.sh --short\nall a/b.sh\n";
    assert_none(complaints(table, &items));
    for (line, complaint) in [
        ("slow gone", "gone does not exist"),
        ("slow twin", "twin is the name of 2 tests"),
        ("all heavy", "heavy has two lines"),
        ("slow plain --fast", "plain is a test, and takes no arguments"),
        ("rare plain", "`rare plain` is not a tier and a name"),
    ] {
        assert_eq!(complaints(&format!("{table}{line}"), &items), [complaint]);
    }
}

#[test]
fn tests_have_the_names_that_cargo_lists() {
    let text = "#[cfg(test)] mod inner { #[test] fn a() {} } #[ignore] #[test] fn b() {} fn c() {}";
    for (path, prefix) in [
        ("x/src/lib.rs", ""),
        ("x/src/y/mod.rs", "y::"),
        ("x/src/y/z.rs", "y::z::"),
        ("x/tests/y.rs", ""),
    ] {
        let source = Source::new(path, &format!("#[cfg(test)] mod tests {{ {text} }}"));
        let expected = [("inner::a", true), ("b", false)].map(|(name, is_quick_by_default)| Item {
            name: format!("{prefix}tests::{name}"),
            is_quick_by_default,
        });
        assert_eq!(tests(&source, &[Source::new("x/src/lib.rs", "")]), expected, "{path}");
    }
}

#[test]
fn every_slow_test_is_drawn_equally_often() {
    let list = |tier: &str, draw: u32| {
        let mut script = Command::new(top().join("scripts/tiers.sh"));
        script.args(["tests", tier]).env("RINGCASK_DRAW", draw.to_string());
        let output = String::from_utf8(script.output().unwrap().stdout).unwrap();
        output.lines().map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let script = read("scripts/tiers.sh");
    let share_count = script.lines().find_map(|line| line.strip_prefix("share_count=")).unwrap();
    let slow = list("slow", 0);
    assert!(!slow.is_empty());
    let mut drawn = Vec::new();
    // `.ci/run` draws numbers of 32 bits.
    for draw in (0..=u32::MAX).rev().take(share_count.parse().unwrap()) {
        let share = list("drawn", draw);
        assert_eq!(list("undrawn", draw), &slow - &share, "{draw}");
        drawn.extend(share);
    }
    drawn.sort();
    assert_eq!(drawn, Vec::from_iter(slow));
}
