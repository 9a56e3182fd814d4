//! Keeps replication in the manual's words. Three older words had other names in the manual, and
//! one of them had three meanings.

use crate::request_path::split_before_capital;
use crate::source::Source;

/// The folders that are checked.
const FOLDERS: [&str; 2] = ["crates/cluster/src/server/", "crates/node/src/"];

/// The older words, each with what to write instead.
const REPLACED_WORDS: [(&str, &str); 5] = [
    ("follower", "secondary, replica or learner"),
    ("followers", "secondaries, replicas or learners"),
    ("life", "run id or incarnation"),
    ("beacon", "lease renewal"),
    ("beacons", "lease renewals"),
];

/// Released public names of `cluster`, as the code uses them.
const RELEASED_NAMES: [&str; 8] = [
    "SendBeacon",
    "Beacon",
    "beacon_every",
    "identity.life",
    "server.life",
    "terms.life",
    "view.life",
    "life:",
];

/// Returns whether a file is part of replication or of its host.
pub(crate) fn is_checked(source: &Source) -> bool {
    FOLDERS.iter().any(|folder| source.path.starts_with(folder))
}

/// Complains of each line whose names or comments have a replaced word.
pub(crate) fn replaced_words(source: &Source) -> Vec<String> {
    let mut complaints = Vec::new();
    for (number, line) in (1..).zip(source.text.lines()) {
        let line = without_fixed_names(line);
        let spaced: String = line.chars().flat_map(split_before_capital).collect();
        let lowered = line.to_lowercase();

        // Splitting before capitals finds a word in `CamelCase`, and lowering one in `CONSTANTS`.
        let mut words = [&spaced, &lowered]
            .into_iter()
            .flat_map(|text| text.split(|letter: char| !letter.is_alphabetic()));
        let replaced = words.find_map(|word| REPLACED_WORDS.iter().find(|(old, _)| *old == word));
        if let Some((old, new)) = replaced {
            complaints.push(format!("{}:{number}: says `{old}`; write {new}", source.path));
        }
    }
    complaints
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
            assert_eq!(replaced_words(&Source::new("src/a.rs", text)).len(), count, "{text}");
        }
    }
}
