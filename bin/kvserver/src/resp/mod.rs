//! The front end for Redis's protocol. The crate `redis` knows the commands, and `node` executes them.
//!
//! | file | what it does |
//! |---|---|
//! | `session` | a connection: finds commands, and has the crate `redis` accept them |
//! | `window` | collects its requests, executes them together, and sends the replies in order |
//! | `job` | a request as the node sees it |
//! | `run_time`, `stored` | the time of its run, and the records at that time |
//! | `server` | what commands such as `SCAN` and `INFO` need from this server and the others |
//! | `forwarded` | requests between servers, and the connections on which they arrive |
//! | `messages` | how messages and hints reach subscribers and other servers |
//! | `replies` | the node's replies in Redis's form |
//! | `scheduling` | the priority of their threads |
//! | `service` | the port `--redis-port` |

mod forwarded;
mod job;
mod legacy_refusals;
mod link_replies;
mod link_requests;
mod messages;
mod questions;
mod replies;
mod run_time;
mod scheduling;
mod server;
mod service;
mod session;
mod stored;
mod window;

pub(crate) use forwarded::ForwardedSession;
pub(crate) use service::RedisService;
pub(crate) use session::RespSession;
