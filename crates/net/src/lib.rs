//! The network layer: accepts connections, passes their lines to a service, and sends the replies
//! in order.
//!
//! This crate does not interpret lines. A program supplies a [`Service`], which makes a [`Session`]
//! for each connection. Each connection has a thread that runs one loop:
//!
//! ```text
//!            ┌──────────── one recv ────────────┐
//!            │  every complete line of it       │
//!  socket ──▶│  → Session::handle → Replies     │──▶ one send ──▶ socket
//!            └──────────────────────────────────┘
//! ```
//!
//! If a reply must wait for a disk or another server, a [`Ticket`] reserves its place in the order,
//! and the connection's thread keeps reading. The thread that learns the outcome completes the
//! ticket. It also writes all replies that are next in order, without waiting for a slow reader
//! (module `outbox`). So a write wakes one thread, not two.
//!
//! Servers also send messages that are not replies. Any thread can write to a connection through its [`Sender`].
//! [`dial()`] connects *to* another server, and the same loop serves that connection.
//!
//! | limit | default | beyond it |
//! |---|---|---|
//! | connections | 4,096 | a refusal line, then the connection closes |
//! | bytes of a line | 64 KiB | a refusal line, then the connection closes |
//! | time for a request | 10 s | the same |
//! | idle time | 5 min | the connection closes |
//! | before a login: bytes of a line, idle time | 16 KiB, 1 min | as above |
//! | a peer reads nothing | 10 s | the connection closes; a client may be kept ([`Config::keeps_paused_clients`]) |
//! | bytes of a client's requests while it reads nothing | 128 MiB | the connection is not read, and closes after 10 s |
//! | bytes of large lines, all connections | 256 MiB | others wait, and are refused when their request time is over |
//! | bytes of large replies, all connections | 256 MiB | others wait, and readers that are too slow are disconnected |
//! | bytes of unsent replies, all connections | 256 MiB | connections with more than 64 KiB of them are not read |
//! | bytes of unsent replies, open tickets | 1 MiB, 256 | no request is executed until they fall below the limit |
//! | unsent bytes when a [`Pusher`] adds a message | 32 MiB | the connection closes |
//! | bytes queued in a sender | 64 MiB | the connection closes |
//!
//! A [`Tenant`], which is a set of connections, may use only a quota of the two shared limits on
//! replies.
//!
//! [`HttpServer`] is a service for monitors and browsers, and [`MetricsText`] formats the metrics
//! that monitors read.
//!
//! The design follows from measurements, in which system calls and wake-ups across processors made
//! up the whole cost of a request. There is no event loop. [`dial()`] does not retry: that is left
//! to its caller.

mod accept;
mod config;
mod connection;
mod counters;
mod dial;
mod ending;
mod error;
mod http;
mod input;
mod input_budget;
mod listener;
mod metrics_text;
mod outbox;
mod pause;
mod peer_ends;
mod push_backlog;
mod read_ahead;
mod refusal;
mod registry;
mod replies;
mod reply_budget;
mod reply_queue;
mod reply_quota;
mod send;
mod sender;
mod server;
mod service;
mod socket_options;
mod tenant_quotas;
mod threads;

pub use config::Config;
pub use counters::{Counters, Counts};
pub use dial::{Remote, dial, dial_remote};
pub use error::{Error, Result};
pub use http::{HttpReply, HttpServer, Site, refuse_http};
pub use listener::{Listener, raise_descriptor_limit};
pub use metrics_text::{METRICS_TYPE, MetricsText};
pub use outbox::{Pusher, Ticket};
pub use refusal::Refusal;
pub use replies::Replies;
pub use reply_budget::LARGE_REPLY_LEN;
pub use reply_quota::SMALL_REPLY_LEN;
pub use sender::Sender;
pub use server::Server;
pub use service::{Next, Peer, Service, Session};
pub use tenant_quotas::Tenant;
