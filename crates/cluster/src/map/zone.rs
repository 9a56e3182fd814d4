//! The names of zones. A zone is a group of processes that may be lost together (R59).

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The maximum length of a zone's name in bytes, the same as for a host name.
const NAME_LEN_MAX: usize = 255;

/// The name that an operator has given to a zone. It is written as a single word in lines, tables
/// and logs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Zone(String);

/// The error for text that is not a valid zone name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ZoneError;

impl Zone {
    /// Returns the name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for Zone {
    type Error = ZoneError;

    fn try_from(name: String) -> Result<Self, ZoneError> {
        let is_word = name.chars().all(|c| c.is_alphanumeric() || "-_.:/".contains(c));
        if is_word && (1..=NAME_LEN_MAX).contains(&name.len()) {
            Ok(Self(name))
        } else {
            Err(ZoneError)
        }
    }
}

impl FromStr for Zone {
    type Err = ZoneError;

    fn from_str(name: &str) -> Result<Self, ZoneError> {
        name.to_owned().try_into()
    }
}

impl fmt::Display for ZoneError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a zone's name has 1 to {NAME_LEN_MAX} bytes: letters, digits and - _ . : /")
    }
}

impl std::error::Error for ZoneError {}

/// Returns the host of `host:port`. The host is the default zone of a process.
pub(crate) fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_word_of_limited_length() {
        for good in
            ["a", "eu-west-1a", "dc_1/rack.2", "fd00::1", "Zürich", &"z".repeat(NAME_LEN_MAX)]
        {
            assert_eq!(good.parse::<Zone>().unwrap().as_str(), good);
        }
        for bad in ["", "a b", "a\n", "a,b", "<b>", "`a`", &"z".repeat(NAME_LEN_MAX + 1)] {
            assert_eq!(bad.parse::<Zone>(), Err(ZoneError), "{bad}");
            assert!(serde_json::from_value::<Zone>(bad.into()).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_default_is_the_host_without_its_port() {
        assert_eq!(
            ["10.0.0.1:7", "[fd00::1]:7", "db1:7"].map(host_of),
            ["10.0.0.1", "fd00::1", "db1"]
        );
    }
}
