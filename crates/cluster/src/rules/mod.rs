//! The rules of `docs/internals/promises.md`, each as a small function that the state machines call.
//!
//! A function is named after its decision, and its comment states the rule in words. Rules that
//! need no decision in the code have no function here.
//!
//! A `mutant!` inside a function breaks the rule on purpose, so that the tests can prove that they
//! would notice (see `mutants.rs`). `mutant!` is false in every ordinary build.
//!
//! | file | decides | rules |
//! |---|---|---|
//! | `lease_terms` | which servers get a lease, how long it lasts, and for which slots it counts | R9, R13 to R15 |
//! | `safe_reads` | when a value may be returned | R11, R13, R14 |
//! | `withdrawals` | before which events a read permit is withdrawn | R9, R14, R21 to R23 |
//! | `commits` | when a write is committed and acknowledged | R3, R10 |
//! | `old_messages` | which messages are too old to have an effect | R9, R12, R24 |
//! | `accusations` | when a server may accuse another, and when it is believed | R15, R16, R27 |
//! | `progress` | when a server is stalled, and when it is only slow | R16, R28 |
//! | `flow_control` | when a write may begin | R26 |
//! | `pipelines` | in which order a connection's commands take effect, and what may be repeated | R24, R30, R31 |
//! | `agreed_time` | by which clock values expire | R29 |
//! | `expiry` | who may say that a value has expired | R76 |
//! | `reconciliation` | what a new primary does before it serves | R12, R18, R19 |
//! | `leftovers` | how uncommitted records of a returning server are overwritten | R20 |
//! | `complete_copies` | when a learner's copy is complete | R4, R5, R17, R20, R22, R24 |
//! | `membership` | when members join and are removed | R17, R21, R22 |
//! | `hand_over` | what the old primary of a slot may still do | R23 |
//! | `whole_groups` | how several keys change together | R25 |
//! | `clearings` | what a record that clears a slot means before it is committed | R50 |
//! | `pages` | how the pages of a collection are read with its head | R53 |
//! | `keep_alives` | how often a server contacts the ECS, and how long the ECS waits for that | |
//! | `swim` | how gossip finds out which servers are alive | SWIM, Lifeguard |
//! | `scaling` | when the cluster grows, shrinks and moves data | |
//!
//! **Owns** no state.
//!
//! **May call** no other folder.

pub(crate) mod accusations;
pub(crate) mod agreed_time;
pub(crate) mod clearings;
pub(crate) mod commits;
pub(crate) mod complete_copies;
pub(crate) mod expiry;
pub(crate) mod flow_control;
pub(crate) mod hand_over;
pub(crate) mod keep_alives;
pub(crate) mod lease_terms;
pub(crate) mod leftovers;
pub(crate) mod membership;
pub(crate) mod old_messages;
pub(crate) mod pages;
pub(crate) mod pipelines;
pub(crate) mod progress;
pub(crate) mod reconciliation;
pub(crate) mod safe_reads;
pub(crate) mod scaling;
pub(crate) mod swim;
pub(crate) mod whole_groups;
pub(crate) mod withdrawals;
