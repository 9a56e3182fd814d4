//! Commands for sorted sets. The commands that sorted sets share with other types are implemented
//! in `members`.
//!
//! `updates` implements the commands that add and pop. `ranges` implements the commands that select
//! by rank, score or name.
//!
//! **Owns** no state.
//!
//! **May call** `members/`, and the crate `collections`, which defines the stored form.

mod ranges;
mod updates;

use collections::collection::Kind::SortedSet;
use collections::tree::Order::{Ascending, Descending};
use ranges::By::{Name, Rank, Score};

use super::members::algebra::Operation::{Difference, Intersection, Union};
use super::members::algebra::Output::{Count, Reply, Store};
use super::members::algebra::{of_sorted_sets, store_use};
use super::members::scan::scan;
use super::members::{self, counts_one, random};
use crate::base::flag::Flag::{Blocking, DenyOom, Fast, MovableKeys, ReadOnly, Write};
use crate::base::flag::Group;
use crate::command::Run::Collections;
use crate::command::{Command, command};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("bzmpop", -5, &[Write, Blocking, MovableKeys], (0, 0, 0), Collections(|call, db, out| updates::zmpop(call, db, out, 2)), Group::SortedSet.since("7.0.0"), "Pops members of the first sorted set that has any, or waits for some").more_keys(|call| call.counted_keys(2)).blocks(updates::bzmpop_wait).events(|it| updates::zmpop_events(it, 2)),
    command("bzpopmax", -3, &[Write, Blocking, Fast], (1, -2, 1), Collections(|call, db, out| updates::bpop(call, db, out, Descending)), Group::SortedSet.since("5.0.0"), "Pops the highest member of the first sorted set that has any, or waits for one").blocks(updates::bpop_wait).events(|it| it.edited("zpopmax")),
    command("bzpopmin", -3, &[Write, Blocking, Fast], (1, -2, 1), Collections(|call, db, out| updates::bpop(call, db, out, Ascending)), Group::SortedSet.since("5.0.0"), "Pops the lowest member of the first sorted set that has any, or waits for one").blocks(updates::bpop_wait).events(|it| it.edited("zpopmin")),
    command("zadd", -4, &[Write, DenyOom, Fast], (1, 1, 1), Collections(|call, db, out| updates::zadd(call, db, out, false)), Group::SortedSet.since("1.2.0"), "Adds members to a sorted set, or changes their scores").key_use(updates::zadd_use).events(updates::zadd_events),
    command("zcard", 2, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| members::len(call, db, out, SortedSet)), Group::SortedSet.since("1.2.0"), "Counts the members of a sorted set"),
    command("zcount", 4, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| ranges::zcount(call, db, out, Score)), Group::SortedSet.since("2.0.0"), "Counts the members between two scores"),
    command("zdiff", -3, &[ReadOnly, MovableKeys], (0, 0, 0), Collections(|call, db, out| of_sorted_sets(call, db, out, (Difference, Reply))), Group::SortedSet.since("6.2.0"), "Returns the members that only the first sorted set has").more_keys(|call| call.counted_keys(1)),
    command("zdiffstore", -4, &[Write, DenyOom, MovableKeys], (1, 1, 1), Collections(|call, db, out| of_sorted_sets(call, db, out, (Difference, Store))), Group::SortedSet.since("6.2.0"), "Stores the members that only the first sorted set has").more_keys(|call| call.counted_keys(2)).key_use(store_use).stores(),
    command("zincrby", 4, &[Write, DenyOom, Fast], (1, 1, 1), Collections(|call, db, out| updates::zadd(call, db, out, true)), Group::SortedSet.since("1.2.0"), "Adds to the score of a member").events(|it| it.edited("zincr")),
    command("zinter", -3, &[ReadOnly, MovableKeys], (0, 0, 0), Collections(|call, db, out| of_sorted_sets(call, db, out, (Intersection, Reply))), Group::SortedSet.since("6.2.0"), "Returns the members that all sorted sets have").more_keys(|call| call.counted_keys(1)),
    command("zintercard", -3, &[ReadOnly, MovableKeys], (0, 0, 0), Collections(|call, db, out| of_sorted_sets(call, db, out, (Intersection, Count))), Group::SortedSet.since("7.0.0"), "Counts the members that all sorted sets have").more_keys(|call| call.counted_keys(1)),
    command("zinterstore", -4, &[Write, DenyOom, MovableKeys], (1, 1, 1), Collections(|call, db, out| of_sorted_sets(call, db, out, (Intersection, Store))), Group::SortedSet.since("2.0.0"), "Stores the members that all sorted sets have").more_keys(|call| call.counted_keys(2)).key_use(store_use).stores(),
    command("zlexcount", 4, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| ranges::zcount(call, db, out, Name)), Group::SortedSet.since("2.8.9"), "Counts the members between two names"),
    command("zmpop", -4, &[Write, MovableKeys], (0, 0, 0), Collections(|call, db, out| updates::zmpop(call, db, out, 1)), Group::SortedSet.since("7.0.0"), "Pops members of the first sorted set that has any").more_keys(|call| call.counted_keys(1)).events(|it| updates::zmpop_events(it, 1)),
    command("zmscore", -3, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| members::get_many(call, db, out, SortedSet)), Group::SortedSet.since("6.2.0"), "Returns the scores of some members"),
    command("zpopmax", -2, &[Write, Fast], (1, 1, 1), Collections(|call, db, out| updates::pop(call, db, out, Descending)), Group::SortedSet.since("5.0.0"), "Removes and returns the members with the highest scores"),
    command("zpopmin", -2, &[Write, Fast], (1, 1, 1), Collections(|call, db, out| updates::pop(call, db, out, Ascending)), Group::SortedSet.since("5.0.0"), "Removes and returns the members with the lowest scores"),
    command("zrandmember", -2, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| random::members(call, db, out, SortedSet)), Group::SortedSet.since("6.2.0"), "Returns random members of a sorted set"),
    command("zrange", -4, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, None)), Group::SortedSet.since("1.2.0"), "Returns the members between two ranks, scores or names"),
    command("zrangebylex", -4, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, Some((Name, Ascending)))), Group::SortedSet.since("2.8.9"), "Returns the members between two names"),
    command("zrangebyscore", -4, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, Some((Score, Ascending)))), Group::SortedSet.since("1.0.5"), "Returns the members between two scores"),
    command("zrangestore", -5, &[Write, DenyOom], (1, 2, 1), Collections(ranges::zrangestore), Group::SortedSet.since("6.2.0"), "Stores the members between two ranks, scores or names").key_use(store_use).stores(),
    command("zrank", -3, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| ranges::zrank(call, db, out, Ascending)), Group::SortedSet.since("2.0.0"), "Returns the position of a member, counted from the lowest"),
    command("zrem", -3, &[Write, Fast], (1, 1, 1), Collections(|call, db, out| members::remove(call, db, out, SortedSet)), Group::SortedSet.since("1.2.0"), "Removes members from a sorted set").only_writes().repeated(counts_one),
    command("zremrangebylex", 4, &[Write], (1, 1, 1), Collections(|call, db, out| ranges::remove(call, db, out, Name)), Group::SortedSet.since("2.8.9"), "Removes the members between two names").only_writes(),
    command("zremrangebyrank", 4, &[Write], (1, 1, 1), Collections(|call, db, out| ranges::remove(call, db, out, Rank)), Group::SortedSet.since("2.0.0"), "Removes the members between two ranks").only_writes(),
    command("zremrangebyscore", 4, &[Write], (1, 1, 1), Collections(|call, db, out| ranges::remove(call, db, out, Score)), Group::SortedSet.since("1.2.0"), "Removes the members between two scores").only_writes(),
    command("zrevrange", -4, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, Some((Rank, Descending)))), Group::SortedSet.since("1.2.0"), "Returns the members between two ranks, the highest first"),
    command("zrevrangebylex", -4, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, Some((Name, Descending)))), Group::SortedSet.since("2.8.9"), "Returns the members between two names, the highest first"),
    command("zrevrangebyscore", -4, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, Some((Score, Descending)))), Group::SortedSet.since("2.2.0"), "Returns the members between two scores, the highest first"),
    command("zrevrank", -3, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| ranges::zrank(call, db, out, Descending)), Group::SortedSet.since("2.0.0"), "Returns the position of a member, counted from the highest"),
    command("zscan", -3, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| scan(call, db, out, SortedSet)), Group::SortedSet.since("2.8.0"), "Returns some members and scores, and a cursor for the next"),
    command("zscore", 3, &[ReadOnly, Fast], (1, 1, 1), Collections(|call, db, out| members::get(call, db, out, SortedSet)), Group::SortedSet.since("1.2.0"), "Returns the score of a member"),
    command("zunion", -3, &[ReadOnly, MovableKeys], (0, 0, 0), Collections(|call, db, out| of_sorted_sets(call, db, out, (Union, Reply))), Group::SortedSet.since("6.2.0"), "Returns the members that any sorted set has").more_keys(|call| call.counted_keys(1)),
    command("zunionstore", -4, &[Write, DenyOom, MovableKeys], (1, 1, 1), Collections(|call, db, out| of_sorted_sets(call, db, out, (Union, Store))), Group::SortedSet.since("2.0.0"), "Stores the members that any sorted set has").more_keys(|call| call.counted_keys(2)).key_use(store_use).stores(),
];
