//! The properties that must hold for any bytes as the text of a query, in both dialects:
//!
//! * Neither the parser nor the search panics.
//! * An error's position lies within the text.
//! * A search finds no more documents than exist, and its result survives encoding and decoding.

use std::sync::Arc;

use search::{Body, Document, Error, Overlay, Part, Request, Schema, Scope, Search, View};

const SCHEMA: &str = "SCHEMA t TEXT t AS u TEXT NOSTEM g TAG INDEXEMPTY n NUMERIC p GEO INDEXMISSING \
                      v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC COSINE";

/// The values of the fields `t`, `g`, `n` and `v`.
const DOCUMENTS: [[&str; 4]; 2] =
    [["red cats run", "a,b c", "1", "AAAA"], ["a cat", "", "-inf", ""]];

/// Checks one input.
pub(crate) fn check(text: &[u8]) {
    let words: Vec<_> = SCHEMA.split_whitespace().map(str::as_bytes).collect();
    let schema = Arc::new(Schema::parse(&words).unwrap());
    let mut overlay = Overlay::new(&schema);
    for values in DOCUMENTS {
        let pairs = ["t", "g", "n", "v"].into_iter().zip(values);
        let body = Body::Hash(pairs.map(|(name, value)| (name.into(), value.into())).collect());
        let document = Document { version: 1, expires_at_ms: None, changes_at_ms: None, body };
        overlay.add(values[0].as_bytes(), document);
    }
    for options in ["DIALECT 1", "DIALECT 2", "DIALECT 2 SCORER TFIDF"] {
        let mut args = vec![text, b"PARAMS", b"4", b"v", b"BBBB", b"n", b"2"];
        args.extend(options.split(' ').map(str::as_bytes));
        let request = match Request::parse(&args, &schema) {
            Ok(request) => request,
            Err(Error::Query { offset, .. }) => return assert!(offset <= text.len()),
            Err(_) => return,
        };
        let view = View { has_slot: &|_| true, has_key: None, now_ms: 0 };
        let scope = Scope::Whole;
        let search =
            Search { request: &request, view, scope, is_late: &|| false, len_max: 1 << 20 };
        let part = overlay.search(&search).unwrap();
        assert!(part.total <= DOCUMENTS.len() as u64 && part.hits.len() as u64 == part.total);
        let mut bytes = Vec::new();
        part.put(&mut bytes);
        assert_eq!(Part::take(&mut &*bytes), Some(part));
    }
}
