//! What an operator asks of an application. `APP RESERVE` and `APP SET` take it as JSON.

use crate::settings::{Durability, Kind, Moment};
use eviction::Policy;
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The limit of a new application's data, unless the operator sets another (R123).
pub const LEN_MAX_DEFAULT: u64 = 1 << 30;

/// The longest name. It is part of addresses, labels of metrics and names in Kubernetes.
pub const NAME_LEN_MAX: usize = 40;

/// The parts of an entry that are to be set. Those that are `None` stay, or get their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Options {
    /// What it is used for. A new kind brings its policy, unless one is given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<Kind>,
    /// How many databases it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database_count: Option<u8>,
    /// The plain databases that it takes over with their keys, as its databases 0, 1, and so on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adopted: Option<Vec<u8>>,
    /// The limit of its data in bytes; zero for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub len_max: Option<u64>,
    /// What happens at that limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<Policy>,
    /// When its writes are answered. A new kind brings its own, unless one is given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,
    /// Whether its clients are told that they talk to a Redis Cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_cluster_clients: Option<bool>,
    /// Its `notify-keyspace-events`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event_letters: Option<String>,
    /// Whether its databases are pinned. A new kind brings its own form, unless one is given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_pinned: Option<bool>,
    /// The commands that its clients may not give.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denied: Option<Vec<String>>,
    /// Set if a restore adds the application, which is then closed until its keys are there (R162).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored: Option<Restored>,
}

/// What only a restore sets of a new entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The moment from which its keys will come.
    pub moment: Moment,
    /// Whether the application stays closed after that.
    pub stays_closed: bool,
    /// The application beside which a command had made it.
    pub sibling_of: Option<String>,
    /// The digest of its password that only reads. It is dropped if another application has it.
    pub read_only_password: Option<String>,
}

/// Checks that an application can have this name.
///
/// # Errors
/// The name has the wrong form, is that of Redis's default user, or begins like a password.
pub fn check_name(name: &str) -> Result<(), Error> {
    let is_first = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let is_later = |letter: char| is_first(letter) || matches!(letter, '-' | '_');
    if !name.starts_with(is_first) || !name.chars().all(is_later) || name.len() > NAME_LEN_MAX {
        return Err(Error::InvalidName);
    }
    if name == "default" {
        return Err(Error::ReservedName(name.to_owned(), "the user of clients that send none"));
    }
    // Names are shown everywhere, so a password in the wrong place must not become one.
    if name.starts_with("rca_") {
        return Err(Error::ReservedName("rca_…".to_owned(), "a password"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_fits_into_an_address_and_is_no_password() {
        for name in ["shop", "2nd_shop-eu", &"a".repeat(NAME_LEN_MAX)] {
            assert_eq!(check_name(name), Ok(()));
        }
        let too_long = "a".repeat(NAME_LEN_MAX + 1);
        for name in ["", "Shop", "-shop", "a b", "a:b", "é", "default", "rca_secret", &too_long] {
            assert!(check_name(name).is_err_and(|it| !it.to_string().contains("secret")), "{name}");
        }
    }
}
