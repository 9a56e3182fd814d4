//! The keys that commands work on: the stored [`Records`], and a [`Keyspace`] with changes on top.

use std::sync::Arc;
use std::time::{Duration, Instant};

use budget::{Allowance, Exit};
use hashring::SlotId;
use names::{Deadlines, PagesId};
use resp::Writer;

use crate::call::{Call, Failure, Outcome};
use crate::command::Run;
use crate::events::KeyEvent;
use crate::events::log::EventLog;
use crate::execution::change::{Change, Current, Written};
use crate::execution::strings::execute_on_pages;
use crate::flag::Flag;
use crate::pubsub::envelope::Notice;
use crate::pubsub::subscriptions::Message;
use crate::server::Server;
use crate::survey::Inquiry;
use crate::types::collection::Database;

/// Longest reply to a request: about this long, since it may end with a large value.
pub const REPLY_LEN_MAX: usize = 512 << 20;

/// Most bytes that a request collects as changes.
pub(crate) const CHANGES_LEN_MAX: usize = 512 << 20;

/// What a request needs memory for, besides its changes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Use {
    /// The replies of the commands and scripts that have ended. No other runs now.
    Reply,
    /// The heap of the running script, between two of its commands.
    Script,
    /// The running command.
    Command,
}

/// The newest record of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Version {
    /// It rises with each write of the key. It is 0 if the key has no record.
    pub number: u64,
    /// Whether it is a value that has not expired.
    pub is_live: bool,
}

/// The stored records, which nobody else changes while a request runs. Any error ends the run.
pub trait Records {
    /// Gives a key's value to `look`.
    ///
    /// # Errors
    /// It cannot be read.
    fn read(&mut self, key: &[u8], look: &mut dyn FnMut(Option<Current<'_>>)) -> Outcome<()>;

    /// Does the same, but may give the [outline](names::outlined_len) of a long string.
    ///
    /// # Errors
    /// It cannot be read.
    #[doc(hidden)]
    fn read_outline(
        &mut self,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Outcome<()> {
        self.read(key, look)
    }

    /// Returns a key's newest record, without its value.
    ///
    /// # Errors
    /// It cannot be read.
    fn version(&mut self, key: &[u8], now_ms: u64) -> Outcome<Version>;

    /// Takes a change. It is called when the request has run, at most once for each key.
    fn write(&mut self, key: &[u8], written: Written);

    /// Says that the changes work a backlog off, so that a full disk takes them (R65).
    #[doc(hidden)]
    fn mark_as_drain(&mut self) {}

    /// Returns whether a database has reached its limit, and cannot evict (R93).
    #[doc(hidden)]
    fn is_over_limit(&self, _database: u8) -> bool {
        false
    }

    /// Returns whether keyspace notifications are on.
    #[doc(hidden)]
    fn wants_events(&self) -> bool {
        false
    }

    /// Returns whether they are for the class with this letter.
    #[doc(hidden)]
    fn wants_class(&self, _class: u8) -> bool {
        self.wants_events()
    }

    /// Takes the next event of the changes.
    #[doc(hidden)]
    fn announce(&mut self, _event: KeyEvent<'_>) {}

    /// Says that the changes have too many events to announce.
    #[doc(hidden)]
    fn lose_events(&mut self) {}

    /// Returns a version that every later write of the key will exceed, although it has no value now.
    fn mark(&self, _key: &[u8]) -> u64 {
        0
    }

    /// Returns the deadlines of a key's stored value, even if they have passed.
    ///
    /// # Errors
    /// It cannot be read.
    #[doc(hidden)]
    fn deadlines(&mut self, _key: &[u8]) -> Outcome<Deadlines> {
        Ok(Deadlines::default())
    }

    /// Returns whether a value with this deadline may be deleted for good.
    #[doc(hidden)]
    fn may_delete_expired(&self, _expires_at_ms: u64) -> bool {
        false
    }

    /// Returns the slot of a key.
    #[doc(hidden)]
    fn slot_of(&self, key: &[u8]) -> SlotId {
        names::token_of(key).slot()
    }

    /// Says that these pages will probably be read next, in this order.
    #[doc(hidden)]
    fn read_ahead(&mut self, _id: PagesId, _numbers: &[u64]) {}

    /// Says that the request now needs `len` bytes of memory in all.
    ///
    /// # Errors
    /// The memory is not free.
    #[doc(hidden)]
    fn reserve(&mut self, _len: usize) -> Outcome<()> {
        Ok(())
    }

    /// Says that the request cannot end here: it needs more time, or its client's own server. Returns
    /// whether it will get that. This run then counts for nothing.
    fn leave(&mut self) -> bool {
        false
    }

    /// Does the same, and says why.
    #[doc(hidden)]
    fn exit(&mut self, _why: Exit) -> bool {
        self.leave()
    }

    /// Returns what the run may spend.
    #[doc(hidden)]
    fn allowance(&self) -> &Allowance {
        &Allowance::NOT_LONG
    }

    /// Notes the processor time that the run's scripts have taken.
    #[doc(hidden)]
    fn note_script_time(&mut self, _time: Duration) {}

    /// Gives the client's server to `ask`, which may wait for other servers (R88). Records that
    /// belong to no server do not call it.
    ///
    /// # Errors
    /// This run may not wait, and counts for nothing.
    #[doc(hidden)]
    fn ask_servers(&mut self, _why: Exit, _ask: &mut dyn FnMut(&mut dyn Server)) -> Outcome<()> {
        Ok(())
    }

    /// Returns when the run's batch got its locks. What was counted since then is recent enough.
    #[doc(hidden)]
    fn locked_at(&self) -> Option<Instant> {
        None
    }

    /// Returns what blocked clients want of a key (R90).
    #[doc(hidden)]
    fn awaited(&self, _key: &[u8]) -> Vec<Arc<[u8]>> {
        Vec::new()
    }
}

/// A question for all servers.
pub(crate) type Ask<'q> = &'q mut dyn FnMut(&mut Inquiry<'_>) -> Outcome<()>;

/// A look at the present value of a key.
pub(crate) type Look<'l> = &'l mut dyn FnMut(Option<Current<'_>>) -> Change;

/// Keys that a command can read and change, by their [names].
pub(crate) trait Keyspace {
    /// Gives a key's value to `look`, which returns the key's change.
    fn look_at(&mut self, key: &[u8], look: Look<'_>) -> Outcome<()>;

    /// Gives a key's value to `look`, or only the [outline](names::outlined_len) of a long string.
    fn read_outline(
        &mut self,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Outcome<()>;

    /// Gives a page's bytes to `look`, if there is such a page.
    fn read_page(&mut self, name: &[u8], look: &mut dyn FnMut(&[u8])) -> Outcome<()>;

    /// Returns whether a key has a value, without reading it.
    fn has_value(&mut self, key: &[u8], now_ms: u64) -> Outcome<bool>;

    /// Replaces or deletes a key's value, without reading it.
    fn put(&mut self, key: &[u8], written: Written) -> Outcome<()>;

    /// Moves the value of `from`, with its expiry, to another key.
    fn rename(&mut self, from: &[u8], to: &[u8]) -> Outcome<()>;

    /// Returns an id for pages of the collection `owner`, which no record has yet.
    fn new_pages_id(&mut self, owner: &[u8]) -> PagesId;

    /// Says that these pages will probably be read next, in this order.
    fn read_ahead(&mut self, id: PagesId, numbers: &[u64]);

    /// Says that `len` bytes of a string in pages are about to be read or written. They count like
    /// pages that are read, zeros too, so it fails if the run must leave its way (R53).
    fn expect_string(&mut self, len: usize) -> Outcome<()>;

    /// Says how much memory a part of the request needs now. It fails if the request is refused as
    /// a whole, for this reason or an earlier one.
    fn reserve(&mut self, part: Use, len: usize) -> Outcome<()>;

    /// Returns the run's events, if keyspace notifications are on.
    fn event_log(&mut self) -> Option<&mut EventLog>;

    /// Adds a notice. It is undone like a change.
    fn emit(&mut self, notice: Notice);

    /// Adds the notice of a message. The reply has its number of receivers at `count_offset`.
    fn publish(&mut self, message: Message<'_>, count_offset: Option<usize>) -> Outcome<()>;

    /// Checks that a script may give a command.
    fn admit(&self, _call: &Call<'_>) -> Outcome<()> {
        Ok(())
    }

    /// Executes a command about all servers, from the request's [survey](crate::survey).
    fn survey(&mut self, call: &Call<'_>, out: &mut Writer<'_>) -> Outcome<()>;

    /// Waits while `ask` fetches answers for that survey. A failure refuses the whole request.
    fn inquire(&mut self, ask: Ask<'_>) -> Outcome<()>;

    /// Returns how many subscribers of all servers a message will reach.
    fn receiver_count(&mut self, message: Message<'_>) -> Outcome<i64>;

    /// Takes a command's error. Some refuse the whole request, even if a script catches them.
    fn note_failure(&mut self, failure: &Failure);

    /// Marks the present state, so that the changes that follow can be undone. Marks do not nest.
    fn set_savepoint(&mut self);

    /// Keeps or undoes the changes since the savepoint.
    fn end_savepoint(&mut self, is_undone: bool);
}

/// Returns the error for a reply that is too long.
pub(crate) fn too_long() -> Failure {
    format!("ERR a reply has at most {REPLY_LEN_MAX} bytes").into()
}

/// A keyspace that refuses a key if `check` does, and a script's command if `admit` does.
pub(crate) struct Guarded<'a, C> {
    pub(crate) keyspace: &'a mut dyn Keyspace,
    pub(crate) check: C,
    pub(crate) admit: &'a dyn Fn(&Call<'_>) -> Outcome<()>,
}

impl<C: Fn(&[u8]) -> Outcome<()>> Keyspace for Guarded<'_, C> {
    fn look_at(&mut self, key: &[u8], look: Look<'_>) -> Outcome<()> {
        (self.check)(key)?;
        self.keyspace.look_at(key, look)
    }

    fn read_outline(
        &mut self,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Outcome<()> {
        (self.check)(key)?;
        self.keyspace.read_outline(key, look)
    }

    fn read_page(&mut self, name: &[u8], look: &mut dyn FnMut(&[u8])) -> Outcome<()> {
        (self.check)(name)?;
        self.keyspace.read_page(name, look)
    }

    fn has_value(&mut self, key: &[u8], now_ms: u64) -> Outcome<bool> {
        (self.check)(key)?;
        self.keyspace.has_value(key, now_ms)
    }

    fn put(&mut self, key: &[u8], written: Written) -> Outcome<()> {
        (self.check)(key)?;
        self.keyspace.put(key, written)
    }

    fn rename(&mut self, from: &[u8], to: &[u8]) -> Outcome<()> {
        [from, to].into_iter().try_for_each(&self.check)?;
        self.keyspace.rename(from, to)
    }

    fn new_pages_id(&mut self, owner: &[u8]) -> PagesId {
        self.keyspace.new_pages_id(owner)
    }

    fn read_ahead(&mut self, id: PagesId, numbers: &[u64]) {
        self.keyspace.read_ahead(id, numbers);
    }

    fn expect_string(&mut self, len: usize) -> Outcome<()> {
        self.keyspace.expect_string(len)
    }

    fn reserve(&mut self, part: Use, len: usize) -> Outcome<()> {
        self.keyspace.reserve(part, len)
    }

    fn event_log(&mut self) -> Option<&mut EventLog> {
        self.keyspace.event_log()
    }

    fn emit(&mut self, notice: Notice) {
        self.keyspace.emit(notice);
    }

    /// A channel is checked like a key. The number goes to the script, not into the reply.
    fn publish(&mut self, message: Message<'_>, _: Option<usize>) -> Outcome<()> {
        (self.check)(message.channel)?;
        self.keyspace.publish(message, None)
    }

    fn admit(&self, call: &Call<'_>) -> Outcome<()> {
        (self.admit)(call)?;
        self.keyspace.admit(call)
    }

    fn survey(&mut self, call: &Call<'_>, out: &mut Writer<'_>) -> Outcome<()> {
        self.keyspace.survey(call, out)
    }

    fn inquire(&mut self, ask: Ask<'_>) -> Outcome<()> {
        self.keyspace.inquire(ask)
    }

    fn receiver_count(&mut self, message: Message<'_>) -> Outcome<i64> {
        self.keyspace.receiver_count(message)
    }

    fn note_failure(&mut self, failure: &Failure) {
        self.keyspace.note_failure(failure);
    }

    fn set_savepoint(&mut self) {
        self.keyspace.set_savepoint();
    }

    fn end_savepoint(&mut self, is_undone: bool) {
        self.keyspace.end_savepoint(is_undone);
    }
}

/// Executes a command: appends the reply, and changes the keyspace.
pub(crate) fn execute(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Vec<u8>) {
    let begin = out.len();
    // Scripts and transactions can ask for one large value a thousand times.
    let checked = if begin > REPLY_LEN_MAX { Err(too_long()) } else { call.check_lengths() };
    let checked = checked.and_then(|()| call.check_level());
    let done = checked.and_then(|()| match call.command.run {
        Run::One(_) => execute_one(call, keyspace, out),
        Run::Keys(run) => run(call, keyspace, &mut Writer::new(out, call.cx.protocol)),
        Run::Collections(run) => Database::with(call.collection_cx(), keyspace, |database| {
            run(call, database, &mut Writer::new(out, call.cx.protocol))
        }),
        Run::Plain(run) => run(call, &mut Writer::new(out, call.cx.protocol)),
        Run::Session(_) if call.command.surveyed.is_some() => {
            keyspace.survey(call, &mut Writer::new(out, call.cx.protocol))
        }
        Run::Session(_) => {
            Err(format!("ERR {} is not supported in scripts", call.command.name).into())
        }
    });
    if let Some(log) = keyspace.event_log() {
        log.end_command(call);
    }
    if let Err(Failure(text)) = done.inspect_err(|failure| keyspace.note_failure(failure)) {
        out.truncate(begin);
        Writer::new(out, call.cx.protocol).error(text.as_bytes());
    }
}

fn execute_one(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Vec<u8>) -> Outcome<()> {
    let key = &*call.cx.name(call.key());
    if let Some((value, expires_at_ms)) = call.as_put() {
        out.extend_from_slice(b"+OK\r\n");
        return keyspace.put(key, Some((value.to_vec(), expires_at_ms)));
    }
    if call.command.is(Flag::NoValue) {
        return keyspace.read_outline(key, &mut |current| _ = call.change(current, out));
    }
    if !call.command.is(Flag::Blind) {
        let mut needs_pages = false;
        keyspace.look_at(key, &mut |current| match call.change(current, out) {
            Change::NeedsPages => {
                needs_pages = true;
                Change::Same
            }
            change => change,
        })?;
        return if needs_pages { execute_on_pages(call, keyspace, out) } else { Ok(()) };
    }
    let current = keyspace.has_value(key, call.cx.now_ms)?.then_some(Current::UNSEEN);
    call.change(current, out).into_written(current).map_or(Ok(()), |it| keyspace.put(key, it))
}
