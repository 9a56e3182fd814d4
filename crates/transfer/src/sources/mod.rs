//! The places that keys are read from. Each implements [`Source`](source::Source).
//!
//! | where | reads |
//! |---|---|
//! | `files/` | text, tables, and dumps of Redis |
//! | `redis_keys`, `redis_values` | a running Redis, or a Ringcask server, key by key |
//! | `redis_servers` | all servers that an inventory lists |
//! | `redis_dumps` | such a server, reading each key atomically with `DUMP` |
//! | `redis_flights`, `redis_times` | helpers for both: how many keys are requested at once, and whose clock counts |
//! | `whole_keys` | a Ringcask server, reading each key and its expiry atomically |
//! | `cluster/` | a snapshot of a cluster, or its backup |
//! | `look_ahead` | any backup, with a look ahead at its later keys |
//!
//! **Owns** the file or connection that is being read.
//!
//! **May call** `connections/`, `formats/`, `inventory/` and `keys/`.

pub mod cluster;
pub(crate) mod files;
pub(crate) mod look_ahead;
pub mod open;
pub mod pipe_copy;
pub(crate) mod redis_dumps;
mod redis_flights;
pub mod redis_keys;
mod redis_servers;
pub(crate) mod redis_times;
pub mod redis_values;
pub mod source;
pub mod whole_keys;
