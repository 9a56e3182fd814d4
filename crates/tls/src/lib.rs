//! TCP sockets with or without TLS, based on `rustls`.
//!
//! A [`Socket`] begins as plain TCP. An [`Acceptor`] (on a server) or a [`Connector`] (on a client) does the handshake, and from then on
//! the socket encrypts. Either way, one thread can receive while another sends, and each call says whether it may wait.
//!
//! Certificates and keys come from PEM files, and can be reloaded while connections are open. TLS
//! 1.2 and 1.3 are supported. Sessions are not resumed, so every connection is checked against the
//! current files.

mod acceptor;
mod connector;
mod error;
mod files;
mod handshake;
mod hosts;
mod reloadable;
mod session;
mod socket;
mod terms;

pub use acceptor::{Accepted, Acceptor};
pub use connector::Connector;
pub use error::Error;
pub use files::Identity;
pub use hosts::Hosts;
pub use session::RECEIVED_LEN_MAX;
pub use socket::Socket;
pub use terms::Terms;
