//! Checks the keys and commands that a script uses at run time, since its request need not have
//! declared them.

use access::Login;

use crate::base::failure::Outcome;
use crate::base::flag::Flag;
use crate::call::Call;
use crate::connection::permissions::{self, check_key, check_restrictions};
use crate::run_state::drains::DrainCheck;
use crate::script;

/// The checks of one run.
#[derive(Default)]
pub(crate) struct Guard<'r> {
    /// The request's user, if there are users.
    pub(crate) login: Option<&'r Login>,
    pub(crate) active: ActiveChecks<'r>,
    pub(crate) drains: DrainCheck,
}

/// The checks that apply to the running command.
#[derive(Clone, Copy, Default)]
pub(crate) struct ActiveChecks<'r> {
    /// The command, if it may use any keys: a script, or `SORT` with a pattern.
    pub(crate) call: Option<&'r Call<'r>>,
    /// Whether a script has called the command, so that each access checks the script's time limit.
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
    pub(super) fn check_key(&self, name: &[u8]) -> Outcome<()> {
        if self.active.is_timed {
            script::check_time()?;
        }
        let (Some(call), Some(login)) = (self.active.call, self.login) else { return Ok(()) };
        record_names::key_in(name).map_or(Ok(()), |(_, key)| check_key(login, call, 0, key))
    }

    /// Checks that the running script may call a command.
    pub(crate) fn admit(&mut self, given: &Call<'_>) -> Outcome<()> {
        if self.active.call.is_none() {
            return Ok(());
        }
        self.drains.note_script_call(given);
        self.login.map_or(Ok(()), |login| check_restrictions(login, given))
    }

    /// Returns whether the running script's user may call a command from the script.
    pub(crate) fn is_allowed(&self, given: &Call<'_>) -> bool {
        // Refuse administrative commands to everyone, because a forwarded script does not say
        // whether its user is an administrator.
        let is_for_scripts =
            !given.command.is_any(&[Flag::NoScript, Flag::Admin, Flag::NeedsAdmin]);
        is_for_scripts && self.login.is_none_or(|it| permissions::check(it, given).is_ok())
    }
}
