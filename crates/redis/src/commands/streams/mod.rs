//! Commands for streams.
//!
//! | file | what it does |
//! |---|---|
//! | `entries` | adds, deletes and lists entries |
//! | `read` | `XREAD` and `XREADGROUP` |
//! | `xgroup`, `pending`, `xinfo` | manages groups; acknowledges and claims entries; describes it all |
//!
//! **Owns** no state.
//!
//! **May call** `members/`, and `types/`, which has the stored form.

mod entries;
mod pending;
mod read;
#[cfg(test)]
mod tests;
mod xgroup;
mod xinfo;

use crate::call::{Call, Failure};
use crate::command::Run::Collections;
use crate::command::{Command, command};
use crate::types::stream::group::NAME_LEN_MAX;
use crate::types::tree::Order::{Ascending, Descending};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("xack", -4, "write fast", (1, 1, 1), Collections(pending::xack), "stream 5.0.0", "Acknowledges pending entries of a group").only_writes().repeated(|call| (call.args.len() == 4).then_some(b":1\r\n")),
    command("xadd", -5, "write denyoom fast", (1, 1, 1), Collections(entries::xadd), "stream 5.0.0", "Adds an entry to a stream").only_writes(),
    command("xautoclaim", -6, "write fast", (1, 1, 1), Collections(pending::xautoclaim), "stream 6.2.0", "Gives a consumer the next pending entries that are idle"),
    command("xclaim", -6, "write fast", (1, 1, 1), Collections(pending::xclaim), "stream 5.0.0", "Gives a consumer the named pending entries"),
    command("xdel", -3, "write fast", (1, 1, 1), Collections(entries::xdel), "stream 5.0.0", "Deletes entries of a stream").only_writes().repeated(super::members::counts_one),
    command("xgroup|create", -5, "write denyoom", (2, 2, 1), Collections(xgroup::create), "stream 5.0.0", "Creates a group").only_writes().confirms_its_change(),
    command("xgroup|createconsumer", 5, "write denyoom", (2, 2, 1), Collections(xgroup::create_consumer), "stream 6.2.0", "Adds a consumer to a group").only_writes().counts_its_change(),
    command("xgroup|delconsumer", 5, "write", (2, 2, 1), Collections(xgroup::delete_consumer), "stream 5.0.0", "Deletes a consumer and its pending entries").only_writes(),
    command("xgroup|destroy", 4, "write", (2, 2, 1), Collections(xgroup::destroy), "stream 5.0.0", "Deletes a group").only_writes().counts_its_change(),
    command("xgroup|setid", -5, "write", (2, 2, 1), Collections(xgroup::set_id), "stream 5.0.0", "Sets the last id that a group was given").only_writes().confirms_its_change(),
    command("xinfo|consumers", 4, "readonly", (2, 2, 1), Collections(xinfo::consumers), "stream 5.0.0", "Describes the consumers of a group"),
    command("xinfo|groups", 3, "readonly", (2, 2, 1), Collections(xinfo::groups), "stream 5.0.0", "Describes the groups of a stream"),
    command("xinfo|stream", -3, "readonly", (2, 2, 1), Collections(xinfo::stream), "stream 5.0.0", "Describes a stream"),
    command("xlen", 2, "readonly fast", (1, 1, 1), Collections(entries::xlen), "stream 5.0.0", "Counts the entries of a stream"),
    command("xpending", -3, "readonly", (1, 1, 1), Collections(pending::xpending), "stream 5.0.0", "Describes the entries that a group has not acknowledged"),
    command("xrange", -4, "readonly", (1, 1, 1), Collections(|call, db, out| entries::xrange(call, db, out, Ascending)), "stream 5.0.0", "Returns the entries between two ids"),
    command("xread", -4, "readonly blocking movablekeys", (0, 0, 0), Collections(read::read), "stream 5.0.0", "Returns the entries after an id, or waits for some").more_keys(read::keys).blocks(read::wait).pins(read::pin),
    command("xreadgroup", -7, "write blocking movablekeys", (0, 0, 0), Collections(read::read), "stream 5.0.0", "Gives a consumer new entries or its pending ones, or waits for some").more_keys(read::keys).blocks(read::wait),
    command("xrevrange", -4, "readonly", (1, 1, 1), Collections(|call, db, out| entries::xrange(call, db, out, Descending)), "stream 5.0.0", "Returns the entries between two ids, the last one first"),
    command("xsetid", -3, "write denyoom fast", (1, 1, 1), Collections(entries::xsetid), "stream 5.0.0", "Sets the last id of a stream").only_writes().confirms_its_change(),
    command("xtrim", -4, "write", (1, 1, 1), Collections(entries::xtrim), "stream 5.0.0", "Deletes the oldest entries of a stream").only_writes(),
];

impl Call<'_> {
    /// Returns an argument as a count. A negative one is zero.
    fn clamped(&self, index: usize) -> Result<usize, Failure> {
        self.integer(index).map(|number| number.try_into().unwrap_or(0))
    }

    /// Returns the beginning of an argument for the text of an error.
    fn shown(&self, index: usize) -> String {
        let arg = self.arg(index);
        String::from_utf8_lossy(arg.get(..NAME_LEN_MAX).unwrap_or(arg)).into_owned()
    }

    /// Returns the error for options that a subcommand does not have.
    fn wrong_options(&self) -> Failure {
        let family = self.command.name.split('|').next().unwrap_or_default().to_uppercase();
        let text = "ERR unknown subcommand or wrong number of arguments for";
        format!("{text} '{}'. Try {family} HELP.", self.shown(0)).into()
    }
}

/// Returns a count for which zero means that there is no limit.
fn limit(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}
