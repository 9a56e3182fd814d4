//! Turns each try of a blocking command into ordinary, non-blocking requests. A client tries once
//! when its command arrives, and again after each *hint* that a key may have received a value.
//!
//! Each pop names a single key, because keys of several slots would need a transaction. A command
//! with several keys first *probes* them to find the first key that exists, using reads that any
//! copy can answer. A pop after a wait also counts the remaining elements, so that the same number
//! of clients can be woken together.
//!
//! After a client finds the first key that exists, it reads the keys before that key again. A woken
//! client also reads each earlier key for which it is first in the queue. Without these reads, a
//! client could pop from the second of two keys that one transaction fills (R57).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use resp::{Arg, parse_integer};

use crate::base::failure::{NOT_EXECUTED, WRONG_TYPE};
use crate::base::flag::Group;
use crate::base::refusals::{AFTER_FAILURE, OCCUPIED};
use crate::call::Call;
use crate::commands::keys::EXISTS;
use crate::connection::session::Session;
use crate::host::{Connection, Retries};
use crate::run_state::request::{EXEC, Multi, MultiStep, Request};
use crate::waiters::queues::{Leaving, Wanted};

/// Maximum number of keys that a server probes in one round. An unavailable key would fail all
/// later rounds of the same request, so longer lists are split.
const PROBED_COUNT_MAX: usize = 128;

/// How long a try waits for a key that a long transaction keeps locked. Other commands wait equally
/// long.
const OCCUPIED_MAX: Duration = Duration::from_secs(60);

impl Call<'_> {
    pub(super) fn wanted(&self) -> Wanted {
        match self.command.origin.group {
            Group::List => Wanted::List,
            Group::Stream => match self.consumer_group() {
                Some(_) if mutant!("one queue for all consumer groups") => Wanted::Group([].into()),
                Some(name) => Wanted::Group(name.into()),
                None => Wanted::Stream,
            },
            _ => Wanted::SortedSet,
        }
    }

    /// Returns whether the command moves an element from its first key to its second.
    fn is_move(&self) -> bool {
        self.command.keys == (1, 2, 1)
    }

    /// Returns whether the command removes an element, so that afterwards only the reply contains
    /// it.
    pub(super) fn is_removal(&self) -> bool {
        self.command.origin.group != Group::Stream && !self.is_move()
    }

    pub(super) fn awaited_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.named_keys().take(if self.is_move() { 1 } else { usize::MAX })
    }

    /// Rewrites a multi-key pop as a pop from `key` alone. The keys follow the command's name, or
    /// the argument that counts them.
    fn for_key<'c>(&'c self, key: &'c [u8]) -> Call<'c> {
        let (start, end, words) = match self.command.more_keys.map(|more_keys| more_keys(self)) {
            Some(keys) => (keys.start - 1, keys.end, &[b"1", key][..]),
            None => (1, self.args.len() - 1, &[key][..]),
        };
        let (before, after) = ((0..start).map(|at| self.arg(at)), self.args_from(end));
        let args = before.chain(words.iter().copied()).chain(after.iter().map(|arg| &**arg));
        Call {
            command: self.command,
            args: args.map(Arg::from).collect(),
            cx: self.cx,
            script: None,
        }
    }
}

/// The outcome of one try.
pub(super) enum Tried {
    Reply(Vec<u8>, Leaving),
    Nothing,
    /// A key is unavailable for now.
    Refused,
    Gone,
}

impl Tried {
    fn of(reply: Vec<u8>, leaving: Leaving) -> Self {
        match &reply[..] {
            b"*-1\r\n" | b"$-1\r\n" | b"_\r\n" => Self::Nothing,
            _ => Self::Reply(reply, leaving),
        }
    }
}

/// A key that a client waits for, with its position among the awaited keys.
#[derive(Clone, Copy)]
struct Awaited<'k> {
    index: usize,
    key: &'k [u8],
}

fn awaited<'c>(call: &'c Call<'_>) -> impl Iterator<Item = Awaited<'c>> {
    call.awaited_keys().enumerate().map(|(index, key)| Awaited { index, key })
}

impl Session {
    /// Makes the first try of a newly arrived command, on all of its keys.
    pub(super) fn try_first(
        &self,
        call: &Call<'_>,
        ends_at: Option<Instant>,
        connection: &mut dyn Connection,
    ) -> Tried {
        let is_pop = call.command.origin.group != Group::Stream;
        if !is_pop || call.awaited_keys().nth(1).is_none() || !connection.servers().is_cluster() {
            return try_once(|| self.request_of(call.clone(), None), connection);
        }
        let keys: Vec<_> = awaited(call).collect();
        let probed = probe(&keys, call, ends_at, connection);
        pop_first(probed, call, ends_at, connection, |from, connection| {
            try_once(|| self.request_of(call.for_key(from.key), None), connection)
        })
    }

    /// Tries the command again, on the awaited keys whose positions are in `due`.
    pub(super) fn try_again(
        &self,
        call: &Call<'_>,
        due: &BTreeSet<usize>,
        ends_at: Option<Instant>,
        connection: &mut dyn Connection,
    ) -> Tried {
        if call.command.origin.group == Group::Stream {
            return try_once(|| self.request_of(call.clone(), None), connection);
        }
        if call.is_move() {
            return self.pop_and_count(
                call.clone(),
                Awaited { index: 0, key: call.key() },
                connection,
            );
        }
        let keys = awaited(call).filter(|it| due.contains(&it.index)).collect();
        let probed = probe_after_hint(keys, call, ends_at, connection);
        pop_first(probed, call, ends_at, connection, |from, connection| {
            match self.pop_and_count(call.for_key(from.key), from, connection) {
                // As in Redis, a wait does not end when its key changes type.
                Tried::Reply(reply, _) if is_error(&reply, WRONG_TYPE) => Tried::Nothing,
                tried => tried,
            }
        })
    }

    /// Pops from one key and counts its remaining elements, in one `MULTI`.
    fn pop_and_count(
        &self,
        pop: Call<'_>,
        from: Awaited<'_>,
        connection: &mut dyn Connection,
    ) -> Tried {
        let name = if pop.command.origin.group == Group::List { "llen" } else { "zcard" };
        let Some(command) = pop.cx.table.find(name.as_bytes()) else {
            unreachable!("{name} has a row")
        };
        let cx = pop.cx;
        let both = || {
            let steps =
                [pop.clone(), Call::of(command, [from.key], cx)].map(MultiStep::Call).into();
            let multi = Box::new(Multi { watched: Vec::new(), steps });
            self.request_of(Call::of(&EXEC, [], cx), Some(multi))
        };
        let tried = try_once(both, connection);
        let Tried::Reply(mut reply, _) = tried else { return tried };
        let leaving = match take_count(&mut reply) {
            Some(rest_count) => Leaving::Popped { index: from.index, rest_count },
            None => Leaving::Unserved,
        };
        Tried::of(reply, leaving)
    }
}

/// Takes the combined reply to a `MULTI` of a pop and a count. Leaves only the pop's reply in
/// `replies`, and returns the count. An error for the whole `MULTI` is left unchanged.
fn take_count(replies: &mut Vec<u8>) -> Option<usize> {
    const HEAD: &[u8] = b"*2\r\n";
    let both = replies.strip_prefix(HEAD)?.strip_suffix(b"\r\n")?;
    // The second reply is a number or an error, so it is a single line.
    let (first, second) = both.split_at(memchr::memrchr(b'\n', both)? + 1);
    let count = second.strip_prefix(b":").and_then(parse_integer);
    replies.truncate(HEAD.len() + first.len());
    replies.drain(..HEAD.len());
    count?.try_into().ok()
}

/// Pops from the first of the probed keys that has an element. Absent keys are skipped: a key that
/// gets a value later triggers a hint.
fn pop_first<'k>(
    Probed { mut present, mut absent }: Probed<'k>,
    call: &Call<'_>,
    ends_at: Option<Instant>,
    connection: &mut dyn Connection,
    pop: impl Fn(Awaited<'k>, &mut dyn Connection) -> Tried,
) -> Tried {
    // The probes are unordered, so a transaction may have committed between two of them. Re-read
    // the absent keys that precede the first present key, until all of them are still absent.
    while let Some(first) = present.first()
        && !mutant!("a pop from a later key without a second look")
    {
        absent.retain(|it| it.index < first.index);
        let again = probe(&absent, call, ends_at, connection);
        if again.present.is_empty() {
            break;
        }
        present.splice(..0, again.present);
        absent = again.absent;
    }
    for from in present {
        match pop(from, connection) {
            // Stop at the timeout: each further key could take equally long to be refused.
            Tried::Refused if is_timed_out(ends_at, connection) => break,
            Tried::Nothing | Tried::Refused => {}
            tried => return tried,
        }
    }
    Tried::Nothing
}

/// The result of a probe. Both lists keep the order of the keys, and omit unavailable keys.
#[derive(Default)]
struct Probed<'k> {
    present: Vec<Awaited<'k>>,
    absent: Vec<Awaited<'k>>,
}

fn is_timed_out(ends_at: Option<Instant>, connection: &dyn Connection) -> bool {
    ends_at.is_some_and(|at| at <= connection.now())
}

/// Checks which keys have a value. A key with a permanent error counts as present, so that its pop
/// reports the error.
fn probe<'k>(
    keys: &[Awaited<'k>],
    call: &Call<'_>,
    ends_at: Option<Instant>,
    connection: &mut dyn Connection,
) -> Probed<'k> {
    let mut probed = Probed::default();
    for keys in keys.chunks(PROBED_COUNT_MAX) {
        let questions = keys.iter().map(|it| Request::of(Call::of(&EXISTS, [it.key], call.cx)));
        let mut was_refused = false;
        for (key, reply) in keys.iter().zip(connection.execute(questions.collect(), Retries::Brief))
        {
            if reply == b":0\r\n" {
                probed.absent.push(*key);
            } else if reply.strip_prefix(b"-").is_some_and(is_transient) {
                was_refused = true;
            } else {
                probed.present.push(*key);
            }
        }
        if was_refused {
            // An empty wait restarts the timeout of the connection's requests, so that the next
            // requests get their full time.
            connection.wait(&mut || {});
            // Stop at the client's timeout: each further round could take equally long to be
            // refused.
            if is_timed_out(ends_at, connection) {
                break;
            }
        }
    }
    probed
}

/// Probes the keys of a woken client, starting with the last key, which has probably received a
/// value. If it has, the other keys count as absent without a probe, because [`pop_first`] reads
/// them again in any case.
fn probe_after_hint<'k>(
    mut keys: Vec<Awaited<'k>>,
    call: &Call<'_>,
    ends_at: Option<Instant>,
    connection: &mut dyn Connection,
) -> Probed<'k> {
    let last = keys.split_off(keys.len().saturating_sub(1));
    if keys.is_empty() {
        return Probed { present: last, absent: keys };
    }
    let present = probe(&last, call, ends_at, connection).present;
    if present.is_empty() {
        probe(&keys, call, ends_at, connection)
    } else {
        Probed { present, absent: keys }
    }
}

/// Makes one try. As in Redis, the try waits for a slow script that has locked its key, even past
/// the client's timeout. Otherwise the client would conclude that the key is empty.
fn try_once<'r>(request: impl Fn() -> Request<'r>, connection: &mut dyn Connection) -> Tried {
    if connection.has_client_ended() && !mutant!("a pop for a client that has gone") {
        return Tried::Gone;
    }
    let ends_at = connection.now() + OCCUPIED_MAX;
    loop {
        let reply = connection.execute(vec![request()], Retries::Brief).pop().unwrap_or_default();
        // A primary refuses the try of a disconnected client with this error. Report the client as
        // gone, so that its turn passes to the next client.
        if is_error(&reply, AFTER_FAILURE) && connection.has_client_ended() {
            return Tried::Gone;
        }
        if !reply.strip_prefix(b"-").is_some_and(is_transient) {
            return Tried::of(reply, Leaving::Served);
        }
        // The error is transient: the request was not executed, and the client is willing to wait,
        // so the client does not see the error. Its other keys may still be served.
        connection.wait(&mut || {});
        // Check for a disconnect again, because a group of requests that share a commit also
        // refuses the try of a disconnected client (R67).
        if connection.has_client_ended() {
            return Tried::Gone;
        }
        if !is_occupied(&reply) || connection.now() >= ends_at {
            return Tried::Refused;
        }
    }
}

/// Returns whether an error says that the request was not executed, and that a later try may
/// succeed.
pub(super) fn is_transient(error: &[u8]) -> bool {
    error.starts_with(b"TRYAGAIN ")
        || error.starts_with(NOT_EXECUTED.as_bytes())
            && !error.starts_with(AFTER_FAILURE.as_bytes())
}

/// Returns whether a refusal names a long transaction as its cause, whatever the error's prefix.
fn is_occupied(reply: &[u8]) -> bool {
    reply.trim_ascii_end().ends_with(OCCUPIED.trim_start_matches("TRYAGAIN").as_bytes())
}

fn is_error(reply: &[u8], beginning: &str) -> bool {
    reply.strip_prefix(b"-").is_some_and(|text| text.starts_with(beginning.as_bytes()))
}
