//! Commands for sorted sets. `members` has the commands that other types have too.
//!
//! `updates` has the commands that add and pop, and `ranges` those that go by rank, score or name.
//!
//! **Owns** no state.
//!
//! **May call** `members/`, and `types/`, which has the stored form.

mod ranges;
mod updates;

use super::members::algebra::Operation::{Difference, Intersection, Union};
use super::members::algebra::Output::{Count, Reply, Store};
use super::members::algebra::{of_sorted_sets, store_use};
use super::members::{self, counts_one, random, scan::scan};
use crate::command::Run::Collections;
use crate::command::{Command, command};
use crate::types::collection::Kind::SortedSet;
use crate::types::tree::Order::{Ascending, Descending};
use ranges::By::{Name, Rank, Score};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("bzmpop", -5, "write blocking movablekeys", (0, 0, 0), Collections(|call, db, out| updates::zmpop(call, db, out, 2)), "sorted-set 7.0.0", "Pops members of the first sorted set that has any, or waits for some").more_keys(|call| call.counted_keys(2)).blocks(updates::bzmpop_wait),
    command("bzpopmax", -3, "write noscript blocking fast", (1, -2, 1), Collections(|call, db, out| updates::bpop(call, db, out, Descending)), "sorted-set 5.0.0", "Pops the highest member of the first sorted set that has any, or waits for one").blocks(updates::bpop_wait),
    command("bzpopmin", -3, "write noscript blocking fast", (1, -2, 1), Collections(|call, db, out| updates::bpop(call, db, out, Ascending)), "sorted-set 5.0.0", "Pops the lowest member of the first sorted set that has any, or waits for one").blocks(updates::bpop_wait),
    command("zadd", -4, "write denyoom fast", (1, 1, 1), Collections(|call, db, out| updates::zadd(call, db, out, false)), "sorted-set 1.2.0", "Adds members to a sorted set, or changes their scores").key_use(updates::zadd_use),
    command("zcard", 2, "readonly fast", (1, 1, 1), Collections(|call, db, out| members::len(call, db, out, SortedSet)), "sorted-set 1.2.0", "Counts the members of a sorted set"),
    command("zcount", 4, "readonly fast", (1, 1, 1), Collections(|call, db, out| ranges::zcount(call, db, out, Score)), "sorted-set 2.0.0", "Counts the members between two scores"),
    command("zdiff", -3, "readonly movablekeys", (0, 0, 0), Collections(|call, db, out| of_sorted_sets(call, db, out, (Difference, Reply))), "sorted-set 6.2.0", "Returns the members that only the first sorted set has").more_keys(|call| call.counted_keys(1)),
    command("zdiffstore", -4, "write denyoom movablekeys", (1, 1, 1), Collections(|call, db, out| of_sorted_sets(call, db, out, (Difference, Store))), "sorted-set 6.2.0", "Stores the members that only the first sorted set has").more_keys(|call| call.counted_keys(2)).key_use(store_use),
    command("zincrby", 4, "write denyoom fast", (1, 1, 1), Collections(|call, db, out| updates::zadd(call, db, out, true)), "sorted-set 1.2.0", "Adds to the score of a member"),
    command("zinter", -3, "readonly movablekeys", (0, 0, 0), Collections(|call, db, out| of_sorted_sets(call, db, out, (Intersection, Reply))), "sorted-set 6.2.0", "Returns the members that all sorted sets have").more_keys(|call| call.counted_keys(1)),
    command("zintercard", -3, "readonly movablekeys", (0, 0, 0), Collections(|call, db, out| of_sorted_sets(call, db, out, (Intersection, Count))), "sorted-set 7.0.0", "Counts the members that all sorted sets have").more_keys(|call| call.counted_keys(1)),
    command("zinterstore", -4, "write denyoom movablekeys", (1, 1, 1), Collections(|call, db, out| of_sorted_sets(call, db, out, (Intersection, Store))), "sorted-set 2.0.0", "Stores the members that all sorted sets have").more_keys(|call| call.counted_keys(2)).key_use(store_use),
    command("zlexcount", 4, "readonly fast", (1, 1, 1), Collections(|call, db, out| ranges::zcount(call, db, out, Name)), "sorted-set 2.8.9", "Counts the members between two names"),
    command("zmpop", -4, "write movablekeys", (0, 0, 0), Collections(|call, db, out| updates::zmpop(call, db, out, 1)), "sorted-set 7.0.0", "Pops members of the first sorted set that has any").more_keys(|call| call.counted_keys(1)),
    command("zmscore", -3, "readonly fast", (1, 1, 1), Collections(|call, db, out| members::get_many(call, db, out, SortedSet)), "sorted-set 6.2.0", "Returns the scores of some members"),
    command("zpopmax", -2, "write fast", (1, 1, 1), Collections(|call, db, out| updates::pop(call, db, out, Descending)), "sorted-set 5.0.0", "Removes and returns the members with the highest scores"),
    command("zpopmin", -2, "write fast", (1, 1, 1), Collections(|call, db, out| updates::pop(call, db, out, Ascending)), "sorted-set 5.0.0", "Removes and returns the members with the lowest scores"),
    command("zrandmember", -2, "readonly", (1, 1, 1), Collections(|call, db, out| random::members(call, db, out, SortedSet)), "sorted-set 6.2.0", "Returns random members of a sorted set"),
    command("zrange", -4, "readonly", (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, None)), "sorted-set 1.2.0", "Returns the members between two ranks, scores or names"),
    command("zrangebylex", -4, "readonly", (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, Some((Name, Ascending)))), "sorted-set 2.8.9", "Returns the members between two names"),
    command("zrangebyscore", -4, "readonly", (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, Some((Score, Ascending)))), "sorted-set 1.0.5", "Returns the members between two scores"),
    command("zrangestore", -5, "write denyoom", (1, 2, 1), Collections(ranges::zrangestore), "sorted-set 6.2.0", "Stores the members between two ranks, scores or names").key_use(store_use),
    command("zrank", 3, "readonly fast", (1, 1, 1), Collections(|call, db, out| ranges::zrank(call, db, out, Ascending)), "sorted-set 2.0.0", "Returns the position of a member, counted from the lowest"),
    command("zrem", -3, "write fast", (1, 1, 1), Collections(|call, db, out| members::remove(call, db, out, SortedSet)), "sorted-set 1.2.0", "Removes members from a sorted set").only_writes().repeated(counts_one),
    command("zremrangebylex", 4, "write", (1, 1, 1), Collections(|call, db, out| ranges::remove(call, db, out, Name)), "sorted-set 2.8.9", "Removes the members between two names").only_writes(),
    command("zremrangebyrank", 4, "write", (1, 1, 1), Collections(|call, db, out| ranges::remove(call, db, out, Rank)), "sorted-set 2.0.0", "Removes the members between two ranks").only_writes(),
    command("zremrangebyscore", 4, "write", (1, 1, 1), Collections(|call, db, out| ranges::remove(call, db, out, Score)), "sorted-set 1.2.0", "Removes the members between two scores").only_writes(),
    command("zrevrange", -4, "readonly", (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, Some((Rank, Descending)))), "sorted-set 1.2.0", "Returns the members between two ranks, the highest first"),
    command("zrevrangebylex", -4, "readonly", (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, Some((Name, Descending)))), "sorted-set 2.8.9", "Returns the members between two names, the highest first"),
    command("zrevrangebyscore", -4, "readonly", (1, 1, 1), Collections(|call, db, out| ranges::zrange(call, db, out, Some((Score, Descending)))), "sorted-set 2.2.0", "Returns the members between two scores, the highest first"),
    command("zrevrank", 3, "readonly fast", (1, 1, 1), Collections(|call, db, out| ranges::zrank(call, db, out, Descending)), "sorted-set 2.0.0", "Returns the position of a member, counted from the highest"),
    command("zscan", -3, "readonly", (1, 1, 1), Collections(|call, db, out| scan(call, db, out, SortedSet)), "sorted-set 2.8.0", "Returns some members and scores, and a cursor for the next"),
    command("zscore", 3, "readonly fast", (1, 1, 1), Collections(|call, db, out| members::get(call, db, out, SortedSet)), "sorted-set 1.2.0", "Returns the score of a member"),
    command("zunion", -3, "readonly movablekeys", (0, 0, 0), Collections(|call, db, out| of_sorted_sets(call, db, out, (Union, Reply))), "sorted-set 6.2.0", "Returns the members that any sorted set has").more_keys(|call| call.counted_keys(1)),
    command("zunionstore", -4, "write denyoom movablekeys", (1, 1, 1), Collections(|call, db, out| of_sorted_sets(call, db, out, (Union, Store))), "sorted-set 2.0.0", "Stores the members that any sorted set has").more_keys(|call| call.counted_keys(2)).key_use(store_use),
];
