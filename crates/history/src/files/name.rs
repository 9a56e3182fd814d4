//! The names of a history's files. The names show which restore points exist, so a restore point
//! can be found without opening any file.
//!
//! | name | what the file has |
//! |---|---|
//! | `CHAIN-NUMBER-TIME.moment` | an increment that ends at a moment |
//! | `CHAIN-NUMBER-TIME.void` | an increment that is no point to restore |
//! | `CHAIN-NUMBER-FIRST.base` | all records before increment `NUMBER`; it counts from increment `FIRST` on |
//!
//! A *chain* is an unbroken sequence of increments, and is named by the time at which it began.
//! Times are in Unix milliseconds. All numbers have 13 digits, so names sort the same as text and
//! as `FileName`s: a base comes before all files that it needs.
//!
//! Files that are still being written are called `.increment.part` and `.base.part`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The name of a base or an increment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct FileName {
    /// The chain.
    pub chain: u64,
    /// An increment's position in its chain, from 0. A base has the number of the first increment
    /// that it needs.
    pub number: u64,
    /// What the file holds.
    pub kind: Kind,
}

/// What a file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A base.
    Base {
        /// The first increment that can be restored from this base. It is the first whose restore
        /// point was taken after the base's last page was read.
        first: u64,
    },
    /// An increment that ends at a restore point.
    RestorePoint {
        /// The time of the restore point.
        time_ms: u64,
    },
    /// An incomplete increment. Later increments need it, but it cannot be restored by itself.
    Incomplete {
        /// The time at which the increment was taken.
        time_ms: u64,
    },
}

impl FileName {
    /// Parses a file name. Returns `None` unless it is the name of a base or an increment.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (numbers, ending) = text.split_once('.')?;
        let mut numbers = numbers.split('-').map(|digits| digits.parse::<u64>().ok());
        let chain = numbers.next()??;
        let number = numbers.next()??;
        let last = numbers.next()??;
        let kind = match ending {
            "base" => Kind::Base { first: last },
            "moment" => Kind::RestorePoint { time_ms: last },
            "void" => Kind::Incomplete { time_ms: last },
            _ => return None,
        };
        let name = Self { chain, number, kind };
        // Longer numbers would not sort as text, and could overflow.
        let is_proper = chain.max(number).max(last) < 10_u64.pow(13) && name.to_string() == text;
        is_proper.then_some(name)
    }

    /// Returns whether this is the name of a base.
    #[must_use]
    pub fn is_base(self) -> bool {
        matches!(self.kind, Kind::Base { .. })
    }

    /// Returns whether no increment lies between the file `earlier` and this one.
    pub(crate) fn follows(self, earlier: Self) -> bool {
        self.chain == earlier.chain && self.number == earlier.number + u64::from(!earlier.is_base())
    }

    /// Returns the time of an increment, or 0 for a base.
    #[must_use]
    pub fn time_ms(self) -> u64 {
        match self.kind {
            Kind::Base { .. } => 0,
            Kind::RestorePoint { time_ms } | Kind::Incomplete { time_ms } => time_ms,
        }
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (last, ending) = match self.kind {
            Kind::Base { first } => (first, "base"),
            Kind::RestorePoint { time_ms } => (time_ms, "moment"),
            Kind::Incomplete { time_ms } => (time_ms, "void"),
        };
        write!(f, "{:013}-{:013}-{last:013}.{ending}", self.chain, self.number)
    }
}

impl From<FileName> for String {
    fn from(name: FileName) -> Self {
        name.to_string()
    }
}

impl TryFrom<String> for FileName {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("no name of a history's file")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_alike_as_text_and_as_values_and_foreign_names_are_rejected() {
        let time_ms = 1_799_071_370_123;
        let names = [
            (9, Kind::Incomplete { time_ms }),
            (10, Kind::Base { first: 12 }),
            (10, Kind::RestorePoint { time_ms }),
        ];
        let names = names.map(|(number, kind)| FileName { chain: time_ms, number, kind });
        let texts = names.map(String::from);
        assert!(names.is_sorted() && texts.is_sorted());
        assert_eq!(texts[1], "1799071370123-0000000000010-0000000000012.base");
        assert_eq!(texts.each_ref().map(|text| FileName::parse(text)), names.map(Some));
        for other in ["1-2-3.base", ".base.part", "MANIFEST", &format!("{}.partial", texts[0])] {
            assert_eq!(FileName::parse(other), None, "{other}");
        }
    }
}
