//! `SCAN`, `KEYS`, `RANDOMKEY`, `DBSIZE`, `INFO` and `PUBSUB` inside a request (R88).
//!
//! When a run reaches such a command, it asks the servers, and waits for the answer while holding
//! its locks. Only the run of a single-request batch may wait, so a request on any other execution
//! path leaves that path. The answers are cached for the request's later runs. A request that may
//! write first locks the keys that it lists, and lists them again in each attempt (R193).
//!
//! | file | what it does |
//! |---|---|
//! | `inquiry` | queries the servers on behalf of one user |
//! | `answers`, `listing` | the answers for one request; the keys of a scan |
//! | `keys` | the parts of `SCAN` and `KEYS` that are also used outside a request |
//! | `own_index` | the documents of an index that a run has written |
//! | `view` | one run's replies: the answers with its own changes on top |
//!
//! **Owns** the answers for one request.
//!
//! **May call** `run_state/`, `script/` for the time limit, the permissions of `connection/`, and
//! `base/`. It reaches the server through `host/`.

mod answers;
mod inquiry;
pub(crate) mod keys;
mod listing;
mod own_index;
mod view;

pub(crate) use answers::CachedAnswers;
pub(crate) use inquiry::Inquiry;
pub(crate) use own_index::OwnIndex;
pub(crate) use view::{Asker, ListedChange, RunView};
