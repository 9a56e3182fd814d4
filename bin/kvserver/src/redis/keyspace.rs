//! Commands on several keys at one moment: those that need more than one, and those of transactions
//! and scripts.

use resp::Writer;

use super::call::{Call, Failure, Keyspace, Kind, Look, Outcome};

/// Longest reply to commands for several keys and to transactions: about this long, since it may end with a large value.
pub(crate) const REPLY_LEN_MAX: usize = 512 << 20;

/// Returns the error for a longer reply.
pub(crate) fn too_long() -> Failure {
    format!("ERR a reply has at most {REPLY_LEN_MAX} bytes").into()
}

/// A keyspace that refuses a key if `check` does.
pub(super) struct Guarded<'a, C> {
    pub(super) keyspace: &'a mut dyn Keyspace,
    pub(super) check: C,
}

impl<C: Fn(&[u8]) -> Outcome<()>> Keyspace for Guarded<'_, C> {
    fn look_at(&mut self, key: &[u8], look: Look<'_>) -> Outcome<()> {
        (self.check)(key)?;
        self.keyspace.look_at(key, look)
    }

    fn rename(&mut self, from: &[u8], to: &[u8]) -> Outcome<()> {
        [from, to].into_iter().try_for_each(&self.check)?;
        self.keyspace.rename(from, to)
    }

    fn set_savepoint(&mut self) {
        self.keyspace.set_savepoint();
    }

    fn end_savepoint(&mut self, is_undone: bool) {
        self.keyspace.end_savepoint(is_undone);
    }
}

/// Carries out a command for keys: appends the reply, and changes the keyspace. Scripts are left to [`execute`](super::execute).
pub(super) fn run_command(call: &Call<'_>, keyspace: &mut dyn Keyspace, out: &mut Vec<u8>) {
    let begin = out.len();
    // Scripts and transactions can ask for one large value a thousand times.
    let checked = match begin > REPLY_LEN_MAX {
        true => Err(too_long()),
        false => call.check_lengths(),
    };
    let done = match call.command.kind {
        _ if checked.is_err() => checked,
        Kind::Read(_) | Kind::Write(_) => {
            keyspace.look_at(call.key(), &mut |current| call.change(current, out))
        }
        Kind::Several(run) => run(call, keyspace, &mut Writer::new(out, call.cx.protocol)),
        Kind::Session(_) => {
            Err("ERR this command is not supported in transactions and scripts".into())
        }
    };
    if let Err(Failure(text)) = done {
        out.truncate(begin);
        Writer::new(out, call.cx.protocol).error(text.as_bytes());
    }
}
