//! The encoding of a reply on a link between servers. Any reply that is not an error goes to the
//! client unchanged.
//!
//! | meaning | form |
//! |---|---|
//! | an error for the client | `-!ERROR <text>` |
//! | refused permanently | `-!REFUSED <code>` |
//! | executed earlier, result unknown | `-!GONE` |
//! | try again | `-!AGAIN` |
//! | run it as a batch | `-!LOCKS`, or `-!LEFT <code of the exit>` |
//! | claim memory first | `-!LARGE <bytes>` |
//! | outcome unknown | `-!LOST` |
//!
//! The primary prefixes every error of a request with a word from this table, so an error text from
//! a script cannot be mistaken for another row. An error without such a word concerns the link
//! itself, and goes to the client.
//!
//! `-!LARGE 0` tells a sender that specified a quota to resend the request in the next round. After
//! `-!REFUSED`, the sender retries only if the key is occupied (R61), and otherwise builds the
//! error message for its client. Replies to a transaction's steps use the same codes:
//!
//! | code | refusal |
//! |---|---|
//! | 4 | fewer complete copies than a write needs |
//! | 5 | a member's disk is full |
//! | 7 | the disk has failed, and no other server holds the slot |
//! | 8 | the values are too large to be read together |
//! | 12 | the keys are in several slots, and the run cannot leave for a batch |
//! | 14 | too many bytes change together |
//! | 15 | a long transaction holds the key, or a pop waits for a merge |
//! | 16 | the keys and their values exceed 1 GiB |
//! | 17 | too many bytes change in one slot |

use std::str::FromStr;

use cluster::router::{self, Access};
use cluster::txn::Wire;
use cluster::{Refusal, Reply};
use node::OperationOutcome;
use redis::RESULT_GONE;
use resp::push_decimal;

use super::errors::error;
use super::link_reply::{LinkReply, MARK, for_client};

const AGAIN: &[u8] = b"-!AGAIN\r\n";
const GONE: &[u8] = b"-!GONE\r\n";
const LOCKS: &[u8] = b"-!LOCKS\r\n";
const LOST: &[u8] = b"-!LOST\r\n";
const ERROR: &[u8] = b"-!ERROR ";
const LARGE: &[u8] = b"-!LARGE ";
const LEFT: &[u8] = b"-!LEFT ";
const REFUSED: &[u8] = b"-!REFUSED ";

impl<'r> LinkReply<'r> {
    /// Appends the start of the reply, and returns the rest. The rest may be a large value, which
    /// the caller can send without copying.
    pub fn write_head(self, out: &mut Vec<u8>) -> &'r [u8] {
        match self {
            Self::ForClient(reply) => {
                let Some(text) = reply.strip_prefix(b"-") else { return reply };
                out.extend_from_slice(ERROR);
                return text;
            }
            Self::Refused(refusal) => write_with_number(REFUSED, code_of(&refusal), out),
            Self::ResultGone => out.extend_from_slice(GONE),
            Self::Again => out.extend_from_slice(AGAIN),
            Self::NeedsLocks(Some(why)) => write_with_number(LEFT, code_of(&why), out),
            Self::NeedsLocks(None) => out.extend_from_slice(LOCKS),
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

/// Returns the code of a refusal or an `Exit`. It is the byte that encodes the same case in the
/// replies to a transaction's steps.
fn code_of(case: &impl Wire) -> u64 {
    let [code] = case.to_bytes()[..] else { unreachable!("the case has no fields") };
    code.into()
}

fn case_after<T: Wire>(word: &[u8], reply: &[u8]) -> Option<T> {
    T::from_bytes(&[number_after(word, reply)?])
}

/// Converts an operation's outcome into an outcome for the router.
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

/// Decodes an error from another server.
fn read_error(mut reply: Vec<u8>, access: Access) -> Reply {
    if reply.starts_with(ERROR) {
        // Remove the marker, but keep the leading `-`.
        reply.drain(1..ERROR.len());
        return for_client(reply, access);
    }
    if !reply.starts_with(MARK) {
        return for_client(reply, access);
    }
    let coded = case_after(REFUSED, &reply).or_else(|| case_after(LEFT, &reply).map(Refusal::Left));
    if let Some(refusal) = coded {
        return Reply::Refused(refusal);
    }
    match &reply[..] {
        AGAIN => Reply::Refused(Refusal::Stopped),
        LOCKS => Reply::Refused(Refusal::NeedsLocks),
        GONE => for_client(error(RESULT_GONE), access),
        // This is `LOST`, or a word or code of a later version. Treat both as an unknown outcome:
        // that promises the client nothing, and the request id makes another try safe (R24).
        _ => Reply::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(reply: LinkReply<'_>) -> Vec<u8> {
        let mut bytes = Vec::new();
        let rest = reply.write_head(&mut bytes);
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
    fn each_reply_is_encoded_as_in_the_last_release() {
        let why = cluster::execution_paths::Exit::Time;
        for (reply, text, outcome) in [
            (LinkReply::Refused(Refusal::FewCopies), "!REFUSED 4", refused(Refusal::FewCopies)),
            (LinkReply::Refused(Refusal::Full), "!REFUSED 5", refused(Refusal::Full)),
            (LinkReply::Refused(Refusal::Broken), "!REFUSED 7", refused(Refusal::Broken)),
            (LinkReply::Refused(Refusal::TooLarge), "!REFUSED 8", refused(Refusal::TooLarge)),
            (LinkReply::Refused(Refusal::CrossSlot), "!REFUSED 12", refused(Refusal::CrossSlot)),
            (LinkReply::ResultGone, "!GONE", executed_with_error(RESULT_GONE)),
            (LinkReply::Again, "!AGAIN", refused(Refusal::Stopped)),
            (LinkReply::NeedsLocks(None), "!LOCKS", refused(Refusal::NeedsLocks)),
            (LinkReply::NeedsLocks(Some(why)), "!LEFT 6", refused(Refusal::Left(why))),
            (LinkReply::Large(300_000), "!LARGE 300000", router::TryOutcome::Large(300_000)),
            (LinkReply::Lost, "!LOST", router::TryOutcome::Replied(Reply::Unknown)),
        ] {
            assert_eq!(write(reply), error(text));
            assert_eq!(read(error(text)), outcome, "{text}");
        }
    }

    #[test]
    fn the_error_of_a_script_is_never_mistaken_for_a_code() {
        for text in
            ["", "ERR x", "!", "!!", "!AGAIN", "!GONE", "!LARGE 9", "!REFUSED 5", "!ERROR x"]
        {
            let bytes = write(LinkReply::ForClient(&error(text)));
            assert_eq!(read(bytes), executed_with_error(text), "{text}");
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
