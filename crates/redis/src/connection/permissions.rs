//! Checks the permissions that a command needs, according to its row in the command table.
//!
//! A write whose reply reveals something about the value also needs read permission. A script needs
//! read and write permission for every key that it uses. A read-only script (`EVAL_RO`) needs only
//! read permission.

use access::{Denial, Login, Need};

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::Call;
use crate::command::{Command, KeyUse};

/// The error for a connection that must log in first.
pub const NO_LOGIN: &str = "NOAUTH Authentication required.";

/// The error for a failed login.
pub(crate) const WRONG_PASSWORD: &str =
    "WRONGPASS invalid username-password pair or user is disabled.";

/// The flags of the commands that reach beyond one user's keys. An application may run such a
/// command only if it has `Flag::Confined`, so a newly added command cannot leak data (R122).
const PRIVILEGED: &[Flag] = &[Flag::Admin, Flag::NeedsAdmin, Flag::NeedsFullWrite];

/// Checks that a connection may run a command. The errors are the same as in Redis.
pub(crate) fn check(login: &Login, call: &Call<'_>) -> Outcome<()> {
    let command = call.command;
    let need = match () {
        () if !login.has_users() || command.is(Flag::NoAuth) => return Ok(()),
        () if command.is_any(PRIVILEGED) && call.cx.numbering.home().is_some() => {
            if command.is(Flag::Inspects) {
                Need::Login
            } else if command.is(Flag::Confined) {
                Need::Write(b"")
            } else {
                Need::Admin
            }
        }
        () if command.is_any(&[Flag::Admin, Flag::NeedsAdmin]) => Need::Admin,
        // A script holds up all writes, so a user who may read no key may not run one.
        () if command.is_any(&[Flag::NeedsRead, Flag::Script]) => Need::ReadSome,
        () if command.is(Flag::AllKeys) && command.is(Flag::Write) => Need::Write(b""),
        () if command.is(Flag::NeedsFullWrite) => Need::Write(b""),
        () => Need::Login,
    };
    login.check(need).map_err(|denial| match denial {
        Denial::NoLogin => Failure::from(NO_LOGIN),
        _ => not_allowed(command),
    })?;
    check_restrictions(login, call)?;
    call.as_message().map_or(Ok(()), |it| check_channel(login, Need::Write(it.channel)))?;
    call.named_keys().enumerate().try_for_each(|(index, key)| check_key(login, call, index, key))
}

fn not_allowed(command: &Command) -> Failure {
    format!("NOPERM this user has no permissions to run the '{}' command", command.name).into()
}

/// Checks that a command is not denied to the user, and uses only the user's databases. A
/// connection starts in database 0 even if the user may not access it, so commands without keys are
/// allowed in any database.
#[inline]
pub(crate) fn check_restrictions(login: &Login, call: &Call<'_>) -> Outcome<()> {
    if !login.is_restricted() {
        return Ok(());
    }
    let command = call.command;
    login.check(Need::Command(command.name)).map_err(|_denial| not_allowed(command))?;
    if command.is(Flag::ManagesApplications) && !login.has_all_databases() {
        return Err("NOPERM APP needs an administrator without db=".into());
    }
    if command.is_any(&[Flag::AllDatabases, Flag::NeedsFullWrite]) {
        check_all_databases(login, call)?;
    } else if command.is(Flag::PubSub) && !command.is(Flag::ForSubscribers) {
        check_own_channels(login, call)?;
    } else if command.is(Flag::AllKeys) || call.named_keys().next().is_some() {
        check_database(login, call.cx.database)?;
    }
    call.named_databases().try_for_each(|database| check_database(login, database))
}

/// Checks that a user may use all databases that its connection can select.
pub(crate) fn check_all_databases(login: &Login, call: &Call<'_>) -> Outcome<()> {
    call.cx.numbering.iter().try_for_each(|database| check_database(login, database))
}

/// Checks that a user may use a call's database, if that database has its own channels (R104).
pub(crate) fn check_own_channels(login: &Login, call: &Call<'_>) -> Outcome<()> {
    if call.cx.own_channels.has(call.cx.database) {
        check_database(login, call.cx.database)?;
    }
    Ok(())
}

/// Checks that a user may use the keys of a database.
pub(crate) fn check_database(login: &Login, database: u8) -> Outcome<()> {
    let error = |_| format!("NOPERM this user has no permissions to access database {database}");
    Ok(login.check(Need::Database(database)).map_err(error)?)
}

/// Checks a permission for a channel. A user has the same permissions for a channel as for the key
/// of the same name.
pub(crate) fn check_channel(login: &Login, need: Need<'_>) -> Outcome<()> {
    let text =
        "NOPERM this user has no permissions to access one of the channels used as arguments";
    login.check(need).or(Err(text.into()))
}

/// Checks that a command may use `key`, which is at `index` among the command's keys.
pub(crate) fn check_key(login: &Login, call: &Call<'_>, index: usize, key: &[u8]) -> Outcome<()> {
    let usual = if call.command.is(Flag::ReadOnly) { KeyUse::Read } else { KeyUse::Both };
    let used = call.command.key_use.map_or(usual, |key_use| key_use(call, index));
    let may_read = used == KeyUse::Write || login.may_read(key);
    let may_write = used == KeyUse::Read || login.check(Need::Write(key)).is_ok();
    let text = "NOPERM this user has no permissions to access one of the keys used as arguments";
    if may_read && may_write { Ok(()) } else { Err(text.into()) }
}
