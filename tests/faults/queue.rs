//! The queue workload: Redis clients push jobs, move them to a second list, and pop them from both
//! lists.
//!
//! Each job fills a page of its own, and the first list begins with enough jobs for two levels of
//! pages below its head. Reading the whole list therefore needs a transaction.
//! [`jobs`](harness::workloads::jobs) checks the replies that the clients got.
//!
//! The clients log in as different [`users`], and most work in [bursts](crate::bursts). The checker
//! must tolerate one missing job for each pop with an unknown outcome, and a burst could have
//! dozens of those. So a burst pops with a script that also stores the job in a receipt key.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use fastrand::Rng;
use resp::{Reply, read_reply};

use crate::bank::REFUSALS;
use crate::bursts::Bursts;
use crate::counters::Caller;
use crate::timeouts::wait_for;
use crate::users::{self, DENIALS};
use harness::workloads::jobs::{self, Jobs};

const CLIENT_COUNT: usize = 100;
/// The number of clients that work continuously. The others work only in bursts.
const STEADY_COUNT: usize = 6;
/// The pause between two turns of a steady client.
const PAUSE: Duration = Duration::from_millis(50);
/// The length of a job, which is more than half a leaf page.
const JOB_LEN: usize = 520;
/// The number of jobs at the start. An inner page has about 50 children.
const FIRST_COUNT: usize = 300;
/// How long the cluster may take to serve the lists when no fault is active.
const SERVED_MAX: Duration = Duration::from_secs(60);
/// A script that pops a job and stores it in a receipt key. It touches the receipt first, so that a
/// denied permission changes nothing.
const POP_SCRIPT: &str = "redis.call('DEL',ARGV[1]);local\tjob=redis.call('RPOP',KEYS[1]);\
                          if(job)then\tredis.call('SET',ARGV[1],job)end;return(job)";
/// A script that reads both lists, and the receipts whose keys follow them. `MGET` returns nothing
/// for a list.
const READ_SCRIPT: &str = "return{redis.call('LRANGE',KEYS[1],0,-1),\
                           redis.call('LRANGE',KEYS[2],0,-1),redis.call('MGET',unpack(KEYS))}";
/// The name under which the pops of [`POP_SCRIPT`] are counted.
const SCRIPT_POPS: &str = "pops by script";

/// The queue of one round, with its running clients.
#[derive(Debug)]
pub(crate) struct Queue {
    opener: Worker,
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Result<Worker, String>>>,
}

/// One client of the queue.
#[derive(Debug)]
struct Worker {
    number: usize,
    caller: Caller,
    lists: [String; 2],
    jobs: Jobs,
    /// The receipt keys of this client's scripts whose outcome is unknown.
    open_receipts: Vec<String>,
}

/// The outcome of a command. `Done` holds the jobs in the reply.
enum Told {
    Done(Vec<String>),
    Refused,
    Unknown,
}

fn padded(job: &str) -> String {
    format!("{job:.<JOB_LEN$}")
}

/// Returns the jobs in a reply, without their padding. A job with the wrong padding is returned
/// unchanged.
fn jobs_in(reply: &Reply<'_>) -> Vec<String> {
    match reply {
        Reply::Bulk(job) if job.len() != JOB_LEN => vec![job.escape_ascii().to_string()],
        Reply::Bulk(job) => vec![String::from_utf8_lossy(job).trim_end_matches('.').to_owned()],
        Reply::Array(all) => all.iter().flat_map(jobs_in).collect(),
        _ => Vec::new(),
    }
}

impl Queue {
    /// Pushes the first jobs, and starts the clients.
    ///
    /// # Errors
    /// If the cluster does not accept the first jobs.
    pub(crate) fn open(round: u32, addresses: &[String], bursts: Bursts) -> Result<Self, String> {
        let sockets: Vec<SocketAddr> =
            addresses.iter().map(|it| it.parse().expect("an address")).collect();
        let worker = |number, caller| Worker {
            number,
            caller,
            lists: ["waiting", "active"].map(|name| format!("q{round}-{name}")),
            jobs: Jobs::default(),
            open_receipts: Vec::new(),
        };
        let mut opener = worker(CLIENT_COUNT, Caller::new(&sockets, 0));
        let is_over = Arc::<AtomicBool>::default();
        opener.retry_until_done("LPUSH", |it| it.push(FIRST_COUNT))?;
        let begin = |number| {
            let mut worker = worker(number, Caller::with_user(&sockets, number));
            let is_over = Arc::clone(&is_over);
            let mut rng = Rng::with_seed(u64::from(round) << 32 | number as u64);
            thread::spawn(move || {
                if number >= STEADY_COUNT {
                    return worker.work_in_bursts(bursts, &mut rng);
                }
                while !wait_for(PAUSE, || is_over.load(Ordering::Relaxed)) {
                    worker.take_turn(&mut rng)?;
                }
                Ok(worker)
            })
        };
        let threads = (0..CLIENT_COUNT).map(begin).collect();
        Ok(Self { opener, is_over, threads })
    }

    /// Stops the clients, reads and deletes the lists, and checks the result. Returns the replies
    /// that the clients got.
    ///
    /// # Errors
    /// If the replies and the final state contradict each other.
    pub(crate) fn judge(self) -> Result<Jobs, String> {
        let Self { mut opener, is_over, threads } = self;
        is_over.store(true, Ordering::Relaxed);
        let mut keys = opener.lists.to_vec();
        for thread in threads {
            let worker = thread.join().expect("no client panics")?;
            opener.jobs.add(worker.jobs);
            keys.extend(worker.open_receipts);
        }
        // A move with an unknown outcome may still take effect, so read all keys atomically.
        let lists = opener.lists.join(" ");
        let read = format!("EVAL_RO {READ_SCRIPT} {} {}", keys.len(), keys.join(" "));
        let left = opener.retry_until_done("reading", |it| it.ask(&read))?;
        opener.jobs.check(&left)?;
        opener.retry_until_done("DEL", |it| it.ask(&format!("DEL {lists}")))?;
        Ok(opener.jobs)
    }
}

impl Worker {
    /// Sends a command.
    ///
    /// # Errors
    /// An error that no fault explains, such as a damaged page.
    fn ask(&mut self, request: &str) -> Result<Told, String> {
        if !self.caller.connect() {
            return Ok(Told::Refused);
        }
        let Some(reply) = self.caller.ask(request) else { return Ok(Told::Unknown) };
        let begins =
            |text: &[u8], all: &[&str]| all.iter().any(|it| text.starts_with(it.as_bytes()));
        match read_reply(&reply).expect("a reply").expect("a whole one").0 {
            Reply::Error(text) if begins(text, &REFUSALS) => Ok(Told::Refused),
            Reply::Error(text) if begins(text, &["ERR the command ", "ERR the disk failed"]) => {
                Ok(Told::Unknown)
            }
            Reply::Error(text) => Err(format!("{request:.60} got {}", text.escape_ascii())),
            reply => Ok(Told::Done(jobs_in(&reply))),
        }
    }

    /// Repeats `attempt` until it succeeds, and returns the jobs in its reply.
    fn retry_until_done(
        &mut self,
        what: &str,
        mut attempt: impl FnMut(&mut Self) -> Result<Told, String>,
    ) -> Result<Vec<String>, String> {
        let mut told = Ok(Told::Unknown);
        wait_for(SERVED_MAX, || {
            told = attempt(self);
            !matches!(told, Ok(Told::Refused | Told::Unknown))
        });
        match told? {
            Told::Done(jobs) => Ok(jobs),
            Told::Refused | Told::Unknown => {
                Err(format!("no fault is there, and {what} of the queue fails"))
            }
        }
    }

    /// Pushes new jobs.
    fn push(&mut self, count: usize) -> Result<Told, String> {
        let first = self.jobs.pushed.len();
        let new: Vec<_> =
            (first..first + count).map(|it| format!("{}-{it}", self.number)).collect();
        let words: Vec<_> = new.iter().map(|job| padded(job)).collect();
        let told = self.ask(&format!("LPUSH {} {}", self.lists[0], words.join(" ")))?;
        let is_done = (!matches!(told, Told::Unknown)).then_some(matches!(told, Told::Done(_)));
        self.jobs.pushed.extend(new.into_iter().map(|job| (job, is_done)));
        self.jobs.count(jobs::PUSHES, usize::from(is_done == Some(true)));
        Ok(told)
    }

    /// Sends one command in each burst. On average, pushes replace the jobs that leave the first
    /// list.
    fn work_in_bursts(mut self, mut bursts: Bursts, rng: &mut Rng) -> Result<Self, String> {
        let [waiting, active] = self.lists.clone();
        while bursts.wait_for_next() {
            match rng.u8(..8) {
                0..4 => _ = self.push(1)?,
                4 => _ = self.ask(&format!("LMOVE {waiting} {active} RIGHT LEFT"))?,
                _ => self.pop_by_script(rng)?,
            }
        }
        Ok(self)
    }

    /// Pops a job into a receipt key. Sometimes that key belongs to another user, and the script
    /// must be denied.
    fn pop_by_script(&mut self, rng: &mut Rng) -> Result<(), String> {
        let user = self.caller.user;
        let owner = user.draw_owner(rng);
        let receipt = owner.own_key(&format!("{}-{:x}", self.number, rng.u64(..)));
        let request = format!("EVAL {POP_SCRIPT} 1 {} {receipt}", self.lists[0]);
        if owner != user {
            match self.caller.ask(&request) {
                Some(reply) if users::is_denial(&reply) => self.jobs.count(DENIALS, 1),
                Some(reply) if !reply.starts_with(b"-") => {
                    return Err(format!("{user:?} was allowed to write {receipt}"));
                }
                _ => {}
            }
            return Ok(());
        }
        match self.ask(&request)? {
            Told::Done(found) => {
                self.jobs.count(SCRIPT_POPS, found.len());
                self.jobs.popped.extend(found);
            }
            Told::Unknown => self.open_receipts.push(receipt),
            Told::Refused => {}
        }
        Ok(())
    }

    /// Sends one command. Pushes and pops balance each other.
    fn take_turn(&mut self, rng: &mut Rng) -> Result<(), String> {
        let [waiting, active] = &self.lists;
        let (kind, request) = match rng.u8(..32) {
            0..8 => return self.push(rng.usize(1..=3)).map(drop),
            8..16 => (jobs::POPS, format!("RPOP {waiting}")),
            16..23 => (jobs::POPS, format!("BRPOP {active} {waiting} 0.05")),
            23..31 => (jobs::MOVES, format!("LMOVE {waiting} {active} RIGHT LEFT")),
            _ => (jobs::READS, format!("LRANGE {waiting} 0 -1")),
        };
        match self.ask(&request)? {
            Told::Done(mut found) => {
                self.jobs.count(kind, usize::from(!found.is_empty()));
                // Take the last item, because the reply to `BRPOP` begins with the list's name.
                self.jobs.popped.extend(found.pop().filter(|_| kind == jobs::POPS));
            }
            Told::Unknown if kind == jobs::POPS => self.jobs.count(jobs::UNKNOWN_POPS, 1),
            Told::Unknown | Told::Refused => {}
        }
        Ok(())
    }
}
