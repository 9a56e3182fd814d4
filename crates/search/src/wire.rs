//! The wire format in which servers send each other counts, parts and summaries.
//!
//! Numbers are [varints](record_names::varint), and a float is sent as the number of its bits. Byte
//! strings are prefixed with their length, and lists with their count.
//!
//! ```text
//! counts:  documents, words, [frequency]
//! part:    counts, total, is whole, [key, score, [distance], sort value, [name, value]], nulls
//! summary: documents, failures, [key, text], slots, unfinished slots, memory, is freed
//! ```
//!
//! A sort value is 0 and a float, 1 and bytes, or 2 for none. A distance is sent as 32 bits. If
//! those cannot hold it exactly, its 64 bits follow in the same list. Only `FLOAT64` has such
//! distances, and it needs format level 10.
//!
//! `nulls` is left out unless a value is JSON's `null`, which needs format level 10. It lists the
//! positions of the null values among the values of all hits. Those values themselves are sent as
//! empty.

use record_names::varint::{put_bytes, put_number, take_bytes, take_number};

use crate::part::{Counts, Hit, Part, SortValue, Summary};
use crate::vector::narrow;

pub(crate) fn put_list<T>(items: &[T], out: &mut Vec<u8>, put: impl Fn(&T, &mut Vec<u8>)) {
    put_number(items.len() as u64, out);
    items.iter().for_each(|item| put(item, out));
}

pub(crate) fn take_list<T>(
    bytes: &mut &[u8],
    take: impl Fn(&mut &[u8]) -> Option<T>,
) -> Option<Vec<T>> {
    (0..take_number(bytes)?).map(|_| take(bytes)).collect()
}

fn put_pair(name: &[u8], value: &[u8], out: &mut Vec<u8>) {
    put_bytes(name, out);
    put_bytes(value, out);
}

fn take_pair(bytes: &mut &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    Some((take_bytes(bytes)?.to_vec(), take_bytes(bytes)?.to_vec()))
}

impl Counts {
    /// Appends the bytes of the counts.
    pub fn put(&self, out: &mut Vec<u8>) {
        put_number(self.document_count, out);
        put_number(self.word_count, out);
        put_list(&self.frequencies, out, |frequency, out| put_number(*frequency, out));
    }

    /// Takes counts from the front of `bytes`.
    pub fn take(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self {
            document_count: take_number(bytes)?,
            word_count: take_number(bytes)?,
            frequencies: take_list(bytes, take_number)?,
        })
    }
}

impl SortValue<'_> {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Number(number) => {
                [0, number.to_bits()].iter().for_each(|it| put_number(*it, out))
            }
            Self::Text(text) => {
                put_number(1, out);
                put_bytes(text, out);
            }
            Self::Missing => put_number(2, out),
        }
    }

    pub(crate) fn take(bytes: &mut &[u8]) -> Option<Self> {
        match take_number(bytes)? {
            0 => Some(Self::Number(f64::from_bits(take_number(bytes)?))),
            1 => Some(Self::Text(take_bytes(bytes)?.to_vec().into())),
            2 => Some(Self::Missing),
            _ => None,
        }
    }
}

fn put_distance(distance: Option<f64>, out: &mut Vec<u8>) {
    let Some(distance) = distance else { return put_number(0, out) };
    let single = narrow(distance);
    let both = [single.to_bits().into(), distance.to_bits()];
    let bits = if f64::from(single) == distance { &both[..1] } else { &both[..] };
    put_list(bits, out, |bits, out| put_number(*bits, out));
}

fn put_hit(hit: &Hit<'_>, out: &mut Vec<u8>) {
    put_bytes(&hit.key, out);
    put_number(hit.score.to_bits(), out);
    put_distance(hit.distance, out);
    hit.sort_value.put(out);
    put_list(&hit.content, out, |(name, value), out| {
        put_pair(name, value.as_deref().unwrap_or_default(), out);
    });
}

fn take_hit(bytes: &mut &[u8]) -> Option<Hit<'static>> {
    Some(Hit {
        key: take_bytes(bytes)?.to_vec().into(),
        score: f64::from_bits(take_number(bytes)?),
        distance: match take_list(bytes, take_number)?[..] {
            [] => None,
            [single] => Some(f32::from_bits(single.try_into().ok()?).into()),
            [_, double] => Some(f64::from_bits(double)),
            _ => return None,
        },
        sort_value: SortValue::take(bytes)?,
        content: take_list(bytes, |bytes| take_pair(bytes).map(|(name, it)| (name, Some(it))))?,
    })
}

impl Part {
    /// Appends the bytes of the part.
    pub fn put(&self, out: &mut Vec<u8>) {
        self.counts.put(out);
        put_number(self.total, out);
        put_number(self.is_whole.into(), out);
        put_list(&self.hits, out, put_hit);
        let values = self.hits.iter().flat_map(|hit| &hit.content).map(|(_, value)| value);
        let nulls: Vec<_> = (0..).zip(values).filter(|it| it.1.is_none()).map(|it| it.0).collect();
        if !nulls.is_empty() {
            put_list(&nulls, out, |position, out| put_number(*position, out));
        }
    }

    /// Decodes a part, which must fill all of `bytes`.
    pub fn take(bytes: &mut &[u8]) -> Option<Self> {
        let mut part = Self {
            counts: Counts::take(bytes)?,
            total: take_number(bytes)?,
            is_whole: take_number(bytes)? == 1,
            hits: take_list(bytes, take_hit)?,
        };
        if !bytes.is_empty() {
            let mut values = (0..).zip(part.hits.iter_mut().flat_map(|hit| &mut hit.content));
            for null in take_list(bytes, take_number)? {
                let (_, (_, value)) = values.find(|(position, _)| *position == null)?;
                *value = None;
            }
        }
        Some(part)
    }
}

impl Summary {
    /// Appends the bytes of the summary.
    pub fn put(&self, out: &mut Vec<u8>) {
        put_number(self.document_count, out);
        put_number(self.failure_count, out);
        put_list(self.failure.as_slice(), out, |(key, why), out| {
            put_pair(key, why.as_bytes(), out)
        });
        put_number(self.slot_count, out);
        put_number(self.unfinished_count, out);
        put_number(self.memory_len, out);
        put_number(self.is_unloaded.into(), out);
    }

    /// Takes a summary from the front of `bytes`.
    pub fn take(bytes: &mut &[u8]) -> Option<Self> {
        let take_failure = |bytes: &mut &[u8]| {
            let (key, why) = take_pair(bytes)?;
            Some((key, String::from_utf8(why).ok()?))
        };
        Some(Self {
            document_count: take_number(bytes)?,
            failure_count: take_number(bytes)?,
            failure: take_list(bytes, take_failure)?.pop(),
            slot_count: take_number(bytes)?,
            unfinished_count: take_number(bytes)?,
            memory_len: take_number(bytes)?,
            is_unloaded: take_number(bytes)? == 1,
        })
    }
}
