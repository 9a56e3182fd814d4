//! Names of planted defects. A misspelt one could never be planted, and one that is in both lists
//! would plant two defects at once.

use crate::source::{Source, comes};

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
