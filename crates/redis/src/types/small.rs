//! Lists the elements of a collection that lies wholly in its head. A backup sends those with the key,
//! and needs no command for them.

use resp::Writer;

use super::members::{ORDER_LEN, parts};
use super::scores;
use super::tree::{Head, Kind};
use crate::call::CallContext;

/// Bytes of the order of a score, or of an integer in a compact set.
const NUMBER_LEN: usize = 8;

/// Writes an array of the collection's type and the words of its rows, as in
/// [`pieces`](crate::pieces). Writes nothing and returns `false` for a stream, and for a value with
/// pages or expiring fields.
pub fn write_small_collection(value: &[u8], cx: CallContext, out: &mut Writer<'_>) -> bool {
    let is_plain = |head: &Head| head.expiry.is_none() && head.buffers.count() == 0;
    let Some(head) = Head::parse(value).filter(is_plain) else { return false };
    let [main, _] = &head.roots;
    let Some(entries) = main.leaf_entries().filter(|entries| entries.len() > 0) else {
        return false;
    };
    let word_count = match head.kind {
        Kind::List | Kind::Set => entries.len(),
        Kind::Hash | Kind::SortedSet => 2 * entries.len(),
        Kind::Stream | Kind::String => return false,
    };
    out.array(1 + word_count);
    out.simple(head.names().0);
    for (key, value) in entries {
        match head.kind {
            Kind::Set if head.meta.is_empty() => out.bulk(parts(key, NUMBER_LEN).1),
            Kind::Set => out.bulk(parts(key, ORDER_LEN).1),
            Kind::Hash => {
                out.bulk(parts(key, ORDER_LEN).1);
                out.bulk(value);
            }
            Kind::SortedSet => {
                let (score, member) = parts(key, NUMBER_LEN);
                out.bulk(member);
                out.bulk(cx.digits().format(scores::decode(score)));
            }
            _ => out.bulk(value),
        }
    }
    true
}
