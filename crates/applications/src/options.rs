//! The settings that an operator requests for an application. `APP RESERVE` and `APP SET` take them
//! as JSON.

use crate::settings::{Durability, Kind, RestorePoint};
use eviction::Policy;
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The limit of a new application's data, unless the operator sets another (R123).
pub const LEN_MAX_DEFAULT: u64 = 1 << 30;

/// Maximum length of an application's name. The name appears in addresses, metric labels and
/// Kubernetes names.
pub const NAME_LEN_MAX: usize = 40;

/// The settings to change in an application's entry. A field that is `None` keeps its value, or
/// gets its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Options {
    /// What the application is used for. A new kind also sets its default policy, unless a policy
    /// is given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<Kind>,
    /// The number of databases.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database_count: Option<u8>,
    /// The shared databases that the application takes over with their keys, as its databases 0, 1,
    /// and so on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub adopted: Option<Vec<u8>>,
    /// The application's data limit in bytes; zero for no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub len_max: Option<u64>,
    /// The eviction policy, which applies when the data limit is reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<Policy>,
    /// When writes are acknowledged. If this is not given, a new kind sets its default durability.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,
    /// Whether the application's clients are told that they talk to a Redis Cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_cluster_clients: Option<bool>,
    /// The application's `notify-keyspace-events`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event_letters: Option<String>,
    /// Whether the databases are pinned. If this is not given, a new kind sets its default
    /// placement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub is_pinned: Option<bool>,
    /// The commands that the application's clients may not run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub denied: Option<Vec<String>>,
    /// Set if a restore adds the application, which then stays closed until its keys are restored
    /// (R162).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored: Option<Restored>,
}

/// The settings of a new entry that only a restore sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The restore point from which the application's keys will come.
    #[serde(rename = "moment")]
    pub restore_point: RestorePoint,
    /// Whether the application stays closed after the restore.
    pub stays_closed: bool,
    /// If the saved application was a sibling, the application for which a command had created it.
    pub sibling_of: Option<String>,
    /// The digest of the read-only password. It is dropped if another application uses that
    /// password.
    pub read_only_password: Option<String>,
}

/// Checks that an application can have this name.
///
/// # Errors
/// The name is not well-formed, is the name of Redis's default user, or begins like a password.
pub fn check_name(name: &str) -> Result<(), Error> {
    let is_first = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let is_later = |letter: char| is_first(letter) || matches!(letter, '-' | '_');
    if !name.starts_with(is_first) || !name.chars().all(is_later) || name.len() > NAME_LEN_MAX {
        return Err(Error::InvalidName);
    }
    if name == "default" {
        return Err(Error::ReservedName(name.to_owned(), "the user of clients that send none"));
    }
    // Names are shown everywhere, so a misplaced password must not become a name.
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
