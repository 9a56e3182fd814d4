//! Checks the keys and commands that a script uses, which its request need not have named.

use access::Login;

use crate::base::failure::{NOT_ONE_SLOT, Outcome};
use crate::base::flag::Flag;
use crate::call::Call;
use crate::connection::permissions::{self, check_key, check_restrictions};
use crate::run_state::drains::DrainCheck;
use crate::script;

const NO_KEYS: &str = "ERR in a cluster, a script can only use a key that it declares";

/// The keys that a request may use.
#[derive(Clone, Debug)]
pub(crate) enum Scope {
    /// Those that it names, for which its permissions have been checked. Below format level 7 only
    /// the client's own server knows its user, so a forwarded script that uses others is sent back there.
    Declared,
    /// Any, as far as this user may; `None` if there are no users.
    Any(Option<Box<Login>>),
}

/// The checks of one run.
#[derive(Default)]
pub(crate) struct Guard<'r> {
    /// The request's keys, sorted, if it may use only these.
    pub(crate) declared: Option<Vec<&'r [u8]>>,
    /// The user, if the request may use any keys and there are users.
    pub(crate) login: Option<&'r Login>,
    pub(crate) active: ActiveChecks<'r>,
    /// Whether a script has met a check that only its client's own server can make.
    pub(crate) has_strayed: bool,
    pub(crate) drains: DrainCheck,
}

/// The checks that apply to the running command.
#[derive(Clone, Copy, Default)]
pub(crate) struct ActiveChecks<'r> {
    /// The command, if it may use any keys: a script, or `SORT` with a pattern.
    pub(crate) call: Option<&'r Call<'r>>,
    /// Whether a script has given the command, so that each access checks the script's time.
    pub(crate) is_timed: bool,
}

impl<'r> Guard<'r> {
    pub(super) fn is_on(&self) -> bool {
        self.active.call.is_some() || self.active.is_timed
    }

    /// Switches the checks off, and returns them for [`resume`](Self::resume).
    pub(super) fn suspend(&mut self) -> ActiveChecks<'r> {
        std::mem::take(&mut self.active)
    }

    pub(super) fn resume(&mut self, checks: ActiveChecks<'r>) {
        self.active = checks;
    }

    /// Checks that the running command may use the record of this name.
    #[inline]
    pub(super) fn check_key(&mut self, name: &[u8]) -> Outcome<()> {
        if self.active.is_timed {
            script::check_time()?;
        }
        let Some(call) = self.active.call else { return Ok(()) };
        let checked = match (&self.declared, self.login) {
            // Pages are reached only through their key.
            (Some(_), _) if names::is_page(name) => Ok(()),
            (Some(keys), _) if keys.is_empty() => Err(NO_KEYS.into()),
            (Some(keys), _) => keys.binary_search(&name).map(drop).or(Err(NOT_ONE_SLOT)),
            (None, Some(login)) => {
                names::key_in(name).map_or(Ok(()), |(_, key)| check_key(login, call, 0, key))
            }
            (None, None) => Ok(()),
        };
        self.note(checked)
    }

    /// Checks that the running script may give a command.
    pub(crate) fn admit(&mut self, given: &Call<'_>) -> Outcome<()> {
        let Some(script) = self.active.call else { return Ok(()) };
        self.drains.note_script_call(given);
        // Only the client's own server knows whether its user may use another database.
        let has_other_database = || given.named_databases().any(|it| it != script.cx.database);
        let checked = match self.login {
            Some(login) => check_restrictions(login, given),
            None if self.declared.is_some() && has_other_database() => Err(NOT_ONE_SLOT),
            None => Ok(()),
        };
        self.note(checked)
    }

    /// Returns whether the running script's user may have it give a command.
    pub(crate) fn is_allowed(&mut self, given: &Call<'_>) -> Outcome<bool> {
        if self.declared.is_some() {
            self.note(Err(NOT_ONE_SLOT))?;
        }
        // A forwarded script does not say whether its user is an administrator.
        let is_for_scripts =
            !given.command.is_any(&[Flag::NoScript, Flag::Admin, Flag::NeedsAdmin]);
        Ok(is_for_scripts && self.login.is_none_or(|it| permissions::check(it, given).is_ok()))
    }

    #[inline]
    fn note(&mut self, checked: Outcome<()>) -> Outcome<()> {
        self.has_strayed |= checked.is_err() && self.declared.is_some();
        checked
    }
}
