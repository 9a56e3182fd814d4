//! The live upgrade tests need the repository's git history. Tests that they fetch it, and that
//! they fail in CI without it.

use harness::binaries::obtain_commit;
use harness::wait::assert_skips_only_outside_ci;
use harness::{folder, run};
use std::process::Command;

#[test]
fn a_shallow_clone_fetches_a_released_commit_if_it_has_an_origin() {
    let home = folder();
    let git = |words: &str| {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=test", "-c", "user.email=test@localhost"]);
        git.env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(&home);
        run(git.args(words.split(' '))).succeeded().stdout
    };
    git("init origin");
    git("-C origin commit --allow-empty --message released");
    let commit = git("-C origin rev-parse --short HEAD");
    git("-C origin commit --allow-empty --message today");
    git("clone --no-local --depth 1 origin shallow");
    git("clone --no-local --depth 1 origin orphan");
    git("-C orphan remote remove origin");
    assert!(obtain_commit(&home.path().join("shallow"), commit.trim()));
    assert!(!obtain_commit(&home.path().join("orphan"), commit.trim()));
}

#[test]
fn live_upgrades_without_the_history_fail_in_ci() {
    let empty = folder();
    let variables = [("GIT_DIR", empty.path()), ("XDG_CACHE_HOME", empty.path())];
    assert_skips_only_outside_ci(
        "released::queues::a_released_cluster_is_upgraded",
        &variables,
        "no history",
    );
}
