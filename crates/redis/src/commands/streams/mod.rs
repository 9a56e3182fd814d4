//! Commands for streams.
//!
//! | file | what it does |
//! |---|---|
//! | `entries` | adds, deletes and lists entries |
//! | `references` | deletes entries with regard to the groups that refer to them |
//! | `read` | `XREAD` and `XREADGROUP` |
//! | `xgroup`, `pending`, `xinfo` | manages groups; acknowledges and claims entries; describes streams and groups |
//!
//! **Owns** no state.
//!
//! **May call** `members/`, and the crate `collections`, which defines the stored form.

mod entries;
mod pending;
mod read;
mod references;
#[cfg(test)]
mod tests;
mod xgroup;
mod xinfo;

use collections::stream::group::NAME_LEN_MAX;
use collections::tree::Order::{Ascending, Descending};

use crate::base::failure::Failure;
use crate::base::flag::Flag::{Blocking, DenyOom, Fast, MovableKeys, ReadOnly, Write};
use crate::base::flag::Group;
use crate::call::Call;
use crate::command::Run::Collections;
use crate::command::{Command, command};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("xack", -4, &[Write, Fast], (1, 1, 1), Collections(pending::xack), Group::Stream.since("5.0.0"), "Acknowledges pending entries of a group").only_writes().repeated(|call| (call.args.len() == 4).then_some(b":1\r\n")).without_event(),
    command("xackdel", -6, &[Write, Fast], (1, 1, 1), Collections(references::xackdel), Group::Stream.since("8.2.0"), "Acknowledges pending entries of a group, and deletes them").only_writes().without_event(),
    command("xadd", -5, &[Write, DenyOom, Fast], (1, 1, 1), Collections(entries::xadd), Group::Stream.since("5.0.0"), "Adds an entry to a stream").only_writes(),
    command("xautoclaim", -6, &[Write, Fast], (1, 1, 1), Collections(pending::xautoclaim), Group::Stream.since("6.2.0"), "Gives a consumer the next pending entries that are idle").without_event(),
    command("xclaim", -6, &[Write, Fast], (1, 1, 1), Collections(pending::xclaim), Group::Stream.since("5.0.0"), "Gives a consumer the named pending entries").without_event(),
    command("xdel", -3, &[Write, Fast], (1, 1, 1), Collections(entries::xdel), Group::Stream.since("5.0.0"), "Deletes entries of a stream").only_writes().repeated(super::members::counts_one),
    command("xdelex", -5, &[Write, Fast], (1, 1, 1), Collections(references::xdelex), Group::Stream.since("8.2.0"), "Deletes entries of a stream, with regard to its groups").only_writes().without_event(),
    command("xgroup|create", -5, &[Write, DenyOom], (2, 2, 1), Collections(xgroup::create), Group::Stream.since("5.0.0"), "Creates a group").only_writes().confirms_its_change().events(|it| it.edited("xgroup-create")),
    command("xgroup|createconsumer", 5, &[Write, DenyOom], (2, 2, 1), Collections(xgroup::create_consumer), Group::Stream.since("6.2.0"), "Adds a consumer to a group").only_writes().counts_its_change().without_event(),
    command("xgroup|delconsumer", 5, &[Write], (2, 2, 1), Collections(xgroup::delete_consumer), Group::Stream.since("5.0.0"), "Deletes a consumer and its pending entries").only_writes().events(|it| it.edited("xgroup-delconsumer")),
    command("xgroup|destroy", 4, &[Write], (2, 2, 1), Collections(xgroup::destroy), Group::Stream.since("5.0.0"), "Deletes a group").only_writes().counts_its_change().events(|it| it.edited("xgroup-destroy")),
    command("xgroup|setid", -5, &[Write], (2, 2, 1), Collections(xgroup::set_id), Group::Stream.since("5.0.0"), "Sets the last id that a group was given").only_writes().confirms_its_change().events(|it| it.edited("xgroup-setid")),
    command("xinfo|consumers", 4, &[ReadOnly], (2, 2, 1), Collections(xinfo::consumers), Group::Stream.since("5.0.0"), "Describes the consumers of a group"),
    command("xinfo|groups", 3, &[ReadOnly], (2, 2, 1), Collections(xinfo::groups), Group::Stream.since("5.0.0"), "Describes the groups of a stream"),
    command("xinfo|stream", -3, &[ReadOnly], (2, 2, 1), Collections(xinfo::stream), Group::Stream.since("5.0.0"), "Describes a stream"),
    command("xlen", 2, &[ReadOnly, Fast], (1, 1, 1), Collections(entries::xlen), Group::Stream.since("5.0.0"), "Counts the entries of a stream"),
    command("xpending", -3, &[ReadOnly], (1, 1, 1), Collections(pending::xpending), Group::Stream.since("5.0.0"), "Describes the entries that a group has not acknowledged"),
    command("xrange", -4, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| entries::xrange(call, db, out, Ascending)), Group::Stream.since("5.0.0"), "Returns the entries between two ids"),
    command("xread", -4, &[ReadOnly, Blocking, MovableKeys], (0, 0, 0), Collections(read::read), Group::Stream.since("5.0.0"), "Returns the entries after an id, or waits for some").more_keys(read::keys).blocks(read::wait).pins(read::pin),
    command("xreadgroup", -7, &[Write, Blocking, MovableKeys], (0, 0, 0), Collections(read::read), Group::Stream.since("5.0.0"), "Gives a consumer new entries or its pending ones, or waits for some").more_keys(read::keys).blocks(read::wait).without_event(),
    command("xrevrange", -4, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| entries::xrange(call, db, out, Descending)), Group::Stream.since("5.0.0"), "Returns the entries between two ids, the last one first"),
    command("xsetid", -3, &[Write, DenyOom, Fast], (1, 1, 1), Collections(entries::xsetid), Group::Stream.since("5.0.0"), "Sets the last id of a stream").only_writes().confirms_its_change(),
    command("xtrim", -4, &[Write], (1, 1, 1), Collections(entries::xtrim), Group::Stream.since("5.0.0"), "Deletes the oldest entries of a stream").only_writes(),
];

impl Call<'_> {
    /// Parses an argument as a count. A negative count becomes zero.
    fn clamped(&self, index: usize) -> Result<usize, Failure> {
        self.integer(index).map(|number| number.try_into().unwrap_or(0))
    }

    /// Returns an argument, truncated for use in an error message.
    fn shown(&self, index: usize) -> String {
        let arg = self.arg(index);
        String::from_utf8_lossy(arg.get(..NAME_LEN_MAX).unwrap_or(arg)).into_owned()
    }
}

/// Converts a count to a limit. Zero means unlimited.
fn limit(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}
