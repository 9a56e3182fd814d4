//! Which databases are pinned, and which one is closed because its form is about to change (R106).

use bitcask::reserved::is_reserved;
use names::{DATABASE_COUNT, Pinned, database_and_form};
use serde::{Deserialize, Serialize};

/// The forms of all databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Listed", into = "Listed")]
pub struct Forms {
    /// The pinned databases. All others are spread.
    pub pinned: Pinned,
    /// The database whose keys nobody may use, while the primaries count them.
    pub closed: Option<u8>,
    /// How often a database has got another form.
    pub change_count: u32,
}

impl Forms {
    /// Returns whether a client may use the record of this name: its database must be open, and
    /// have the name's form.
    #[must_use]
    #[inline]
    pub fn admits(self, name: &[u8]) -> bool {
        if self.pinned == Pinned::NONE && self.closed.is_none() && !is_reserved(name) {
            return true;
        }
        let Some((database, form)) = database_and_form(name) else { return true };
        (self.closed != Some(database) || mutant!("a closed database that takes requests"))
            && (self.pinned.form_of(database) == form || mutant!("a name of the other form taken"))
    }

    /// Returns whether a name is left over from an earlier form of its database, so that no request
    /// will ever read it. A closed database may have its next form at other servers already.
    #[must_use]
    pub fn is_left_over(self, name: &[u8]) -> bool {
        database_and_form(name).is_some_and(|(database, form)| {
            self.closed != Some(database) && self.pinned.form_of(database) != form
        })
    }

    /// Returns the forms as one number, which threads can share without a lock.
    pub(crate) fn to_bits(self) -> u64 {
        let closed = self.closed.map_or(0, |database| u64::from(database) + 1);
        u64::from(self.change_count) << 32 | closed << 16 | u64::from(self.pinned.0)
    }

    #[inline]
    pub(crate) fn from_bits(bits: u64) -> Self {
        let [pinned_low, pinned_high, closed, _, count @ ..] = bits.to_le_bytes();
        Self {
            pinned: Pinned(u16::from_le_bytes([pinned_low, pinned_high])),
            closed: closed.checked_sub(1),
            change_count: u32::from_le_bytes(count),
        }
    }
}

/// The JSON of [`Forms`].
#[derive(Serialize, Deserialize)]
struct Listed {
    pinned: Vec<u8>,
    closed: Option<u8>,
    changes: u32,
}

impl From<Forms> for Listed {
    fn from(Forms { pinned, closed, change_count }: Forms) -> Self {
        Self { pinned: pinned.iter().collect(), closed, changes: change_count }
    }
}

impl TryFrom<Listed> for Forms {
    type Error = String;

    fn try_from(Listed { pinned, closed, changes }: Listed) -> Result<Self, String> {
        if let Some(database) = pinned.iter().chain(&closed).find(|it| **it >= DATABASE_COUNT) {
            return Err(format!("there is no database {database}"));
        }
        Ok(Self { pinned: pinned.into_iter().collect(), closed, change_count: changes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_keep_their_json_and_fit_into_one_number() {
        for (closed, text) in [(None, "null"), (Some(0), "0"), (Some(15), "15")] {
            let forms = Forms { pinned: Pinned::from_iter([0, 15]), closed, change_count: 7 };
            let json = format!(r#"{{"pinned":[0,15],"closed":{text},"changes":7}}"#);
            assert_eq!(serde_json::to_string(&forms).unwrap(), json);
            assert_eq!(serde_json::from_str::<Forms>(&json).unwrap(), forms);
            assert!(serde_json::from_str::<Forms>(&json.replace("15", "16")).is_err());
            assert_eq!(Forms::from_bits(forms.to_bits()), forms);
        }
    }

    #[test]
    fn only_names_of_the_present_form_of_an_open_database_are_admitted_r106() {
        let pinned = Pinned::from_iter([0, 2]);
        let forms = Forms { pinned, closed: Some(2), change_count: 2 };
        let all = Pinned(u16::MAX);
        for (set, database, is_admitted) in [
            (pinned, 0, true),
            (Pinned::NONE, 0, false),
            (pinned, 1, true),
            (all, 1, false),
            (pinned, 2, false),
            (Pinned::NONE, 2, false),
            (all, names::SYSTEM_DATABASE, true),
        ] {
            assert_eq!(forms.admits(&set.name(database, b"k")), is_admitted, "{set:?} {database}");
        }
        assert!(forms.admits(&names::PagesId(1).page(1)));
    }

    #[test]
    fn only_names_of_the_other_form_of_an_open_database_are_left_over_r106() {
        let forms = Forms { pinned: Pinned::from_iter([0, 2]), closed: Some(2), change_count: 2 };
        let left_over = |set: Pinned| {
            let databases = [0, 1, 2, names::SYSTEM_DATABASE];
            databases.map(|database| forms.is_left_over(&set.name(database, b"k")))
        };
        assert_eq!(left_over(Pinned::NONE), [true, false, false, false]);
        assert_eq!(left_over(Pinned(u16::MAX)), [false, true, false, false]);
        assert!(!forms.is_left_over(&names::PagesId(1).page(1)));
    }
}
