//! The wire format of an index query (a *question*), and of its answer.
//!
//! ```text
//! question: `search` head [argument of FT.SEARCH …]
//! head:     the index's id, is pinned, slots, [rights], [hidden key], task, and from level 10 on
//!           perhaps its memory (0 for a request's limit) and the schema's revision
//! task:     0 a summary | 1 a search, whole if possible | 2 a partial search | 3 the same, and counts
//! answer:   one string: 0 not now | 1 being built | 2 and an error | 3, slots, and a part or a summary
//! ```
//!
//! Numbers are [varints](record_names::varint). Byte strings are prefixed with their length, and lists
//! with their count.

use cluster::SlotSet;
use cluster::txn::Wire as _;
use record_names::varint::{put_bytes, put_number, take_bytes, take_number};
use search::Counts;

/// What a primary is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum IndexTask {
    Summary,
    /// The final result if the primary leads all requested slots, and otherwise a partial result.
    Whole,
    /// A partial result, scored with the counts of all slots if these are known.
    Partial(Option<Counts>),
}

/// A question without the client's arguments.
#[derive(Clone, Debug)]
pub(crate) struct QuestionHead<'a> {
    pub(crate) id: u64,
    /// The revision of the index's schema that the asking server knows.
    pub(crate) revision: u64,
    /// Whether the requester believes that the database is pinned, and so queries only one slot.
    pub(crate) is_pinned: bool,
    /// The slots that no primary has answered for yet.
    pub(crate) slots: SlotSet,
    pub(crate) permissions: Option<&'a str>,
    /// The keys to leave out of the result, sorted.
    pub(crate) hidden_keys: Vec<&'a [u8]>,
    pub(crate) task: IndexTask,
    /// The memory that the search may use, if that is less than a request's limit.
    pub(crate) len_max: Option<usize>,
}

/// A primary's answer.
#[derive(Debug)]
pub(crate) enum IndexAnswer {
    /// The server currently leads none of the slots, has not read the definition yet, or knows a
    /// different placement.
    NotNow,
    /// The server's index still lacks some documents of its slots.
    Building,
    Failed(String),
    /// An encoded partial result or summary for these slots.
    Given(Box<SlotSet>, Vec<u8>),
}

impl<'a> QuestionHead<'a> {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let out = &mut bytes;
        put_number(self.id, out);
        self.is_pinned.put(out);
        self.slots.put(out);
        put_number(self.permissions.is_some().into(), out);
        self.permissions.iter().for_each(|permissions| put_bytes(permissions.as_bytes(), out));
        put_number(self.hidden_keys.len() as u64, out);
        self.hidden_keys.iter().for_each(|key| put_bytes(key, out));
        match &self.task {
            IndexTask::Summary => out.push(0),
            IndexTask::Whole => out.push(1),
            IndexTask::Partial(None) => out.push(2),
            IndexTask::Partial(Some(counts)) => {
                out.push(3);
                counts.put(out);
            }
        }
        if self.len_max.is_some() || self.revision > 0 {
            put_number(self.len_max.unwrap_or(0) as u64, out);
            put_number(self.revision, out);
        }
        bytes
    }

    pub(crate) fn from_bytes(mut bytes: &'a [u8]) -> Option<Self> {
        let input = &mut bytes;
        Some(Self {
            id: take_number(input)?,
            is_pinned: bool::take(input)?,
            slots: SlotSet::take(input)?,
            permissions: match take_number(input)? {
                0 => None,
                _ => Some(str::from_utf8(take_bytes(input)?).ok()?),
            },
            hidden_keys: (0..take_number(input)?)
                .map(|_| take_bytes(input))
                .collect::<Option<_>>()?,
            task: match input.split_off_first()? {
                0 => IndexTask::Summary,
                1 => IndexTask::Whole,
                2 => IndexTask::Partial(None),
                3 => IndexTask::Partial(Some(Counts::take(input)?)),
                _ => return None,
            },
            len_max: take_number(input).filter(|len| *len > 0).and_then(|len| len.try_into().ok()),
            revision: take_number(input).unwrap_or(0),
        })
    }
}

impl IndexAnswer {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::NotNow => vec![0],
            Self::Building => vec![1],
            Self::Failed(text) => [&[2], text.as_bytes()].concat(),
            Self::Given(slots, bytes) => [&[3], &*slots.to_bytes(), bytes].concat(),
        }
    }

    pub(crate) fn from_bytes(mut bytes: &[u8]) -> Option<Self> {
        match bytes.split_off_first()? {
            0 => Some(Self::NotNow),
            1 => Some(Self::Building),
            2 => Some(Self::Failed(String::from_utf8_lossy(bytes).into_owned())),
            3 => Some(Self::Given(Box::new(SlotSet::take(&mut bytes)?), bytes.to_vec())),
            _ => None,
        }
    }
}
