//! Who may know whom: the floors of the house, read from the packages' Cargo.toml files.
//!
//! A package depends on packages of lower floors only, in its tests too; and there on itself, to have more of its
//! features, and on the simulator and the harness. The package `integration` drives the binaries from outside and may
//! use what it likes; nobody may depend on it. Reading is by line: a section in brackets, then names before
//! `=` or `.`; the workspace writes its manifests no other way.

/// The floor of each package.
const FLOORS: [(&str, i8); 35] = [
    ("mutant", -1),
    ("client_memory", 0),
    ("tls", 0),
    ("hashring", 0),
    ("resp", 0),
    ("rdb", 0),
    ("json", 0),
    ("bitcask", 0),
    ("journal", 0),
    ("protocol", 1),
    ("record_names", 1),
    ("access", 2),
    ("net", 2),
    ("process", 2),
    ("client", 2),
    ("eviction", 2),
    ("records", 2),
    ("collections", 2),
    ("search", 2),
    ("applications", 3),
    ("cluster", 3),
    ("terminal", 3),
    ("consensus", 4),
    ("history", 4),
    ("node", 4),
    ("redis", 5),
    ("remote", 5),
    ("execution", 6),
    ("transfer", 6),
    ("sim", 7),
    ("kvserver", 7),
    ("kvclient", 7),
    ("kvbench", 7),
    ("ecs", 7),
    ("harness", 8),
];
/// The packages that the tests of all others may use.
const FOR_TESTS: [&str; 2] = ["sim", "harness"];
/// The package that stands outside the house.
const OUTSIDE: &str = "integration";

/// Complains of what in the manifest at `path`, which says `text`, breaks the rules of the house.
pub(crate) fn misplaced(path: &str, text: &str) -> Vec<String> {
    let (name, needed) = read(text);
    let mut complaints = Vec::new();
    if !text.contains("[lints]\nworkspace = true") {
        complaints.push("does not take the workspace's lints".to_owned());
    }
    if name != OUTSIDE {
        match floor(&name) {
            None => complaints.push(format!("`{name}` has no floor; give it one in FLOORS")),
            Some(own) => complaints.extend(needed.iter().filter_map(|d| forbidden(&name, own, d))),
        }
    }
    complaints.into_iter().map(|complaint| format!("{path}: {complaint}")).collect()
}

fn floor(name: &str) -> Option<i8> {
    FLOORS.iter().find(|(package, _)| *package == name).map(|(_, floor)| *floor)
}

fn forbidden(name: &str, own: i8, needed: &str) -> Option<String> {
    let is_above = floor(needed).is_some_and(|theirs| theirs >= own) && name != needed;
    (is_above || needed == OUTSIDE)
        .then(|| format!("`{name}` may not use `{needed}`: only lower floors"))
}

/// Returns the package's name and the names of all it depends on.
fn read(text: &str) -> (String, Vec<String>) {
    let (mut section, mut name, mut needed) = (String::new(), String::new(), Vec::new());
    for line in text.lines().map(str::trim) {
        if let Some(title) = line.strip_prefix('[').and_then(|l| l.strip_suffix(']')) {
            title.trim_matches(['[', ']']).clone_into(&mut section);
            let listed = section.split_once("dependencies.").map(|(_, listed)| listed.to_owned());
            needed.extend(listed);
            continue;
        }
        let Some((key, value)) = line.split_once('=') else { continue };
        let key = key.trim().split('.').next().unwrap_or_default();
        if section == "package" && key == "name" {
            value.trim().trim_matches('"').clone_into(&mut name);
        } else if section.ends_with("dependencies")
            && !(section == "dev-dependencies" && FOR_TESTS.contains(&key))
        {
            needed.push(key.to_owned());
        }
    }
    (name, needed)
}

/// Complains of each package from outside to which a manifest gives a version, without a comment in
/// the line above.
pub(crate) fn without_reason(path: &str, manifest: &str) -> Vec<String> {
    let mut complaints = Vec::new();
    let mut section = "";
    let mut previous = "";
    for line in manifest.lines() {
        if line.starts_with('[') {
            section = line;
        } else if let Some((name, value)) = line.split_once(" = ")
            && section.ends_with("dependencies]")
            && !name.starts_with('#')
            && (value.starts_with('"') || value.contains("version = "))
            && floor(name).is_none()
            && !previous.starts_with('#')
        {
            complaints.push(format!("{path}: say in a comment above `{name}` what it is for"));
        }
        previous = line;
    }
    complaints
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complaints(name: &str, dependencies: &str) -> usize {
        let lints = "[lints]\nworkspace = true";
        let text = format!("[package]\nname = \"{name}\"\n{lints}\n{dependencies}\n");
        misplaced("x/Cargo.toml", &text).len()
    }

    #[test]
    fn a_package_uses_lower_floors_only() {
        assert_eq!(complaints("net", "[dependencies]\nprotocol.workspace = true"), 0);
        assert_eq!(complaints("client", "[dependencies]\nnet.workspace = true"), 1);
        assert_eq!(complaints("net", "[dependencies]\nclient.workspace = true"), 1);
        assert_eq!(complaints("net", "[dependencies]\ncluster = { path = \"../cluster\" }"), 1);
        assert_eq!(complaints("bitcask", "[dependencies]\nhashring.workspace = true"), 1);
        assert_eq!(complaints("bitcask", "[dependencies]\ncrc32fast.workspace = true"), 0);
        let with_features = "[dev-dependencies]\nbitcask = { path = \".\", features = [\"sim\"] }";
        assert_eq!(complaints("bitcask", with_features), 0);
        assert_eq!(complaints("cluster", "[dev-dependencies]\nsim = { path = \"../sim\" }"), 0);
        assert_eq!(complaints("kvserver", "[dependencies]\nsim = { path = \"../sim\" }"), 1);
    }

    #[test]
    fn a_package_from_outside_without_a_comment_is_found() {
        let manifest = "[package]\nname = \"x\"\n[dependencies]\n# Tokens.\nmd-5 = \"1\"\n\
                        crc = { version = \"3\" }\nlog.workspace = true\nnet = \"1\"";
        assert_eq!(
            without_reason("x", manifest),
            ["x: say in a comment above `crc` what it is for"]
        );
    }

    #[test]
    fn every_kind_of_dependency_is_read() {
        for section in ["dev-dependencies", "build-dependencies", "target.'cfg(unix)'.dependencies"]
        {
            assert_eq!(
                complaints("protocol", &format!("[{section}]\nnet = \"1\"")),
                1,
                "{section}"
            );
        }
        assert_eq!(complaints("protocol", "[dependencies.net]\nversion = \"1\""), 1);
        assert_eq!(complaints("protocol", "[dependencies]\nintegration = \"1\""), 1);
    }

    #[test]
    fn a_package_without_floor_or_lints_is_found() {
        assert_eq!(complaints("shed", ""), 1);
        assert_eq!(complaints("integration", "[dev-dependencies]\nkvserver = \"1\""), 0);
        assert_eq!(misplaced("x/Cargo.toml", "[package]\nname = \"net\"\n").len(), 1);
    }
}
