//! Idle consumers: connections that block until a job arrives, and then report the job to the
//! producer.

use std::net::{Shutdown, TcpStream};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use super::args::QueuesArgs;
use super::caller::{Caller, TIMEOUT};
use super::workload;
use crate::error::{Error, Result};

/// How long to wait before the measurement, so that the servers have blocked all consumers.
const SETTLING_TIME: Duration = Duration::from_millis(300);

/// The consumers. Their threads end when this is dropped.
pub(super) struct Consumers {
    sockets: Vec<TcpStream>,
    jobs: Mutex<Receiver<Result<String>>>,
}

impl Consumers {
    /// Connects the consumers, and waits for them to block.
    pub(super) fn start(args: &QueuesArgs) -> Result<Self> {
        let (sender, jobs) = mpsc::sync_channel(1);
        let mut consumers = Self { sockets: Vec::new(), jobs: Mutex::new(jobs) };
        for (number, address) in (0..args.connections).zip(args.server.iter().cycle()) {
            let caller = Caller::connect(args, *address)?;
            consumers.sockets.push(caller.remove_timeout()?);
            let request = workload::blocking_request(args, number);
            let sender = sender.clone();
            thread::Builder::new()
                .spawn(move || consume(caller, &request, &sender))
                .map_err(|source| Error::Thread { source })?;
        }
        thread::sleep(SETTLING_TIME);
        Ok(consumers)
    }

    /// Returns the next job that any consumer gets, or `None` if none comes in time.
    pub(super) fn next_job(&self) -> Result<Option<String>> {
        let jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        jobs.recv_timeout(TIMEOUT).ok().transpose()
    }
}

impl Drop for Consumers {
    fn drop(&mut self) {
        for socket in &self.sockets {
            // Shutdown fails only if the connection has already ended.
            socket.shutdown(Shutdown::Both).ok();
        }
    }
}

fn consume(mut caller: Caller, request: &[String], jobs: &SyncSender<Result<String>>) {
    loop {
        let job = caller.ask_for_string(request);
        let has_failed = job.is_err();
        if jobs.send(job).is_err() || has_failed {
            return;
        }
    }
}
