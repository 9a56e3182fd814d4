//! Checks of the sources themselves, so that nobody need argue about them in a review.
//!
//! | what | where |
//! |---|---|
//! | length of functions; how files open | `shape.rs` |
//! | leftovers, banners and switched-off code in comments; rules that they cite | `remarks.rs` |
//! | names, ports and sleeps in tests | `habits.rs` |
//! | which package may use which | `floors.rs` |
//! | which folders of `redis` import each other | `circles.rs` |
//! | traits, names and imports on the path of a request | `request_path.rs` |
//! | words that the field's words have replaced | `words.rs` |
//! | what folders own and may call, and their length | `folders.rs` |
//! | names of planted defects; builds that have them | `mutants.rs` |
//! | links and paths in documents | `links.rs` |
//! | whether what servers log is explained | `logs.rs` |
//! | checks that would pass without running; stale lock files | `checks.rs` |
//! | tests and scripts that no tier runs | `tiers.rs` |
//!
//! Each check is a function from text to complaints, and is itself tested on planted text: one that cannot fail is worth
//! nothing. What rustfmt, clippy and the compiler can say is left to them.

#![cfg(test)]

mod checks;
mod circles;
mod floors;
mod folders;
mod habits;
mod links;
mod logs;
mod mutants;
mod remarks;
mod request_path;
mod shape;
mod source;
mod tiers;
mod words;

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use source::{Source, texts};

static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(|| source::read_workspace(top()));

fn top() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Returns the text of a file of the workspace.
fn read(path: &str) -> String {
    fs::read_to_string(top().join(path)).unwrap()
}

/// Returns all pages of the manual as one text. Any of them may define rules or explain log lines.
fn manual() -> String {
    texts(top(), &["docs"], "md").into_iter().map(|(_, text)| text + "\n").collect()
}

/// Fails with every complaint on a line of its own.
fn assert_none(complaints: impl IntoIterator<Item = String>) {
    let complaints: Vec<_> = complaints.into_iter().collect();
    assert!(complaints.is_empty(), "\n  {}\n", complaints.join("\n  "));
}

fn assert_none_in_any(check: fn(&Source) -> Vec<String>) {
    assert!(SOURCES.len() > 20, "only {} sources found", SOURCES.len());
    assert_none(SOURCES.iter().flat_map(check));
}

#[test]
fn every_file_opens_by_saying_what_it_is() {
    assert_none_in_any(shape::headless);
}

#[test]
fn most_shipped_functions_are_short() {
    assert_none(shape::large_pieces(&SOURCES));
}

#[test]
fn no_leftovers_stand_in_the_sources() {
    assert_none_in_any(remarks::leftovers);
    assert_none_in_any(remarks::clutter);
}

#[test]
fn names_of_tests_are_sentences() {
    assert_none_in_any(habits::names_that_say_nothing);
}

#[test]
fn each_rule_of_the_design_is_named_by_a_test() {
    assert_none(habits::rules_without_a_test(&SOURCES, &manual()));
}

#[test]
fn each_planted_defect_is_listed_once() {
    let lists = ["crates/bitcask/src", "crates/cluster/src", "tests/operations/migrations"]
        .map(|folder| read(&format!("{folder}/mutants.rs")))
        .concat();
    assert_none(SOURCES.iter().flat_map(|source| mutants::unlisted(source, &lists)));
}

#[test]
fn tests_wait_for_conditions_and_never_for_a_time() {
    assert_none_in_any(habits::sleeping_tests);
}

#[test]
fn tests_use_no_fixed_ports() {
    assert_none_in_any(habits::fixed_ports);
}

/// Returns the manifests of the workspace's packages, each with its path.
fn manifests() -> Vec<(String, String)> {
    let members = read("Cargo.toml");
    let is_member = |path: &str| {
        let folder = path.strip_suffix("/Cargo.toml");
        folder.is_some_and(|folder| members.contains(&format!("    \"{folder}\",\n")))
    };
    let mut manifests = texts(top(), &["crates", "bin", "tests"], "toml");
    manifests.retain(|(path, _)| is_member(path));
    assert!(manifests.len() > 8, "only {} manifests found", manifests.len());
    manifests
}

#[test]
fn the_path_of_a_request_has_small_traits_and_distinct_names() {
    let path: Vec<_> = SOURCES.iter().filter(|it| request_path::is_on_path(it)).collect();
    assert!(path.len() > 100, "only {} files are on the path", path.len());
    let checks =
        [request_path::large_traits, request_path::old_names, request_path::uncommented_functions];
    let complaints = checks.iter().flat_map(|check| path.iter().flat_map(move |it| check(it)));
    assert_none(complaints.chain(request_path::shared_names(&path)));
}

#[test]
fn the_code_uses_the_words_of_the_manual() {
    // That file lists the replaced words.
    let sources = SOURCES.iter().filter(|source| source.path != "tests/tidy/words.rs");
    assert_none(sources.flat_map(words::replaced_words));
}

#[test]
fn long_functions_of_a_servers_state_machine_comment_their_steps() {
    let files = SOURCES.iter().filter(|it| it.path.starts_with("crates/cluster/src/server/"));
    assert_none(files.flat_map(request_path::uncommented_functions));
}

#[test]
fn no_files_of_a_servers_front_ends_import_each_other_in_a_circle() {
    let folders = ["crates/execution/src/", "bin/kvserver/src/"];
    assert_none(folders.iter().flat_map(|folder| request_path::circles(folder, &SOURCES)));
}

#[test]
fn no_circle_of_folders_has_over_a_third_of_the_code_of_redis() {
    assert_none(circles::Folders::of("crates/redis/src/", &SOURCES).large_circles());
}

#[test]
fn the_commands_on_keys_import_no_connection() {
    let folders = circles::Folders::of("crates/redis/src/", &SOURCES);
    assert_none(folders.forbidden("commands", &["connection", "shared", "server_commands"]));
}

#[test]
fn packages_use_lower_floors_only() {
    assert_none(manifests().iter().flat_map(|(path, text)| floors::misplaced(path, text)));
}

#[test]
fn each_folder_fits_on_a_screen_and_says_what_it_owns_and_may_call() {
    assert_none([folders::crowded(&SOURCES), folders::undeclared(&SOURCES)].concat());
}

#[test]
fn each_package_from_outside_has_its_reason_written_down() {
    let mut all = manifests();
    all.push(("Cargo.toml".to_owned(), read("Cargo.toml")));
    assert_none(all.iter().flat_map(|(path, text)| floors::without_reason(path, text)));
}

#[test]
fn each_promise_and_rule_that_a_comment_cites_is_defined() {
    let design = manual();
    assert_none(SOURCES.iter().flat_map(|source| remarks::undefined_rules(source, &design)));
}

#[test]
fn every_line_that_a_server_logs_is_explained_to_its_operator() {
    let document = manual();
    let packages = ["kvserver", "ecs", "access", "journal", "net", "node", "process", "redis"];
    let is_servers =
        |source: &&Source| source.path.split('/').nth(1).is_some_and(|it| packages.contains(&it));
    let sources = SOURCES.iter().filter(is_servers);
    assert_none(sources.flat_map(|source| logs::unexplained(source, &document)));
}

#[test]
fn links_between_documents_lead_to_a_file_and_a_heading() {
    let mut documents = texts(top(), &["docs"], "md");
    let others = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "tests/fuzz/README.md"];
    documents.extend(others.map(|path| (path.to_owned(), read(path))));
    assert_none(documents.iter().flat_map(|(path, text)| links::dead(top(), path, text)));
}

#[test]
fn the_index_or_the_list_of_rules_links_to_every_page() {
    let lists = read("docs/README.md") + &read("docs/internals/promises.md");
    let targets: Vec<_> = lists.lines().flat_map(links::targets).collect();
    let pages = texts(top(), &["docs/guide", "docs/reference", "docs/internals"], "md");
    let is_listed = |path: &str| targets.iter().any(|target| Path::new(path).ends_with(target));
    let unlisted = pages.iter().filter(|(path, _)| !is_listed(path));
    assert_none(unlisted.map(|(path, _)| format!("{path} is not in docs/README.md")));
}

#[test]
fn the_pages_that_comments_messages_alerts_and_packages_name_exist() {
    let folders = [".ci", "bin", "crates", "docs", "scripts", "tests"];
    let mut files = source::all_texts(top(), &folders);
    // The links of pages are checked above, generated ones too. The other file plants dead links.
    let exempt = ["tests/manual/generated.rs", "tests/tidy/links.rs"];
    files.retain(|(path, _)| !path.ends_with("md") && !exempt.contains(&path.as_str()));
    assert!(files.iter().any(|(path, _)| path == "scripts/package/debian/postinst"));
    assert_none(files.iter().flat_map(|(path, text)| links::dead_mentions(top(), path, text)));
}

#[test]
fn the_source_files_that_documents_and_comments_name_exist() {
    let mut all = texts(top(), &["docs"], "md");
    for source in SOURCES.iter() {
        all.push((source.path.clone(), source.comments().map(|(_, line)| line).collect()));
    }
    assert_none(all.iter().flat_map(|(path, text)| links::missing_sources(path, text, &SOURCES)));
}
