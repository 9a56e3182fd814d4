//! The letters of `notify-keyspace-events`: classes of events, and the two kinds of channels.

use crate::base::flag::Group;

pub(crate) const GENERIC: u8 = b'g';
pub(crate) const HASH: u8 = b'h';
pub(crate) const LIST: u8 = b'l';
pub(crate) const NEW: u8 = b'n';
pub(crate) const KEYSPACE: u8 = b'K';
pub(crate) const KEYEVENT: u8 = b'E';

/// The classes that `A` stands for. Documents use the class of modules, `d`.
const ALL: &[u8] = b"g$lshzxetd";
const OTHERS: &[u8] = &[NEW, KEYSPACE, KEYEVENT];

/// Returns the class of a group's events.
pub(super) fn class_of(group: Group) -> u8 {
    match group {
        Group::Generic => GENERIC,
        Group::List => LIST,
        Group::Set => b's',
        Group::Hash => HASH,
        Group::SortedSet | Group::Geo => b'z',
        Group::Stream => b't',
        Group::Json => b'd',
        _ => b'$',
    }
}

/// Returns the letters of all classes.
pub(super) fn classes() -> impl Iterator<Item = u8> {
    ALL.iter().copied().chain([NEW])
}

/// Returns every letter that a setting can have.
pub fn all() -> impl Iterator<Item = u8> + Clone {
    ALL.iter().chain(OTHERS).copied()
}

/// Parses a value of the setting into the letters that it stands for.
pub(crate) fn parse(value: &[u8]) -> Result<Vec<u8>, &'static str> {
    if value.contains(&b'm') {
        return Err("the class 'm' is not supported, because reads do not pass through a primary");
    }
    let known = all();
    if !value.iter().all(|given| *given == b'A' || known.clone().any(|letter| letter == *given)) {
        return Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.");
    }
    let has_all = value.contains(&b'A');
    Ok(known.filter(|letter| value.contains(letter) || has_all && ALL.contains(letter)).collect())
}

/// Formats the letters for which `has` returns `true` as a value of the setting, in Redis's order.
pub(crate) fn show(has: impl Fn(u8) -> bool) -> String {
    let among = |letters: &[u8]| -> String {
        letters.iter().copied().filter(|letter| has(*letter)).map(char::from).collect()
    };
    let classes = among(ALL);
    format!("{}{}", if classes.len() == ALL.len() { "A" } else { &classes }, among(OTHERS))
}
