//! Checks of the checks: continuous integration skips no step and leaves no package out.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::source::texts;
use crate::{SOURCES, assert_none, read, top};

/// Runs `scripts/check.sh` with tools that only succeed, except that one is `missing` and the
/// clients' lints exit with `lint_code`. Returns whether it passed, and its output.
fn check(missing: &str, lint_code: u8, is_ci: bool) -> (bool, String) {
    check_with("", missing, lint_code, is_ci)
}

fn check_with(flag: &str, missing: &str, lint_code: u8, is_ci: bool) -> (bool, String) {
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
    link(Path::new("/bin/true"), "scripts/test.sh");
    // A function of the script's name stands in for it.
    let script = format!(
        "tests/clients/run.sh() {{ return {lint_code}; }}; source scripts/check.sh {flag} 2>&1"
    );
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

#[test]
fn ci_runs_every_step_of_the_check_script() {
    let steps = |flag| {
        let (has_passed, said) = check_with(flag, "", 0, true);
        assert!(has_passed, "{said}");
        let steps = said.lines().filter_map(|line| line.strip_prefix("== "));
        steps.map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let left_out = &steps("") - &steps("--no-tests");
    assert_eq!(Vec::from_iter(left_out), ["scripts/test.sh"]);
    for step in ["step scripts/check.sh --no-tests", "step scripts/test.sh"] {
        assert!(read(".ci/run").lines().any(|line| line.trim() == step), "{step}");
    }
}

#[test]
fn an_idle_job_fails_if_a_step_before_its_last_fails() {
    for (step, is_success) in [("true", true), ("false", false)] {
        let script = format!(
            "source scripts/steps.bash
            steps() {{ step {step}; step true; }}
            start_idle_job steps
            trap stop_idle_job EXIT
            finish_idle_job"
        );
        let output = Command::new("bash").args(["-euc", &script]).current_dir(top()).output();
        assert_eq!(output.unwrap().status.success(), is_success, "{step}");
    }
}

#[test]
fn a_download_that_stalls_is_tried_three_times_and_one_that_fails_only_once() {
    // The exit codes of `timeout` in each try, the number of tries, and the result.
    for (codes, try_count, expected) in
        [("0", 1, 0), ("7 0", 1, 7), ("124 137 0", 3, 0), ("124 124 124 0", 3, 124)]
    {
        let script = format!(
            "source scripts/steps.bash
            codes=({codes})
            index=0
            timeout() {{ echo tried; return ${{codes[index++]}}; }}
            download installer"
        );
        let output = Command::new("bash").args(["-euc", &script]).current_dir(top()).output();
        let output = output.unwrap();
        assert_eq!(output.stdout, "tried\n".repeat(try_count).as_bytes(), "{codes}");
        assert_eq!(output.status.code(), Some(expected), "{codes}");
    }
}

#[test]
fn a_download_that_never_ends_is_stopped_and_named() {
    let mut bash = Command::new("bash");
    bash.args(["-euc", "source scripts/steps.bash; download sleep 60"]).current_dir(top());
    let output = bash.env("RINGCASK_DOWNLOAD_SECONDS", "0.1").output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && said.contains("(try 3 of 3): sleep 60"), "{said}");
}

/// Runs `scripts/test.sh` in `package`, where the test program `failing` fails. Returns whether the
/// script passed, and the sorted names of the programs that ran.
fn run_test_script(package: &Path, failing: &str) -> (bool, Vec<String>) {
    let mut script = Command::new(package.join("scripts/test.sh"));
    script.env("FAILING", failing).env("CARGO_TARGET_DIR", package.join("target"));
    let output = script.output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    let names = said.lines().filter_map(|line| line.strip_prefix("ran "));
    let mut names: Vec<_> = names.map(str::to_owned).collect();
    names.sort();
    (output.status.success(), names)
}

#[test]
fn the_test_script_runs_each_program_and_quick_test_once_and_fails_if_any_fails() {
    const PROGRAM: &str = r#"fn main() {
        println!("ran {}", env!("CARGO_CRATE_NAME"));
        assert_ne!(std::env::var("FAILING").unwrap(), env!("CARGO_CRATE_NAME"));
    }"#;
    // The harness captures `println!`, but not a write. One name begins with the other.
    const TESTS: &str = r#"use std::io::Write;
        #[test] fn slow() { panic!() }
        #[test] fn slow_no_more() { std::io::stdout().write_all(b"\nran slow_no_more\n").unwrap() }"#;
    let script = read("scripts/test.sh");
    let listed = script.lines().find_map(|line| line.strip_prefix("simulations=(")).unwrap();
    let mut names: Vec<_> = listed.trim_end_matches(')').split(' ').collect();
    names.extend(["scenarios_of_servers", "unlisted"]);

    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let package = folder.path();
    let mut manifest = "[workspace]\n[package]\nname = 'sample'\nedition = '2024'\n".to_owned();
    for name in &names {
        manifest += &format!("[[test]]\nname = '{name}'\npath = '{name}.rs'\nharness = false\n");
        fs::write(package.join(format!("{name}.rs")), PROGRAM).unwrap();
    }
    fs::write(package.join("Cargo.toml"), manifest).unwrap();
    symlink(top().join("scripts"), package.join("scripts")).unwrap();
    fs::create_dir(package.join("tests")).unwrap();
    fs::write(package.join("tests/harnessed.rs"), TESTS).unwrap();
    fs::write(package.join("tests/tiers.txt"), "slow slow\n").unwrap();
    names.push("slow_no_more");
    names.sort_unstable();

    let (has_passed, ran) = run_test_script(package, "");
    assert!(has_passed);
    assert_eq!(ran, names);
    for failing in ["scenarios", "unlisted"] {
        let (has_passed, ran) = run_test_script(package, failing);
        assert!(!has_passed && ran.iter().any(|name| name == failing), "{failing}: {ran:?}");
    }
}

#[test]
fn the_wrapper_of_rustc_changes_only_the_optimization_of_test_programs() {
    for (arguments, expected) in [
        (["--test", "a b.rs"], "--test|a b.rs|-C|opt-level=0|"),
        (["--crate-type=lib", "a --test b.rs"], "--crate-type=lib|a --test b.rs|"),
    ] {
        let mut wrapper = Command::new(top().join("scripts/rustc-for-tests.sh"));
        let output = wrapper.args(["printf", "%s|"]).args(arguments).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
    }
}

#[test]
fn crates_that_are_tested_without_debug_assertions_have_none() {
    let manifest = read("Cargo.toml");
    let lines = manifest.lines().filter(|line| line.contains("debug-assertions = false"));
    let crates: Vec<_> = lines.filter_map(|line| line.split(' ').next()).collect();
    assert!(crates.contains(&"cluster"), "{crates:?}");
    let mut complaints = Vec::new();
    for source in SOURCES.iter() {
        let is_affected = crates.iter().any(|it| source.path.starts_with(&format!("crates/{it}/")));
        let words = ["debug_assert!", "debug_assert_", "(debug_assertions)"];
        if is_affected && words.iter().any(|word| source.text.contains(word)) {
            complaints.push(format!("{}: no test runs its debug assertions", source.path));
        }
    }
    assert_none(complaints);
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
