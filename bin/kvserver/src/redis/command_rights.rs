//! The rights that Redis's commands need.
//!
//! A write whose reply tells something about the value also needs the right to read. A script needs both rights for every key that it
//! uses, and one that cannot write (`EVAL_RO`) only the right to read.

use access::{Denial, Login, Need};

use super::call::{Call, Failure, Keyspace, Kind, Outcome, Verb};
use super::execute::execute;
use super::keyspace::Guarded;

/// The error for a connection that must log in first.
pub(crate) const NO_LOGIN: &str = "NOAUTH Authentication required.";

/// Checks that a connection may give a command. The errors are those of Redis.
pub(crate) fn check(login: &Login, call: &Call<'_>) -> Outcome<()> {
    if !login.has_users() {
        return Ok(());
    }
    let need = match call.command.kind {
        Kind::Session(Verb::Auth | Verb::Hello | Verb::Quit | Verb::Reset) => return Ok(()),
        Kind::Session(Verb::Flushall | Verb::Flushdb) => Need::Write(b""),
        Kind::Session(Verb::Scan | Verb::Keys | Verb::Randomkey) => Need::ReadSome,
        Kind::Session(Verb::ScriptFlush) => Need::Admin,
        Kind::Session(_) if call.command.is("admin") => Need::Admin,
        // A script holds up all writes, so it is not for users without any key.
        Kind::Session(verb) if call.is_script() || verb == Verb::ScriptLoad => Need::ReadSome,
        _ => Need::Login,
    };
    login.check(need).map_err(|denial| match denial {
        Denial::NoLogin => Failure::from(NO_LOGIN),
        Denial::NoRight(_) => {
            let name = call.command.name;
            format!("NOPERM this user has no permissions to run the '{name}' command").into()
        }
    })?;
    call.named_keys().enumerate().try_for_each(|(index, key)| check_key(login, call, index, key))
}

/// Checks that a command may use `key` as its key number `index`.
pub(crate) fn check_key(login: &Login, call: &Call<'_>, index: usize, key: &[u8]) -> Outcome<()> {
    let (reads, writes) = match call.command.name {
        "set" => (call.args_from(3).iter().any(|word| word.eq_ignore_ascii_case(b"get")), true),
        "setex" | "psetex" | "setnx" | "mset" | "msetnx" | "del" | "unlink" => (false, true),
        "expire" | "pexpire" | "expireat" | "pexpireat" | "persist" => (false, true),
        "copy" => (index == 0, index > 0),
        "rename" | "renamenx" => (index == 0, true),
        "watch" => (true, false),
        _ => (true, !call.command.is("readonly")),
    };
    if (reads && !login.may_read(key)) || (writes && login.check(Need::Write(key)).is_err()) {
        let text =
            "NOPERM this user has no permissions to access one of the keys used as arguments";
        return Err(text.into());
    }
    Ok(())
}

/// Carries out a command that has passed [`check`]. A script can use keys that it did not name, so each is checked as it is used.
pub(crate) fn execute_as(
    login: &Login,
    call: &Call<'_>,
    keyspace: &mut dyn Keyspace,
    out: &mut Vec<u8>,
) {
    let check = |key: &[u8]| check_key(login, call, 0, key);
    match login.has_users() && call.is_script() {
        true => execute(call, &mut Guarded { keyspace, check }, out),
        false => execute(call, keyspace, out),
    }
}
