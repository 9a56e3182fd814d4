//! How a server stops: after a signal, or because the cluster no longer needs it.
//!
//! ```text
//!  signal ─┬─ --stay, or its terminal was closed ─────────────────────────┬─▶ it gives up its roles, and stays on the ring
//!          └─ else it leaves ─┬─ too few remain, or --leave-timeout-s ────┘
//!                             └─ it holds nothing any more ─▶ it has left the ring
//! ```
//!
//! A standalone server skips all these waits, and a second signal cuts a wait short. Afterwards
//! [`Running::stop`] drains the clients.

use cluster::StopReason;
use crossbeam_channel::{Receiver, after, select};
use node::End;
use process::{Signal, Signals};

use crate::args::Args;
use crate::error::Error;
use crate::running::Running;

/// Waits until the server must stop.
///
/// # Errors
/// Returns the error that stops the server, if there is one.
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

/// Stops without leaving the ring. Waits until the state machine has handed its roles to other
/// servers, or has found that it cannot (R58).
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

/// Waits until the server has handed all slots over, or must stay on the ring (R149).
fn leave(
    args: &Args,
    running: &Running,
    signals: &Signals,
    ends: &Receiver<End>,
) -> Result<(), Error> {
    log::info!(
        "handing over all slots if enough servers remain; another signal stops this one at once"
    );
    running.begin_leaving();
    let why = select! {
        recv(signals.requests()) -> _ => {
            log::warn!("stopping without leaving the ring: second signal");
            return Ok(());
        }
        recv(ends) -> end => match end {
            Ok(End::Staying(obstacle)) => obstacle.to_string(),
            end => return ended(args, end.ok()),
        },
        recv(after(args.leave_timeout_s)) -> _ => "--leave-timeout-s is over".to_owned(),
    };
    log::warn!(
        "stopping without leaving the ring: {why}; `kvclient cluster leave` removes this server for good"
    );
    stay(args, running, signals, ends)
}

/// Returns the outcome for a server that the cluster no longer needs, or that failed.
fn ended(args: &Args, end: Option<End>) -> Result<(), Error> {
    let given_ecs = || args.bootstrap.as_ref().map(ToString::to_string).unwrap_or_default();
    match end {
        Some(End::StateMachine(StopReason::Left)) => {
            log::info!("left the ring; stopping");
            Ok(())
        }
        Some(End::StateMachine(StopReason::Asked) | End::Staying(_)) => Ok(()),
        Some(End::StateMachine(StopReason::Superseded)) => Err(Error::Superseded),
        Some(End::StateMachine(StopReason::Failed)) | None => Err(Error::Failed),
        Some(End::StateMachine(StopReason::OldCluster)) => {
            Err(Error::OldCluster { ecs: given_ecs() })
        }
        Some(End::OldNode(ecs)) => Err(Error::OldCluster { ecs }),
        Some(End::OtherCluster) => Err(Error::OtherCluster { ecs: given_ecs() }),
        Some(End::Contradicted(others)) => {
            Err(Error::Contradicted { others: others.join(", "), dir: args.dir.clone() })
        }
    }
}
