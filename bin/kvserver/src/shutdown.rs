//! How a server stops: after a signal, or because the cluster no longer needs it.
//!
//! ```text
//!  signal ─┬─ --stay, or its terminal was closed ─────────────────────────┬─▶ it gives up its roles, and stays on the ring
//!          └─ else it leaves ─┬─ nobody takes over, or --leave-timeout-s ─┘
//!                             └─ it holds nothing any more ─▶ it has left the ring
//! ```
//!
//! A standalone server waits for none of this, and a second signal ends the wait. Then
//! [`Running::stop`] drains the clients.

use std::time::{Duration, Instant};

use cluster::StopReason;
use crossbeam_channel::{Receiver, after, select, tick};
use node::End;
use process::{Signal, Signals};

use crate::args::Args;
use crate::error::Error;
use crate::running::Running;

/// How long a server that wants to leave waits if no other server can take over: the time that a restart of the ECS takes.
const OBSTACLE_MAX: Duration = Duration::from_secs(5);

/// Pause between two checks whether another server can take over.
const LOOK: Duration = Duration::from_millis(250);

/// Waits until the server must stop.
///
/// # Errors
/// If it stops because of an error.
pub(crate) fn wait(
    args: &Args,
    running: &Running,
    signals: &Signals,
    ends: &Receiver<End>,
) -> Result<(), Error> {
    select! {
        recv(signals.requests()) -> signal => {
            if let Ok(signal) = signal {
                log::info!("ending on signal {signal}");
            }
            if args.bootstrap.is_none() {
                return Ok(());
            }
            if args.stay || signal == Ok(Signal::TerminalClosed) {
                return stay(args, running, signals, ends);
            }
        }
        recv(ends) -> end => {
            if args.wait_after_leave && matches!(end, Ok(End::StateMachine(StopReason::Left))) {
                log::info!("left the ring; waiting for a signal");
                _ = signals.requests().recv();
                return Ok(());
            }
            return ended(args, end.ok());
        }
    }
    leave(args, running, signals, ends)
}

/// Waits until the state machine has given up its roles, or has found that it cannot (R58).
fn stay(
    args: &Args,
    running: &Running,
    signals: &Signals,
    ends: &Receiver<End>,
) -> Result<(), Error> {
    running.begin_stop();
    select! {
        recv(signals.requests()) -> _ => Ok(()),
        recv(ends) -> end => ended(args, end.ok()),
    }
}

/// Hands all slots over to other servers, as long as any can take them.
fn leave(
    args: &Args,
    running: &Running,
    signals: &Signals,
    ends: &Receiver<End>,
) -> Result<(), Error> {
    if let Err(why) = running.leave() {
        log::warn!("stopping without leaving the ring: {why}");
        return stay(args, running, signals, ends);
    }
    log::info!("handing over all slots to other servers; another signal stops this one at once");
    let too_late = after(args.leave_timeout_s);
    let looks = tick(LOOK);
    let mut obstacle = Obstacle::default();
    loop {
        select! {
            recv(signals.requests()) -> _ => {
                log::warn!("stopping without leaving the ring: second signal");
                return Ok(());
            }
            recv(ends) -> end => return ended(args, end.ok()),
            recv(looks) -> _ => {
                // Repeating the request does no harm.
                if let Some(why) = obstacle.look(running.leave(), Instant::now()) {
                    log::warn!("stopping without leaving the ring: {why}");
                    return stay(args, running, signals, ends);
                }
            }
            recv(too_late) -> _ => {
                log::warn!("stopping without leaving the ring: --leave-timeout-s is over");
                return stay(args, running, signals, ends);
            }
        }
    }
}

/// Returns the result of a server that the cluster no longer needs, or that failed.
fn ended(args: &Args, end: Option<End>) -> Result<(), Error> {
    match end {
        Some(End::StateMachine(StopReason::Left)) => {
            log::info!("left the ring; stopping");
            Ok(())
        }
        Some(End::StateMachine(StopReason::Asked)) => Ok(()),
        Some(End::StateMachine(StopReason::Superseded)) => Err(Error::Superseded),
        Some(End::StateMachine(StopReason::Failed)) | None => Err(Error::Failed),
        Some(End::OtherCluster) => {
            let ecs = args.bootstrap.as_ref().map(ToString::to_string).unwrap_or_default();
            Err(Error::OtherCluster { ecs })
        }
        Some(End::Contradicted(others)) => {
            Err(Error::Contradicted { others: others.join(", "), dir: args.dir.clone() })
        }
    }
}

/// The time since which no other server can take over.
#[derive(Debug, Default)]
struct Obstacle(Option<Instant>);

impl Obstacle {
    /// Handles the result of a check at `now`. Returns why no server can take over, if this has lasted too long.
    fn look(&mut self, found: Result<(), &'static str>, now: Instant) -> Option<&'static str> {
        let Err(why) = found else {
            self.0 = None;
            return None;
        };
        let since = *self.0.get_or_insert(now);
        (now.saturating_duration_since(since) >= OBSTACLE_MAX).then_some(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_to_take_over_is_waited_for_as_long_as_an_ecs_takes_to_be_restarted() {
        let (mut obstacle, start) = (Obstacle::default(), Instant::now());
        let almost = OBSTACLE_MAX - Duration::from_millis(1);
        assert_eq!(obstacle.look(Err("gone"), start), None);
        assert_eq!(obstacle.look(Err("gone"), start + almost), None);
        assert_eq!(obstacle.look(Ok(()), start + almost), None, "it is back");
        assert_eq!(obstacle.look(Err("gone"), start + OBSTACLE_MAX), None, "it is counted anew");
        assert_eq!(obstacle.look(Err("alone"), start + 2 * OBSTACLE_MAX), Some("alone"));
    }
}
