//! Recognizes a `kvclient` that is too old for the store by how it opens a connection (R191).
//!
//! After its login, every `kvclient` begins with `PING`.
//!
//! | first commands | the client | what is refused |
//! |---|---|---|
//! | `PING "level 10"` | states its format level | that `PING`, if the store's level is higher |
//! | `PING`, then `APP LIST` or `APP USE` | is a `kvclient` before 0.1.17 | each `APP`, from level 10 on |
//! | any others | is no `kvclient` | nothing |
//!
//! Those older programs list the applications before a restore or an export moves any key, so
//! refusing `APP` stops them in time. `APP` alone does not identify an old program, because
//! operators send it with `redis-cli` too.

use cluster::Level;
use redis::NOT_EXECUTED;
use resp::Arg;

/// What a connection's first commands have shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Handshake {
    /// The client has sent nothing, or only its login.
    Awaited,
    /// The client began with a `PING` that states no level.
    Pinged,
    /// The client continued like a `kvclient` before 0.1.17.
    OldKvclient,
    /// No further command is checked.
    Over,
}

impl Handshake {
    /// Tracks a command. If the client is too old for the store, returns the error that refuses the
    /// command.
    pub(super) fn refusal(
        &mut self,
        args: &[Arg<'_>],
        store_level: impl FnOnce() -> Level,
    ) -> Option<String> {
        let (name, args) = args.split_first()?;
        let is = |wanted: &str| name.eq_ignore_ascii_case(wanted.as_bytes());
        let is_first_of_kvclient = |word: &Arg<'_>| [&b"LIST"[..], b"USE"].contains(&&**word);
        let stated = match (*self, args) {
            (Self::Awaited, _) if is("auth") => return None,
            (Self::Awaited, []) if is("ping") => {
                *self = Self::Pinged;
                return None;
            }
            (Self::Awaited, [text]) if is("ping") => {
                *self = Self::Over;
                Some(Level::split_statement(text).0?)
            }
            (Self::Pinged, [word, ..]) if is("app") && is_first_of_kvclient(word) => {
                *self = Self::OldKvclient;
                None
            }
            (Self::OldKvclient, _) if is("app") => None,
            (Self::OldKvclient, _) => return None,
            _ => {
                *self = Self::Over;
                return None;
            }
        };
        // Released programs would mistake an error with any other prefix for a missing permission,
        // and continue as if there were no applications.
        store_level().admit_client(stated).err().map(|why| format!("{NOT_EXECUTED}: {why}"))
    }
}
