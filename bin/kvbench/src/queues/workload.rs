//! The workloads: the requests of one operation, and what their replies must be.
//!
//! A client takes a job only after it has added one, so it must never find the queue empty.

use clap::ValueEnum;

use super::args::QueuesArgs;
use super::caller::Caller;
use super::consumers::Consumers;
use super::tally::{Expected, JOB_LEN, Tally, padded};
use crate::error::Result;

/// Length in bytes of a value that is not a job.
const VALUE_LEN: usize = 100;

/// Number of distinct random keys and members.
const RANDOM_COUNT: i64 = 100_000;

/// Number of keys that `get` reads. They are stored before each run.
const STORED_COUNT: i64 = 1_000;

const ADD_JOB: &str = "
    local id = redis.call('INCR', KEYS[1] .. 'id')
    redis.call('HSET', KEYS[1] .. id, 'data', ARGV[1], 'state', 'waiting')
    redis.call('LPUSH', KEYS[1] .. 'waiting', id)
    redis.call('XADD', KEYS[1] .. 'events', 'MAXLEN', ARGV[2], 1000, '*', 'added', id)
    return id";

/// A script that takes the oldest job and returns its id. It returns 0 if there is no job, if the
/// job's hash is missing, or if the job was taken before.
const TAKE_JOB: &str = "
    local id = redis.call('RPOP', KEYS[1] .. 'waiting')
    if not id or redis.call('HSET', KEYS[1] .. id, 'state', 'done') ~= 0 then return 0 end
    return redis.call('ZADD', KEYS[1] .. 'done', id, id) * id";

const INCREMENT: &str = "return redis.call('INCR', KEYS[1])";

/// What one operation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Workload {
    /// MULTI, SADD, LPUSH of 400 bytes, EXEC; then RPOP
    Enqueue,
    /// That transaction without the RPOP
    Push,
    /// A script with INCR, HSET, LPUSH and XADD; then one with RPOP, HSET and ZADD. They declare
    /// only a prefix
    Job,
    /// A pipeline of HSET, EXPIRE, SADD, INCR, ZADD and SET on five random keys
    Mixed,
    /// LPUSH of 100 bytes to one list
    Lpush,
    /// ZADD of one of 100,000 members to one sorted set
    Zadd,
    /// A script with one INCR of a random key
    Script,
    /// SET of 100 bytes to a random key
    Set,
    /// GET of one of 1,000 keys
    Get,
    /// XADD, until one of a group's blocked consumers has the entry
    Xadd,
    /// LPUSH to the last of --lists, until one of the consumers in BRPOP has the job
    Brpop,
}

impl Workload {
    /// Returns whether the connections are blocked consumers of one producer.
    pub(super) fn has_consumers(self) -> bool {
        matches!(self, Self::Xadd | Self::Brpop)
    }
}

/// The digests of the scripts that the workload needs.
#[derive(Default)]
pub(super) struct Scripts {
    add_job: String,
    take_job: String,
    increment: String,
}

/// Loads the scripts and creates the keys that the workload needs.
pub(super) fn prepare(args: &QueuesArgs) -> Result<Scripts> {
    let prefix = &args.prefix;
    let mut scripts = Scripts::default();
    for (index, address) in args.server.iter().enumerate() {
        let mut caller = Caller::connect(args, *address)?;
        let mut load =
            |source| caller.ask_for_string(&["SCRIPT", "LOAD", source].map(String::from));
        match args.workload {
            Workload::Job => {
                scripts.add_job = load(ADD_JOB)?;
                scripts.take_job = load(TAKE_JOB)?;
            }
            Workload::Script => scripts.increment = load(INCREMENT)?,
            Workload::Get if index == 0 => {
                for id in 0..STORED_COUNT {
                    let key = format!("{prefix}string{id}");
                    caller.queue(&["SET", &key, &padded(id, VALUE_LEN)], Expected::OK);
                }
            }
            Workload::Xadd if index == 0 => {
                let key = format!("{prefix}stream");
                caller.queue(&["XGROUP", "CREATE", &key, "group", "$", "MKSTREAM"], Expected::OK);
            }
            _ => {}
        }
        caller.exchange()?;
        caller.tally.verdict()?;
    }
    Ok(scripts)
}

/// Returns the request with which consumer `number` waits for a job.
pub(super) fn blocking_request(args: &QueuesArgs, number: u32) -> Vec<String> {
    let prefix = &args.prefix;
    if args.workload == Workload::Xadd {
        let head = format!("XREADGROUP GROUP group {number} COUNT 1 BLOCK 0 STREAMS");
        let tail = [format!("{prefix}stream"), ">".to_owned()];
        return head.split(' ').map(String::from).chain(tail).collect();
    }
    let mut words = vec!["BRPOP".to_owned()];
    words.extend((1..=args.lists).map(|list| format!("{prefix}list{list}")));
    words.push("0".to_owned());
    words
}

/// A connection that performs the workload's operations.
pub(super) struct Client<'a> {
    args: &'a QueuesArgs,
    caller: Caller,
    scripts: &'a Scripts,
    consumers: Option<&'a Consumers>,
    /// The id of the client's last job. The upper 32 bits are the client's number.
    job_id: i64,
}

impl<'a> Client<'a> {
    pub(super) fn new(
        args: &'a QueuesArgs,
        number: u32,
        caller: Caller,
        scripts: &'a Scripts,
        consumers: Option<&'a Consumers>,
    ) -> Self {
        Self { args, caller, scripts, consumers, job_id: i64::from(number) << 32 }
    }

    pub(super) fn tally(&mut self) -> &mut Tally {
        &mut self.caller.tally
    }

    /// Performs one operation. Returns whether it succeeded.
    pub(super) fn operate(&mut self) -> Result<bool> {
        for _ in 0..self.args.depth {
            self.queue_first_requests();
        }
        if !self.caller.exchange()? {
            return Ok(false);
        }
        if let Some(consumers) = self.consumers {
            let job = consumers.next_job()?;
            if job != Some(padded(self.job_id, JOB_LEN)) {
                let what = format!("instead of job {} came {job:?}", self.job_id);
                self.tally().record_wrong(&what);
                return Ok(false);
            }
        }
        for _ in 0..self.args.depth {
            self.queue_pop();
        }
        self.caller.exchange()
    }

    fn queue_first_requests(&mut self) {
        self.job_id += 1;
        let Self { args, caller, scripts, job_id, .. } = self;
        let prefix = &args.prefix;
        let key = |name: &str| format!("{prefix}{name}");
        let random = || fastrand::i64(0..RANDOM_COUNT).to_string();
        let random_key = |kind: &str| key(kind) + &random();
        let job = || padded(*job_id, JOB_LEN);
        let value = || padded(*job_id, VALUE_LEN);
        match args.workload {
            Workload::Enqueue | Workload::Push => {
                caller.queue(&["MULTI"], Expected::OK);
                caller.queue(&["SADD", &key("queues"), "q"], Expected::QUEUED);
                caller.queue(&["LPUSH", &key("queue:q"), &job()], Expected::QUEUED);
                caller.queue(&["EXEC"], Expected::Array(&[Expected::Flag, Expected::Positive]));
            }
            Workload::Job => {
                let trim = if args.exact_trim { "=" } else { "~" };
                let words = ["EVALSHA", &scripts.add_job, "1", prefix, &job(), trim];
                caller.queue(&words, Expected::Positive);
            }
            Workload::Mixed => {
                let hash = random_key("hash");
                caller.queue(&["HSET", &hash, "field", &value()], Expected::Flag);
                caller.queue(&["EXPIRE", &hash, "3600"], Expected::Positive);
                caller.queue(&["SADD", &random_key("set"), &random()], Expected::Flag);
                caller.queue(&["INCR", &random_key("counter")], Expected::Positive);
                caller.queue(&["ZADD", &random_key("zset"), &random(), &random()], Expected::Flag);
                caller.queue(&["SET", &random_key("string"), &value()], Expected::OK);
            }
            Workload::Lpush => caller.queue(&["LPUSH", &key("list"), &value()], Expected::Unique),
            Workload::Zadd => {
                caller.queue(&["ZADD", &key("zset"), &random(), &random()], Expected::Flag);
            }
            Workload::Script => {
                let words = ["EVALSHA", &scripts.increment, "1", &random_key("counter")];
                caller.queue(&words, Expected::Positive);
            }
            Workload::Set => caller.queue(&["SET", &random_key("string"), &value()], Expected::OK),
            Workload::Get => {
                let id = fastrand::i64(0..STORED_COUNT);
                let expected = Expected::Value(padded(id, VALUE_LEN));
                caller.queue(&["GET", &format!("{prefix}string{id}")], expected);
            }
            Workload::Xadd => {
                caller.queue(&["XADD", &key("stream"), "*", "job", &job()], Expected::EntryId);
            }
            Workload::Brpop => {
                let list = format!("{prefix}list{}", args.lists);
                caller.queue(&["LPUSH", &list, &job()], Expected::Positive);
            }
        }
    }

    /// Queues the request that takes a job, if the workload has one.
    fn queue_pop(&mut self) {
        let Self { args, caller, scripts, .. } = self;
        let prefix = &args.prefix;
        match args.workload {
            Workload::Enqueue => {
                caller.queue(&["RPOP", &format!("{prefix}queue:q")], Expected::Job)
            }
            Workload::Job => {
                caller.queue(&["EVALSHA", &scripts.take_job, "1", prefix], Expected::Unique);
            }
            _ => {}
        }
    }
}
