//! Finds the commit that is being built: the one in `RINGCASK_COMMIT`, or that of the checkout.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=RINGCASK_COMMIT");
    let commit = std::env::var("RINGCASK_COMMIT").ok().or_else(of_checkout).unwrap_or_default();
    let named = if commit.is_empty() { String::new() } else { format!(" ({commit})") };
    let commit = if commit.is_empty() { "unknown" } else { &commit };
    println!("cargo::rustc-env=BUILD_COMMIT={commit}");
    println!("cargo::rustc-env=BUILD_SUFFIX={named}");
}

fn of_checkout() -> Option<String> {
    // Check that the repository is this project's: unpacked sources may lie inside another
    // project's repository.
    git(&["rev-parse", "--show-prefix"]).filter(|prefix| prefix == "crates/process/")?;
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Watch the file only if it exists, because Cargo treats a missing file as always changed.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=7", "HEAD"])
}

fn git(words: &[&str]) -> Option<String> {
    let output = Command::new("git").args(words).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
