//! Keeps the code in the manual's words, so that a search for a term finds all of its uses.
//!
//! One table lists the words that are replaced, and where. A word that also has an ordinary
//! meaning, such as *move* or *share*, cannot be listed.

use crate::request_path;
use crate::source::Source;

/// The files in which a word is replaced.
#[derive(Clone, Copy)]
enum Scope {
    /// All sources, with their tests.
    Workspace,
    /// Replication and its host.
    Replication,
    /// The files that a request passes.
    RequestPath,
}

impl Scope {
    fn contains(self, source: &Source) -> bool {
        match self {
            Self::Workspace => true,
            Self::Replication => {
                let folders = ["crates/cluster/src/server/", "crates/node/src/"];
                folders.iter().any(|folder| source.path.starts_with(folder))
            }
            Self::RequestPath => request_path::is_on_path(source),
        }
    }
}

/// Each row has a scope, the forms of a replaced word or phrase, and what to write instead.
const REPLACED: &[(Scope, &[&str], &str)] = &[
    (Scope::Workspace, &["plain database", "plain databases"], "shared database"),
    (Scope::Workspace, &["plain client", "plain clients"], "client without an application"),
    (Scope::Workspace, &["change of form", "changes of form"], "change of placement"),
    (Scope::Workspace, &["freed index", "freed indexes"], "unloaded index"),
    (Scope::Workspace, &["mortal"], "expiring"),
    (Scope::Workspace, &["standstill", "standstills"], "pause"),
    (Scope::Workspace, &["mishap", "mishaps"], "message fault"),
    (Scope::Workspace, &["ambush", "ambushes"], "one-way partition"),
    (Scope::Replication, &["follower", "followers"], "secondary, replica or learner"),
    (Scope::Replication, &["life"], "run id or incarnation"),
    (Scope::Replication, &["beacon", "beacons"], "lease renewal"),
    (Scope::RequestPath, &["party", "parties", "seat", "seats"], "request or member"),
    (Scope::RequestPath, &["offer", "offers", "offered", "offering"], "the field's word"),
    (Scope::RequestPath, &["survey", "surveyed", "board"], "the field's word"),
];

/// Released names, as the code uses them.
const RELEASED_NAMES: &[&str] = &[
    "SendBeacon",
    "Beacon",
    "beacon_every",
    "identity.life",
    "server.life",
    "terms.life",
    "view.life",
    "life:",
    "\"change of form\"",
];

/// Complains of each line whose names, texts or comments have a replaced word.
pub(crate) fn replaced_words(source: &Source) -> Vec<String> {
    let rows = REPLACED.iter().filter(|(scope, ..)| scope.contains(source));
    let replaced: Vec<_> = rows
        .flat_map(|(_, forms, new)| forms.iter().map(move |old| (format!(" {old} "), new)))
        .collect();

    let mut complaints = Vec::new();
    for (number, line) in (1..).zip(source.text.lines()) {
        let words = words_of(&without_fixed_names(line));
        if let Some((old, new)) = replaced.iter().find(|(old, _)| words.contains(old.as_str())) {
            let old = old.trim();
            complaints.push(format!("{}:{number}: says `{old}`; write {new}", source.path));
        }
    }
    complaints
}

/// Returns a line's words in lower case, each between spaces. Names are split into their words.
/// Punctuation ends a phrase, so `is_first(word)` lacks the phrase "first word".
fn words_of(line: &str) -> String {
    let mut words = String::from(" ");
    let mut previous = ' ';
    for letter in line.chars().chain([' ']) {
        let is_boundary =
            !letter.is_ascii_alphabetic() || letter.is_uppercase() && previous.is_lowercase();
        if is_boundary && !words.ends_with(' ') {
            words.push(' ');
        }
        if letter.is_ascii_alphabetic() {
            words.push(letter.to_ascii_lowercase());
        } else if !" _-*".contains(letter) {
            words.push_str(". ");
        }
        previous = letter;
    }
    words
}

/// Returns a line without its released names, and without the name of a planted defect.
fn without_fixed_names(line: &str) -> String {
    let mut line = match line.split_once("mutant!(\"") {
        Some((before, rest)) => {
            format!("{before} {}", rest.split_once('"').map_or("", |(_, after)| after))
        }
        None => line.to_owned(),
    };
    for name in RELEASED_NAMES {
        let is_name_part = |letter: char| letter.is_alphanumeric() || letter == '_';
        let is_whole = |at: &usize| {
            !line[..*at].ends_with(is_name_part)
                && !line[at + name.len()..].starts_with(is_name_part)
        };
        let places: Vec<_> = line.match_indices(name).map(|(at, _)| at).filter(is_whole).collect();
        for at in places.into_iter().rev() {
            line.replace_range(at..at + name.len(), " ");
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_words_are_found_in_names_and_comments_but_not_in_released_names() {
        for (text, count) in [
            ("/// Tells the followers.", 1),
            ("struct FollowerRole;", 1),
            ("struct HeardBeacon;", 1),
            ("const BEACON_COUNT: u8 = 2;", 1),
            ("fn send_beacons() {}", 1),
            ("// Beacons bring leases.", 1),
            ("let a = mark.life;", 1),
            ("let life = self.identity.life;", 1),
            ("let a = mutant!(\"a life\") || is_follower;", 1),
            ("let a = mutant!(\"grants of the life before forgotten\");", 0),
            ("let a = Terms { life: self.identity.life };", 0),
            ("let a = (Message::Beacon(b), Action::SendBeacon(c), config.beacon_every);", 0),
            ("// A lock's lifetime follows the lifecycle.", 0),
        ] {
            assert_eq!(
                replaced_words(&Source::new("crates/node/src/a.rs", text)).len(),
                count,
                "{text}"
            );
        }
    }

    #[test]
    fn a_word_is_found_only_in_its_scope_and_not_inside_another() {
        for (path, text, count) in [
            ("crates/execution/src/a.rs", "struct KeptSurvey;", 1),
            ("crates/execution/src/a.rs", "fn end_offer() {}", 1),
            ("crates/execution/src/a.rs", "// A party.", 1),
            ("crates/execution/src/a.rs", "// A dashboard of repeats.", 0),
            ("crates/history/src/a.rs", "// A party of followers.", 0),
            ("tests/a.rs", "const PLAIN_DATABASES: u8 = 16;", 1),
            ("tests/a.rs", "let a = is_plain(database);", 0),
            ("tests/a.rs", "// Explain databases in plain words.", 0),
            ("tests/a.rs", "let released = \"change of form\";", 0),
        ] {
            assert_eq!(replaced_words(&Source::new(path, text)).len(), count, "{text}");
        }
    }
}
