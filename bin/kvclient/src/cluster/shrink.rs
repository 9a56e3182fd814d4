//! `cluster shrink`: takes the surplus servers of a numbered set off the ring, for example before a
//! StatefulSet is scaled down. It finds them in the cluster's status, so it needs only the new
//! size.

use std::thread::sleep;
use std::time::{Duration, Instant};

use client::{Coordinator, Interrupt};
use cluster::Standing;
use cluster::coordinator::{self, ServerStatus};
use terminal::answer::Answer;
use terminal::exit_status::Status;
use terminal::show::count;

use super::{ask, request_json};

/// How often the hand-over is polled.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The servers that stay: those whose addresses begin with `prefix` and a number below `count`.
pub(super) struct Kept<'p> {
    pub(super) prefix: &'p str,
    pub(super) count: u32,
}

impl Kept<'_> {
    /// Returns whether an address belongs to the set, and its number is `count` or higher.
    fn is_surplus(&self, address: &str) -> bool {
        let digits =
            address.strip_prefix(self.prefix).and_then(|rest| rest.split(['.', ':']).next());
        digits.and_then(|digits| digits.parse::<u32>().ok()).is_some_and(|it| it >= self.count)
    }
}

fn holds_slots(server: &ServerStatus) -> bool {
    server.primary + server.backup + server.learner > 0
}

/// Makes the surplus servers leave, and waits up to `wait` until they hold no slots.
pub(super) fn run(
    ecs: &mut Coordinator,
    kept: &Kept<'_>,
    wait: Duration,
    interrupt: &Interrupt,
) -> Result<Answer, Answer> {
    let start = Instant::now();
    let mut has_any = false;
    loop {
        // Fetch the status in every round, because a surplus server may register while the others
        // leave.
        let status: coordinator::Status = match request_json(ecs, "status") {
            // Once servers are leaving, retry after an error: an election at the ECS must not abort
            // the wait for a long hand-over.
            Err(_) if has_any && start.elapsed() < wait && !interrupt.is_raised() => {
                sleep(CHECK_INTERVAL);
                continue;
            }
            status => status?,
        };
        let mut busy_count = 0;
        for server in &status.servers {
            if !kept.is_surplus(server.name.as_deref().unwrap_or(&server.address)) {
                continue;
            }
            let is_on_ring = matches!(server.standing, Standing::Serving | Standing::Away);
            if is_on_ring {
                ask(ecs, &format!("leave {}", server.id))?;
            }
            busy_count += usize::from(is_on_ring || holds_slots(server));
        }
        if busy_count == 0 {
            let done =
                if has_any { "the surplus servers have left" } else { "no server is surplus" };
            return Ok(Answer::done(done));
        }
        has_any = true;
        if start.elapsed() >= wait || interrupt.is_raised() {
            let servers = count(busy_count, "surplus server");
            let why = format!("still leaving: {servers}; stop none before this command succeeds");
            return Err(Answer::failed(Status::Refused, why));
        }
        sleep(CHECK_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_of_the_set_with_a_high_number_is_surplus() {
        let kept = Kept { prefix: "r-server-", count: 3 };
        for (address, is_surplus) in [
            ("r-server-2.pods:5153", false),
            ("r-server-3.pods:5153", true),
            ("r-server-10:5153", true),
            ("r-server-4-server-0.pods:5153", false),
            ("other-7.pods:5153", false),
        ] {
            assert_eq!(kept.is_surplus(address), is_surplus, "{address}");
        }
    }
}
