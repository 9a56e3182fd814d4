//! The format level of a cluster: which messages and records its servers may use (R48).
//!
//! A cluster serves at the level of the previous release or at the level of this release. If a
//! stored map has a lower level, the ECS raises the level before any server gets a role. The
//! manual's page on file formats lists what each level has added.
//!
//! Older programs ignore unknown JSON fields, so they would silently drop a map's level. So a delta
//! with a level is always stored or pushed in a [`Guarded`] form, which older programs fail to
//! parse, with an error that shows why:
//!
//! ```text
//! ["format level 9, which needs Ringcask 0.1.16 or later",{"from":41,"to":42,…,"level":9}]
//! ```

use std::borrow::Borrow;
use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::map::Delta;

/// A format level. Each level includes the levels below it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(pub u8);

impl Level {
    /// The level of an empty map, and of a program that states none.
    pub const BASE: Self = Self(0);
    /// From this level on, a server's folder can be repaired record by record (R80).
    pub const REPAIRS: Self = Self(6);
    /// From this level on, a folder shows whether a copy was finished or replaced (R101, R103).
    pub const VERDICTS: Self = Self(8);
    /// Adds two copies for every write, short cursors, shared masters, and copies at restore
    /// points.
    pub const SAFE_DEFAULTS: Self = Self(9);
    /// Adds requests that carry their revision of the settings, and locks on listings.
    pub const FENCES: Self = Self(10);
    /// The lowest level at which a cluster serves: the level of the previous release.
    pub const OLDEST: Self = Self::SAFE_DEFAULTS;
    /// The highest level that this version supports.
    pub const OWN: Self = Self::FENCES;

    /// Instructions for upgrading a cluster whose level is below [`OLDEST`](Self::OLDEST).
    pub const UPGRADE_STEPS: &str = "upgrade the cluster to 0.1.16 and run `kvclient cluster raise-level` first, or stop all its servers and \
                                     nodes and then start the new programs. If the cluster has reached level 9 while this process was down, start it once \
                                     with 0.1.16";

    pub(crate) fn is_base(&self) -> bool {
        *self == Self::BASE
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "format level {}", self.0)?;
        match *self {
            Self::VERDICTS => f.write_str(", which needs Ringcask 0.1.15 or later"),
            Self::SAFE_DEFAULTS => f.write_str(", which needs Ringcask 0.1.16 or later"),
            Self::FENCES => f.write_str(", which needs Ringcask 0.1.17 or later"),
            _ => Ok(()),
        }
    }
}

/// A delta, in a JSON form that only programs which support its level can parse.
#[derive(Clone, Debug)]
pub struct Guarded<D = Delta>(pub D);

impl<D: Borrow<Delta>> Serialize for Guarded<D> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0.borrow() {
            delta if delta.level.is_base() => delta.serialize(to),
            delta => (delta.level.to_string(), delta).serialize(to),
        }
    }
}

impl<'de> Deserialize<'de> for Guarded {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(EitherForm).map(Self)
    }
}

struct EitherForm;

impl<'de> Visitor<'de> for EitherForm {
    type Value = Delta;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a change of the map")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Delta, A::Error> {
        Delta::deserialize(MapAccessDeserializer::new(fields))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Delta, A::Error> {
        match (parts.next_element::<String>()?, parts.next_element::<Delta>()?) {
            (Some(_), Some(delta)) if delta.level <= Level::OWN => Ok(delta),
            (Some(need), Some(_)) => Err(A::Error::custom(format!("it has {need:.100}"))),
            _ => Err(A::Error::invalid_length(1, &self)),
        }
    }
}

/// Serializes a field as [`Guarded`].
pub(crate) mod guarded {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(delta: &Delta, to: S) -> Result<S::Ok, S::Error> {
        Guarded(delta).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Delta, D::Error> {
        Guarded::deserialize(from).map(|read| read.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_does_not_know_a_level_fails_on_it_and_shows_why_r48() {
        let written = |level| {
            let delta = Delta { level, ..Delta::default() };
            serde_json::to_string(&Guarded(delta)).unwrap()
        };
        assert_eq!(written(Level::BASE), r#"{"from":0,"to":0}"#);
        for level in [Level::BASE, Level::OWN] {
            assert_eq!(serde_json::from_str::<Guarded>(&written(level)).unwrap().0.level, level);
        }
        // Versions before 0.1.5 parse the text as a bare `Delta`.
        let error = serde_json::from_str::<Delta>(&written(Level::OWN)).unwrap_err();
        assert!(error.to_string().contains("needs Ringcask 0.1.17 or later"), "{error}");
        let error = serde_json::from_str::<Guarded>(&written(Level(11))).unwrap_err();
        assert!(error.to_string().starts_with("it has format level 11"), "{error}");
    }
}
