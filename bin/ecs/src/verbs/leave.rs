//! The command `leave`. It requires the word `lose_data` if the server holds the last complete copy
//! of a slot (R114).

use std::thread;
use std::time::Duration;

use cluster::coordinator::{Command, Preference};

use super::command;
use crate::host::Host;
use crate::reply::{Reply, find_server};

/// Interval for checking whether restarted servers have reported the state of their copies.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of checks for the reports of restarted servers. A server that keeps restarting
/// must not block the command.
const CHECK_COUNT_MAX: usize = 40;

/// Returns the reply to a `leave` without `lose_data`. If the only other members of a slot have
/// just restarted, they first get time to report whether their copies lack writes.
pub(super) fn answer(host: &Host, name: &str) -> Reply {
    for _ in 0..CHECK_COUNT_MAX {
        let is_early = host.peek_leader(|coordinator, now| {
            let server = find_server(coordinator, now, name, Preference::Running);
            server.is_ok_and(|server| coordinator.awaits_wait_reports(now, server))
        });
        if is_early != Some(true) {
            break;
        }
        thread::sleep(CHECK_INTERVAL);
    }
    command(host, "leave", name, Command::Leave)
}
