//! The audit log of commands that change a server's code or connections, or reveal its data (R190).
//!
//! A command with more details to log, such as a database or an application, logs its own [`Act`].

use access::Act;

use crate::call::Call;
use crate::connection::session::Session;

/// Returns whether the audit log records this command by its name alone.
fn is_logged_by_name(name: &str) -> bool {
    matches!(
        name,
        "bgrewriteaof"
            | "client|kill"
            | "config|resetstat"
            | "function|flush"
            | "function|kill"
            | "function|load"
            | "function|restore"
            | "monitor"
            | "script|flush"
            | "script|kill"
            | "slowlog|reset"
    )
}

impl Session {
    /// Logs a command that has succeeded, if it is one that the audit log records.
    #[inline]
    pub(super) fn log_success(&self, call: &Call<'_>) {
        let act = match call.command.name {
            "function|delete" => Act::new("FUNCTION DELETE").quoting(call.arg(1)),
            "app|largest" | "app|slowlog" => named(call).then("of").quoting(call.arg(1)),
            name if is_logged_by_name(name) => named(call),
            _ => return,
        };
        self.login.log(act);
    }

    /// Logs a change of the settings. `what` is logged without quoting, so it must contain no text
    /// that a client can choose freely.
    pub(crate) fn log_change(&self, what: std::fmt::Arguments<'_>) {
        self.login.log(Act::new(format_args!("{what},")));
    }
}

/// Returns an audit entry with the command's name, spelled as users type it.
fn named(call: &Call<'_>) -> Act {
    Act::new(call.command.name.to_ascii_uppercase().replace('|', " "))
}
