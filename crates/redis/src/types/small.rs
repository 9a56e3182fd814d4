//! Lists the elements of a collection that lies wholly in its head. A backup sends those with the key,
//! and needs no command for them.

use super::members::{ORDER_LEN, parts};
use super::scores;
use super::tree::{Head, Kind};
use crate::call::CallContext;
use crate::piece_body::{PieceBody, PieceHead};
use crate::pieces::Part;

/// Bytes of the order of a score, or of an integer in a compact set.
const NUMBER_LEN: usize = 8;

/// Encodes the collection whose head is `value` as one piece. Returns `false` for a stream, and for
/// a value with pages or expiring fields.
pub fn encode_small_collection(
    piece: PieceHead<'_>,
    value: &[u8],
    cx: CallContext,
    body: &mut PieceBody,
) -> bool {
    let is_plain = |head: &Head| head.expiry.is_none() && head.buffers.count() == 0;
    let Some(head) = Head::parse(value).filter(is_plain) else { return false };
    let [main, _] = &head.roots;
    let Some(entries) = main.leaf_entries().filter(|entries| entries.len() > 0) else {
        return false;
    };
    let part = match head.kind {
        Kind::List => Part::List,
        Kind::Set => Part::Set,
        Kind::Hash => Part::Hash,
        Kind::SortedSet => Part::SortedSet,
        Kind::Stream | Kind::String => return false,
    };
    body.begin(piece, part);
    for (key, value) in entries {
        match head.kind {
            Kind::Set if head.meta.is_empty() => body.add_row(&[parts(key, NUMBER_LEN).1]),
            Kind::Set => body.add_row(&[parts(key, ORDER_LEN).1]),
            Kind::Hash => body.add_row(&[parts(key, ORDER_LEN).1, value]),
            Kind::SortedSet => {
                let (score, member) = parts(key, NUMBER_LEN);
                body.add_row(&[member, cx.digits().format(scores::decode(score)).as_ref()]);
            }
            _ => body.add_row(&[value]),
        }
    }
    true
}
