//! The questions that a compaction broadcasts to the other servers, and their answers. They need
//! format level 10. A *token* here identifies the asking compaction.
//!
//! | words | the receiver |
//! |---|---|
//! | `compact start` | requests its own compaction |
//! | `compact commits <server and token>` | answers with a commit point for each slot that it leads |
//! | `compact floors` | shortens the present age of its slots' tombstones (R188) |
//!
//! A commit point in an answer covers all writes that were acknowledged before the token first
//! arrived. So the answer omits a slot while an older vote or early reply is still open, as a
//! listing of keys does (R77). The receiver never waits for those to end, because clients' messages
//! share the same link. The asking server repeats its question instead.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use cluster::txn::Wire as _;
use cluster::{ListMark, ListState, Lsn, ServerId, SlotId};
use records::questions::NodeQuestion;
use resp::Arg;

use crate::clock;
use crate::host::machine::Core;
use crate::node::Node;

const COMPACT: &[u8] = NodeQuestion::Compact.word();
const START: &[u8] = b"start";
const COMMITS: &[u8] = b"commits";
const FLOORS: &[u8] = b"floors";

/// Identifies the compaction that asks: its server, and a random number.
pub(super) type Token = (ServerId, u64);

/// The state with which a primary decides when each slot's commit point covers all writes that were
/// acknowledged before a compaction asked.
#[derive(Debug, Default)]
pub(super) struct CommitMarks {
    /// The last token of each server.
    tokens: BTreeMap<ServerId, u64>,
    /// For each slot, a note of the writes that must be committed before its commit point is
    /// reported. Every such mark was taken after all of `tokens` had arrived.
    marks: BTreeMap<SlotId, ListMark>,
}

pub(super) fn request_compactions(node: &Arc<Node>) {
    node.ask_others(&[COMPACT, START]);
}

/// Asks all primaries, including this server, to raise their tombstone floors soon. A floor is the
/// lsn below which a slot may forget its tombstones.
pub(super) fn hurry_floors(node: &Arc<Node>) {
    node.with_core(Core::hurry_floors);
    node.ask_others(&[COMPACT, FLOORS]);
}

/// Asks all primaries, including this server, for their commit points.
pub(super) fn commit_points(node: &Arc<Node>, token: Token) -> Vec<(SlotId, Lsn)> {
    let mut points = node.led_commit_points(token);
    for answer in node.ask_others(&[COMPACT, COMMITS, &token.to_bytes()]) {
        points.extend(Vec::<(SlotId, Lsn)>::from_bytes(&answer).unwrap_or_default());
    }
    points
}

impl Node {
    /// Handles a question from another server's compaction. Returns the answer, or `None` if `args`
    /// are malformed.
    pub fn hear_compaction(&self, args: &[Arg<'_>]) -> Option<Vec<u8>> {
        let (step, rest) = args.split_first()?;
        let mut points = Vec::new();
        match (&**step, rest) {
            (START, []) => self.compactions.request(),
            (FLOORS, []) => self.with_core(Core::hurry_floors),
            (COMMITS, [token]) => points = self.led_commit_points(Token::from_bytes(token)?),
            _ => return None,
        }
        Some(points.to_bytes())
    }

    /// Returns the commit points of the slots that this server leads. A slot is included only if
    /// its commit point covers all writes that were acknowledged before the token first arrived.
    fn led_commit_points(&self, (server, number): Token) -> Vec<(SlotId, Lsn)> {
        let map = self.map();
        let led = map.slots().filter(|(_, listed)| listed.primary_id() == Some(self.id));
        let led: Vec<SlotId> = led.map(|(slot, _)| slot).collect();
        let mut known =
            self.compactions.commit_marks.lock().unwrap_or_else(PoisonError::into_inner);
        if known.tokens.insert(server, number) != Some(number) {
            known.marks.clear();
        }
        self.inspect_stored(|machine, storage| {
            let now = clock::now();
            let mut points = Vec::new();
            for slot in led {
                let mark = known.marks.remove(&slot);
                let Some(mark) = mark.or_else(|| machine.mark_list(now, slot, storage)) else {
                    continue;
                };
                match machine.list_state(now, &mark) {
                    ListState::Ready => points.push((slot, machine.slot_status(now, slot).commit)),
                    ListState::Waits => {}
                    ListState::Refused => continue,
                }
                known.marks.insert(slot, mark);
            }
            points
        })
    }
}
