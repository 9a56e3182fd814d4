//! The sentences by which servers without refusal codes send and recognize refusals.
//!
//! Released servers compare them byte by byte, so they must never change. The wording for clients
//! is in `errors.rs`, and is free of that.

use cluster::Refusal;

/// An earlier try was executed, and its result is no longer known.
pub(crate) const RESULT_GONE: &[u8] =
    b"-ERR the command was carried out, but its result is no longer known\r\n";

const SENTENCES: [(Refusal, &[u8]); 6] = [
    (Refusal::Broken, b"-ERR the disk failed; the server's log says more\r\n"),
    (
        Refusal::FewCopies,
        b"-NOREPLICAS fewer servers have a complete copy than --min-copies asks for\r\n",
    ),
    (Refusal::Full, b"-OOM the disk is full at a server that has the key; deletes go on\r\n"),
    (
        Refusal::TooLarge,
        b"-ERR in a cluster, the values of keys that are used together have at most 64 MiB\r\n",
    ),
    (
        Refusal::TooManyBytes,
        b"-ERR too many bytes change together: in a cluster at most 15 MiB\r\n",
    ),
    (Refusal::CrossSlot, b"-CROSSSLOT Keys in request don't hash to the same slot\r\n"),
];

/// Returns the reply that such a server recognizes as this refusal, if there is one.
pub(crate) fn sentence_of(refusal: Refusal) -> Option<&'static [u8]> {
    SENTENCES.into_iter().find(|(known, _)| *known == refusal).map(|(_, sentence)| sentence)
}

/// Returns the refusal that a reply of such a server stands for, if it is one.
pub(crate) fn recognize(reply: &[u8]) -> Option<Refusal> {
    SENTENCES.into_iter().find(|(_, sentence)| *sentence == reply).map(|(refusal, _)| refusal)
}
