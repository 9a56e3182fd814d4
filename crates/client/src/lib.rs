//! The Rust client for Ringcask, a persistent, replicated key-value store.
//!
//! ```no_run
//! use client::Client;
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let mut client = Client::at("127.0.0.1:5153");
//!     client.put(b"greeting", b"hello").into_result()?;
//!     assert_eq!(client.get(b"greeting")?, Some(b"hello".to_vec()));
//!     client.delete(b"greeting").into_result()?;
//!     Ok(())
//! }
//! ```
//!
//! Keys and values are any bytes. Give a [`Client`] the address of one server. It finds the others, sends each request to the right
//! one, and retries what is safe to retry. It does not need the cluster's coordinator to be running.
//!
//! | to | use |
//! |---|---|
//! | store, read and delete one key | [`Client::put`], [`Client::get`], [`Client::delete`] |
//! | store on a condition, or for a limited time | [`Client::put_with`], [`Client::read`] |
//! | change several keys together, or not at all | [`Client::transaction`] |
//! | read several keys at one moment | [`Client::snapshot`] |
//! | read or write many keys in one call | [`Client::mget`], [`Client::mput`], [`Client::mdelete`] |
//! | send a stream of requests | [`Client::pipeline`] |
//! | read everything | [`Client::entries`] |
//!
//! `examples/` has a runnable program for each kind: `cargo run -p client --example first_steps -- 127.0.0.1:5153`.
//!
//! # A write has three outcomes
//!
//! If a connection breaks, it may be unknown whether the last write was done. So a write returns an [`Outcome`]:
//!
//! ```no_run
//! # use client::{Client, Outcome};
//! # fn example(client: &mut Client) {
//! match client.put(b"greeting", b"hello") {
//!     Outcome::Done(_) => {}
//!     Outcome::Refused(error) => eprintln!("nothing was written: {error}"),
//!     Outcome::Unknown(error) => eprintln!("it may or may not take effect: {error}"),
//! }
//! # }
//! ```
//!
//! [`Outcome::into_result`] turns an outcome into a `Result` for `?`. Its error, [`WriteError`],
//! still distinguishes refused from unknown. In a cluster, every write carries a request id, so a
//! retry never executes it twice. A read returns a value or an [`Error`].
//!
//! # Transactions
//!
//! A [`Transaction`] atomically changes keys on any servers, if its conditions hold. Together with
//! a [snapshot](Client::snapshot) it makes a safe read-modify-write. `examples/transfer.rs` moves
//! money this way, and retries after a conflict.
//!
//! ```no_run
//! # fn example(client: &mut client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! if let Some(job) = client.read(b"waiting:7")? {
//!     client
//!         .transaction()
//!         .expect(b"waiting:7", job.version)
//!         .delete(b"waiting:7")
//!         .put(b"running:7", &job.value)
//!         .commit()
//!         .into_result()?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Threads
//!
//! All calls block. A client belongs to one thread at a time, and there is no pool: give each thread a client of its own.
//!
//! # Limits
//!
//! | limit | default |
//! |---|---|
//! | an operation, all attempts together | 10 s ([`TIMEOUT_DEFAULT`]) |
//! | one attempt to connect, without looking up the name | 1 s ([`CONNECT_TIMEOUT_DEFAULT`]) |
//! | one attempt on a server that sends nothing | 2 s ([`ATTEMPT_TIMEOUT_DEFAULT`]), less if another server can be asked |
//! | a key, a value, a line of a reply | those of the protocol ([`Limits`]) |
//! | a transaction | 16,384 clauses, and in a cluster 15 MiB of changes in the slot of its first key |
//! | a snapshot | 64 MiB of values, and 16,384 keys |
//! | requests in a pipeline | 4,096, and 4 MiB of keys and values ([`WINDOW_COUNT`], [`WINDOW_LEN`]) |

mod answer;
mod any_server;
mod backoff;
mod batch;
mod client;
mod config;
mod connection;
mod coordinator;
mod deadline;
mod dial;
mod entries;
mod error;
mod interrupt;
mod link;
mod map;
mod multi_key;
mod op;
mod outcome;
mod page;
mod pipeline;
mod redirect;
mod renewed_password;
mod results;
mod router;
mod run;
mod scan;
mod state;

pub use client::Client;
pub use config::{
    ATTEMPT_TIMEOUT_DEFAULT, CONNECT_TIMEOUT_DEFAULT, Config, PutOptions, TIMEOUT_DEFAULT,
};
pub use coordinator::Coordinator;
#[doc(hidden)]
pub use dial::has_learnt_name;
pub use entries::Entries;
pub use error::{Error, ServerState};
pub use interrupt::Interrupt;
pub use multi_key::Transaction;
pub use outcome::{Outcome, WriteError};
pub use page::{Cursor, LeftOut, Page};
pub use pipeline::{Answer, Pipeline, WINDOW_COUNT, WINDOW_LEN};
pub use protocol::{Condition, Credentials, Limits, Range};
pub use redirect::NoLeader;
pub use renewed_password::RenewedPassword;
pub use results::{Backup, Stored, Versioned};
pub use tls::{Connector as Tls, Error as TlsError, Identity};
