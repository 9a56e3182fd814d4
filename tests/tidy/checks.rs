//! Checks of the checks: continuous integration skips no step and leaves no package out.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::source::texts;
use crate::{assert_none, read, top};

/// Runs `scripts/check.sh` with tools that only succeed, except that one is `missing` and the
/// clients' lints exit with `lint_code`. Returns whether it passed, and its output.
fn check(missing: &str, lint_code: u8, is_ci: bool) -> (bool, String) {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let link = |original: &Path, name: &str| {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        symlink(original, path).unwrap();
    };
    for script in ["scripts/check.sh", "scripts/steps.bash"] {
        link(&top().join(script), script);
    }
    link(Path::new("/usr/bin/dirname"), "dirname");
    for tool in ["cargo", "cargo-deny", "npm", "python3", "shellcheck"] {
        if tool != missing {
            link(Path::new("/bin/true"), tool);
        }
    }
    // A function of the script's name stands in for it.
    let script =
        format!("tests/clients/run.sh() {{ return {lint_code}; }}; source scripts/check.sh 2>&1");
    let mut bash = Command::new("/bin/bash");
    bash.args(["-c", &script]).current_dir(&folder).env_clear().env("PATH", folder.path());
    let output = bash.env("CI", is_ci.to_string()).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn a_step_that_cannot_run_is_skipped_aloud_and_fails_in_ci() {
    for (missing, lint_code) in [("cargo-deny", 0), ("npm", 0), ("shellcheck", 0), ("", 3)] {
        let (has_passed, said) = check(missing, lint_code, false);
        assert!(has_passed && said.contains("SKIPPED") && !said.contains("All checks"), "{said}");
        let (has_passed, said) = check(missing, lint_code, true);
        assert!(!has_passed && said.contains("may not be skipped in CI"), "{said}");
    }
}

#[test]
fn each_step_prints_its_time_and_one_that_fails_is_named() {
    let (has_passed, said) = check("", 0, true);
    assert!(has_passed && said.contains("All checks passed"), "{said}");
    assert_eq!(said.matches("\n== ").count(), said.matches(" s: ").count(), "{said}");
    let (has_passed, said) = check("", 1, false);
    assert!(!has_passed && said.contains("failed in: lint_clients"), "{said}");
}

/// Returns the lines with name and version of each of this repository's packages in a lock file.
fn own_packages(lock: &str) -> impl Iterator<Item = (&str, &str)> {
    let own = lock.split("[[package]]\n").skip(1).filter(|it| !it.contains("\nsource = "));
    own.filter_map(|package| package.lines().next().zip(package.lines().nth(1)))
}

#[test]
fn packages_outside_the_workspace_are_built_by_ci_and_locked_to_today_s_crates() {
    let workspace = read("Cargo.lock");
    let is_stale = |(name, version)| {
        own_packages(&workspace)
            .any(|(own_name, own_version)| own_name == name && own_version != version)
    };
    let mut locks = texts(top(), &["crates", "bin", "tests"], "lock");
    locks.retain(|(path, _)| path.ends_with("/Cargo.lock"));
    assert!(!locks.is_empty());
    let mut complaints = Vec::new();
    for (path, lock) in &locks {
        let flag = format!("--manifest-path {}", path.replace(".lock", ".toml"));
        if !read(".ci/run").contains(&flag) {
            complaints.push(format!(".ci/run builds nothing with {flag}"));
        }
        if own_packages(lock).any(is_stale) {
            complaints.push(format!("{path} is stale: run `cargo update --workspace {flag}`"));
        }
    }
    assert_none(complaints);
}
