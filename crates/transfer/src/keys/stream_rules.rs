//! Checks that the rows of a stream are consistent with each other, as a server would when it
//! stores them.

use std::collections::BTreeSet;

use redis::STREAM_NAME_LEN_MAX;

use terminal::show;

use super::piece::{Column, Part, Row, parse_id};

/// The constraints that a stream's rows so far impose on the next row.
#[derive(Default)]
pub(crate) struct StreamRules {
    groups: BTreeSet<Vec<u8>>,
    highest_id: (u64, u64),
    entry_count: i64,
}

impl StreamRules {
    /// Checks that `row` may follow the earlier rows. Rows of other types always pass.
    pub(crate) fn check(&mut self, part: Part, row: &Row) -> Result<(), String> {
        match (part, row.as_slice()) {
            (Part::Stream, [id, ..]) => return self.check_entry(id),
            (Part::LastId, [id, count, deleted]) => self.check_last_id(id, count, deleted)?,
            (Part::Groups, [group, ..]) => {
                if !self.groups.insert(group.clone()) {
                    return Err(format!("the stream has the group {} twice", show::key(group)));
                }
            }
            (Part::Pending, [_, id, ..]) if parse_id(id) == Some((0, 0)) => {
                return Err("no pending entry can have the id 0-0".to_owned());
            }
            (Part::Consumers | Part::Pending, [group, ..]) => {
                if !self.groups.contains(group) {
                    return Err(format!("the stream has no group {}", show::key(group)));
                }
            }
            _ => return Ok(()),
        }
        check_words(part, row)
    }

    fn check_entry(&mut self, id: &[u8]) -> Result<(), String> {
        let (ms, sequence) = self.highest_id;
        self.highest_id = parse_id(id).filter(|id| *id > self.highest_id).ok_or_else(|| {
            format!("the ids of a stream must rise, but {} follows {ms}-{sequence}", show::key(id))
        })?;
        self.entry_count += 1;
        Ok(())
    }

    fn check_last_id(&self, id: &[u8], added_count: &[u8], deleted: &[u8]) -> Result<(), String> {
        if parse_id(id) < parse_id(deleted).max(Some(self.highest_id)) {
            return Err(format!("the stream has an id above its last id, {}", show::key(id)));
        }
        if resp::parse_integer(added_count).is_some_and(|count| count < self.entry_count) {
            return Err("the stream has more entries than were added to it".to_owned());
        }
        Ok(())
    }
}

/// Checks the names and the numbers in a row that is not a stream entry.
fn check_words(part: Part, row: &Row) -> Result<(), String> {
    for (word, (name, column)) in row.iter().zip(part.layout().1) {
        match column {
            Column::Bytes if word.len() > STREAM_NAME_LEN_MAX => {
                return Err(format!(
                    "the name of a {name} has at most {STREAM_NAME_LEN_MAX} bytes"
                ));
            }
            Column::Number | Column::OptionalNumber
                if !word.is_empty() && resp::parse_integer(word).is_none() =>
            {
                return Err(format!("{} is out of range for the {name}", show::key(word)));
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_that_contradicts_the_stream_is_refused() {
        let longest = format!("g {}", "c".repeat(STREAM_NAME_LEN_MAX));
        for (part, words, said) in [
            (Part::Stream, "5-2 f v", ""),
            (Part::Stream, "5-1 f v", "5-1 follows 5-1"),
            (Part::LastId, "5-1 1 5-1", ""),
            (Part::LastId, "5-0 1 0-0", "above its last id"),
            (Part::LastId, "5-1 1 5-2", "above its last id"),
            (Part::LastId, "5-1 0 0-0", "more entries than were added"),
            (Part::Groups, "g 0-0 1", "twice"),
            (Part::Groups, "h 0-0 9223372036854775808", "out of range"),
            (Part::Consumers, "h ann", "no group h"),
            (Part::Consumers, &longest, ""),
            (Part::Consumers, &format!("{longest}c"), "at most 1024 bytes"),
            (Part::Pending, "g 0-0 ann 1 1", "the id 0-0"),
        ] {
            let row = |words: &str| words.split(' ').map(Vec::from).collect();
            let mut rules = StreamRules::default();
            rules.check(Part::Groups, &row("g 0-0 ")).unwrap();
            rules.check(Part::Stream, &row("5-1 f v")).unwrap();
            let why = rules.check(part, &row(words)).err().unwrap_or_default();
            assert!(why.contains(said) && why.is_empty() == said.is_empty(), "{words}: {why}");
        }
    }
}
