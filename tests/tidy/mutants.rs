//! Names of planted defects. A misspelt one could never be planted, and one that is in both lists
//! would plant two defects at once. Only tests may switch them on.

use std::process::Command;

use crate::source::{Source, comes};
use crate::top;

/// Complains of each defect in `source` whose name does not stand exactly once in `lists`.
pub(crate) fn unlisted(source: &Source, lists: &str) -> Vec<String> {
    let code = [source.shipped_code(), source.test_code()].concat();
    let mut complaints = Vec::new();
    for tokens in code.windows(4) {
        let is_defect =
            comes(tokens, &["mutant", "!", "("]) || comes(&tokens[1..], &["is_planted", "("]);
        let name = tokens[3];
        if is_defect && name.text.starts_with('"') && lists.matches(&name.text).count() != 1 {
            complaints
                .push(format!("{}:{}: {} is not listed once", source.path, name.line, name.text));
        }
    }
    complaints
}

#[test]
fn a_name_that_is_missing_or_listed_twice_is_found() {
    let text = r#"fn f() { mutant!("a") || mutant!("b") || is_planted("c") }"#;
    assert_eq!(
        unlisted(&Source::new("x.rs", text), r#"["a", "b", "b"]"#),
        [r#"x.rs:1: "b" is not listed once"#, r#"x.rs:1: "c" is not listed once"#]
    );
}

/// Returns the packages that get the feature `mutants` through these kinds of dependencies.
fn packages_with_defects(edges: &str) -> Vec<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--frozen", "--workspace", "--prefix=none", "--format={f};{p}"]);
    let output = cargo.args(["--edges", edges]).current_dir(top()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout).unwrap();
    let packages = tree.lines().filter_map(|line| line.split_once(';'));
    let planted = packages.filter(|(features, _)| features.contains("mutants"));
    planted.map(|(_, package)| package.to_owned()).collect()
}

#[test]
fn no_build_of_the_programs_has_planted_defects() {
    assert_eq!(packages_with_defects("normal,build"), [""; 0]);
    let in_tests = packages_with_defects("normal,build,dev");
    assert!(in_tests.iter().any(|package| package.starts_with("kvclient ")), "{in_tests:?}");
}
