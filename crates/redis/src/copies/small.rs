//! Encodes a collection that is stored entirely in its head record, without pages. A backup sends
//! the elements along with the key, and needs no command to read them.

use collections::collection::Kind;
use collections::scores;
use collections::small::SmallCollection;

use crate::base::digits;
use crate::copies::piece_body::{PieceBody, PieceHead};
use crate::copies::pieces::Part;

/// Encodes a document, or the collection whose head is `value`, as one piece. Returns `false` for a
/// stream, and for a value with pages or expiring fields.
pub fn encode_small_collection(piece: PieceHead<'_>, value: &[u8], body: &mut PieceBody) -> bool {
    if let Some(text) = record_names::document::text_in(value) {
        body.begin(piece, Part::Document);
        body.add_row(&[text]);
        return true;
    }
    let Some(collection) = SmallCollection::parse(value) else { return false };
    let part = match collection.kind() {
        Kind::List => Part::List,
        Kind::Set => Part::Set,
        Kind::Hash => Part::Hash,
        Kind::SortedSet => Part::SortedSet,
        Kind::Stream | Kind::String => return false,
    };
    body.begin(piece, part);
    collection.each(|member, value| match collection.kind() {
        Kind::Set => body.add_row(&[member]),
        Kind::Hash => body.add_row(&[member, value]),
        Kind::SortedSet => {
            body.add_row(&[member, digits::shortest(scores::decode(value)).as_ref()])
        }
        _ => body.add_row(&[value]),
    });
    true
}
