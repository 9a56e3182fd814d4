//! A reply on a link between servers. One that is no error is for the client.
//!
//! | meaning | form |
//! |---|---|
//! | an error for the client | `-!ERROR <text>` |
//! | refused for good | `-!REFUSED <code>` |
//! | executed earlier, result unknown | `-!GONE` |
//! | try again | `-!AGAIN` |
//! | run it as a batch | `-!LOCKS`, or `-!LEFT <code of the exit>` |
//! | claim memory first | `-!LARGE <bytes>` |
//! | outcome unknown | `-!LOST` |
//!
//! Every error begins with a word of this table, so no text of a script can pass for another row. An
//! error without such a word comes from an older server (`compat/uncoded_replies.rs`), so the reader
//! need not know its peer's version.

use std::str::FromStr;

use cluster::router::{self, Access};
use cluster::txn::Wire;
use cluster::{ForwardingCapabilities, Refusal, Reply};
use node::OperationOutcome;
use redis::RESULT_GONE;
use resp::push_decimal;

use super::compat::uncoded_replies;
use super::errors::error;
use super::link_reply::{LinkReply, for_client};

const AGAIN: &[u8] = b"-!AGAIN\r\n";
const GONE: &[u8] = b"-!GONE\r\n";
const LOCKS: &[u8] = b"-!LOCKS\r\n";
const LOST: &[u8] = b"-!LOST\r\n";
const ERROR: &[u8] = b"-!ERROR ";
const LARGE: &[u8] = b"-!LARGE ";
const LEFT: &[u8] = b"-!LEFT ";
const REFUSED: &[u8] = b"-!REFUSED ";

impl<'r> LinkReply<'r> {
    /// Appends the reply's beginning for a server with these capabilities, and returns the rest. That may be
    /// a large value, which the caller can send without a copy.
    pub fn write_head(self, reader: ForwardingCapabilities, out: &mut Vec<u8>) -> &'r [u8] {
        if !reader.has_refusal_codes
            && let Some(rest) = uncoded_replies::write_head(self, out)
        {
            return rest;
        }
        match self {
            Self::ForClient(reply) => {
                let Some(text) = reply.strip_prefix(b"-") else { return reply };
                out.extend_from_slice(ERROR);
                return text;
            }
            Self::Refused(refusal) => write_with_number(REFUSED, code_of(&refusal), out),
            Self::ResultGone => out.extend_from_slice(GONE),
            Self::Again => out.extend_from_slice(AGAIN),
            Self::NeedsLocks(Some(why)) if reader.has_exits => {
                write_with_number(LEFT, code_of(&why), out)
            }
            Self::NeedsLocks(_) => out.extend_from_slice(LOCKS),
            Self::Large(len) => write_with_number(LARGE, len as u64, out),
            Self::Lost => out.extend_from_slice(LOST),
        }
        b""
    }
}

fn write_with_number(word: &[u8], number: u64, out: &mut Vec<u8>) {
    out.extend_from_slice(word);
    push_decimal(out, number);
    out.extend_from_slice(b"\r\n");
}

fn number_after<T: FromStr>(word: &[u8], reply: &[u8]) -> Option<T> {
    str::from_utf8(reply.strip_prefix(word)?).ok()?.trim_end().parse().ok()
}

/// Returns the code of a refusal or an exit: its byte in the replies to a transaction's steps.
fn code_of(case: &impl Wire) -> u64 {
    let [code] = case.to_bytes()[..] else { unreachable!("the case has no fields") };
    code.into()
}

fn case_after<T: Wire>(word: &[u8], reply: &[u8]) -> Option<T> {
    T::from_bytes(&[number_after(word, reply)?])
}

/// Returns what an outcome means for the router.
pub(crate) fn read_outcome(outcome: OperationOutcome, access: Access) -> router::TryOutcome {
    let reply = match outcome {
        OperationOutcome::Replied(reply) => reply,
        OperationOutcome::Large(len) => return router::TryOutcome::Large(len),
        OperationOutcome::Failed(reason) => for_client(error(&format!("ERR {reason}")), access),
        OperationOutcome::Forwarded(reply) if !reply.starts_with(b"-") => for_client(reply, access),
        OperationOutcome::Forwarded(reply) => match number_after(LARGE, &reply) {
            Some(len) => return router::TryOutcome::Large(len),
            None => read_error(reply, access),
        },
    };
    router::TryOutcome::Replied(reply)
}

/// Returns what an error from another server means, whatever that server's version.
fn read_error(mut reply: Vec<u8>, access: Access) -> Reply {
    if reply.starts_with(ERROR) {
        // The `-` stays.
        reply.drain(1..ERROR.len());
        return for_client(reply, access);
    }
    if uncoded_replies::is_uncoded(&reply) {
        return uncoded_replies::read_error(reply, access);
    }
    let coded = case_after(REFUSED, &reply).or_else(|| case_after(LEFT, &reply).map(Refusal::Left));
    if let Some(refusal) = coded {
        return Reply::Refused(refusal);
    }
    match &reply[..] {
        AGAIN => Reply::Refused(Refusal::Stopped),
        LOCKS => Reply::Refused(Refusal::NeedsLocks),
        GONE => for_client(error(RESULT_GONE), access),
        // `LOST`, or a word or code of a later version. An unknown outcome promises the client
        // nothing, and the request id makes another try safe (R24).
        _ => Reply::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: ForwardingCapabilities = ForwardingCapabilities::OWN;
    const OLD: ForwardingCapabilities = ForwardingCapabilities::NONE;

    /// Refusals with their codes, and the sentences of released versions.
    const REFUSALS: [(Refusal, u8, &str); 6] = [
        (
            Refusal::FewCopies,
            4,
            "NOREPLICAS fewer servers have a complete copy than --min-copies asks for",
        ),
        (Refusal::Full, 5, "OOM the disk is full at a server that has the key; deletes go on"),
        (Refusal::Broken, 7, "ERR the disk failed; the server's log says more"),
        (
            Refusal::TooLarge,
            8,
            "ERR in a cluster, the values of keys that are used together have at most 64 MiB",
        ),
        (Refusal::CrossSlot, 12, "CROSSSLOT Keys in request don't hash to the same slot"),
        (
            Refusal::TooManyBytes,
            14,
            "ERR too many bytes change together: in a cluster at most 15 MiB",
        ),
    ];

    fn write(reply: LinkReply<'_>, reader: ForwardingCapabilities) -> Vec<u8> {
        let mut bytes = Vec::new();
        let rest = reply.write_head(reader, &mut bytes);
        bytes.extend_from_slice(rest);
        bytes
    }

    fn read(bytes: Vec<u8>) -> router::TryOutcome {
        read_outcome(OperationOutcome::Forwarded(bytes), Access::Write)
    }

    fn refused(refusal: Refusal) -> router::TryOutcome {
        router::TryOutcome::Replied(Reply::Refused(refusal))
    }

    fn executed_with_error(text: &str) -> router::TryOutcome {
        router::TryOutcome::Replied(Reply::Updated { reply: error(text).into(), has_written: true })
    }

    #[test]
    fn a_refusal_travels_as_a_code_or_as_the_sentence_of_released_versions() {
        for (refusal, code, sentence) in REFUSALS {
            for (reader, text) in [(NEW, &*format!("!REFUSED {code}")), (OLD, sentence)] {
                assert_eq!(write(LinkReply::Refused(refusal), reader), error(text), "{text}");
                assert_eq!(read(error(text)), refused(refusal), "{text}");
            }
        }
    }

    #[test]
    fn a_lost_result_is_worded_by_the_server_of_the_client() {
        let sentence = "ERR the command was carried out, but its result is no longer known";
        for (reader, text) in [(NEW, "!GONE"), (OLD, sentence)] {
            assert_eq!(write(LinkReply::ResultGone, reader), error(text));
            assert_eq!(read(error(text)), executed_with_error(RESULT_GONE));
        }
    }

    #[test]
    fn the_words_of_released_versions_are_the_same_for_all() {
        for (reply, text, outcome) in [
            (LinkReply::Again, "!AGAIN", refused(Refusal::Stopped)),
            (LinkReply::NeedsLocks(None), "!LOCKS", refused(Refusal::NeedsLocks)),
            (LinkReply::Large(300_000), "!LARGE 300000", router::TryOutcome::Large(300_000)),
            (LinkReply::Lost, "!LOST", router::TryOutcome::Replied(Reply::Unknown)),
        ] {
            assert_eq!(write(reply, NEW), error(text));
            assert_eq!(write(reply, OLD), error(text));
            assert_eq!(read(error(text)), outcome);
        }
    }

    #[test]
    fn an_exit_keeps_its_reason_for_a_server_that_reads_one() {
        let why = cluster::execution::Exit::Time;
        let left = LinkReply::NeedsLocks(Some(why));
        assert_eq!(write(left, NEW), error("!LEFT 6"));
        assert_eq!(read(error("!LEFT 6")), refused(Refusal::Left(why)));
        for bits in [0, 1] {
            assert_eq!(write(left, ForwardingCapabilities::from_bits(bits)), error("!LOCKS"));
        }
    }

    #[test]
    fn the_error_of_a_script_never_passes_for_a_code() {
        for text in
            ["", "ERR x", "!", "!!", "!AGAIN", "!GONE", "!LARGE 9", "!REFUSED 5", "!ERROR x"]
        {
            for reader in [NEW, OLD] {
                let bytes = write(LinkReply::ForClient(&error(text)), reader);
                assert_eq!(read(bytes), executed_with_error(text), "{text} for {reader:?}");
            }
        }
        assert_eq!(write(LinkReply::ForClient(b"-ERR x\r\n"), OLD), b"-ERR x\r\n");
        assert_eq!(write(LinkReply::ForClient(b"-!x\r\n"), OLD), b"-!!x\r\n");
    }

    #[test]
    fn with_codes_the_error_of_a_script_never_passes_for_a_refusal() {
        for (.., sentence) in REFUSALS {
            let bytes = write(LinkReply::ForClient(&error(sentence)), NEW);
            assert_eq!(read(bytes), executed_with_error(sentence));
        }
    }

    #[test]
    fn an_unknown_code_or_word_leaves_the_outcome_unknown() {
        for text in ["!REFUSED 200", "!REFUSED 261", "!REFUSED x", "!REFUSED", "!LARGE x", "!NEW 1"]
        {
            assert_eq!(read(error(text)), router::TryOutcome::Replied(Reply::Unknown), "{text}");
        }
    }
}
