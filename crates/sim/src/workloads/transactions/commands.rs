//! Turns the workload's requests into real commands, and passes them to a production [`Pipeline`].

use std::sync::{Arc, Mutex};

use cluster::execution_paths::{Allowance, Budget, ExecutionPath};
use execution::{EndWatch, Job};
use node::server::RequestHost;
use node::{Client, MultiKey, MultiKeyJob, Pipeline, wall_clock};
use protocol::{Change, Expected, Transaction};
use record_names::Pinned;
use redis::CallContext;

use super::drills::PIECE_LEN;
use super::lists;
use super::workload::{Kind, Request, Workload};
use crate::plan::Plan;

/// The common start of the scripts that use undeclared keys. Their arguments are the number of
/// keys, then each key's database and name, then the arguments that follow the key in a `SET`. The
/// scripts often choose the first key, so that a server learns to predict that key, and its
/// prediction is often wrong.
const FIND_NAMED: &str = "local number = tonumber(redis.call('GET', KEYS[1]) or 0)
    local database, key = unpack(ARGV, 2 + (number % 7 < 3 and 0 or number % ARGV[1]) * 2)
    local function set(key) return redis.call('SET', key, unpack(ARGV, 2 + ARGV[1] * 2)) end ";

const PEEK: &str = "redis.call('SELECT', database) return redis.call('GET', key)";

const FOLLOW: &str = "if number % 5 < 2 then set(KEYS[1]) end
    redis.call('SELECT', database)
    if number % 3 > 0 then redis.call('GET', key) end
    return set(key)";

const MAYBE: &str = "local number = tonumber(redis.call('GET', KEYS[1]) or 0)
    if (number + ARGV[1]) % 3 > 0 then return redis.call('SET', KEYS[1], unpack(ARGV)) end";

/// Every distinct budget drawn so far. A job needs a `'static` budget, so each is leaked once and
/// then reused.
static BUDGETS: Mutex<Vec<&'static Budget>> = Mutex::new(Vec::new());

/// A command, and the database of its keys.
#[derive(Clone, Debug)]
pub struct Command {
    pub database: u8,
    pub words: Vec<String>,
}

/// A drawn request, as it is handed to a connection's thread.
#[derive(Clone, Debug)]
pub struct Drawn {
    /// `id` is the index in `Transactions::sent`, and `number` the index in
    /// `Transactions::requests`.
    pub id: usize,
    pub number: usize,
    pub request: Request,
    pub budget: &'static Budget,
    pub may_join: bool,
}

/// Returns the context of a request that arrives now. The client id is set to the request's number.
pub fn context_of(number: usize, pinned: Pinned) -> CallContext {
    let mut cx = lists::context_with_cuts();
    cx.now_ms = wall_clock::now_ms();
    cx.pinned = pinned;
    redis::simulation::with_client(cx, number as i64)
}

/// Returns the thresholds that choose a request's execution path. They are often tiny, so that a
/// few keys or pages are enough to be fetched in several waves, count as long, be staged, vote in
/// parts, or leave their group.
pub fn budget_of(number: usize, request: &Request, plan: &Plan) -> &'static Budget {
    let mut budget = Budget::USUAL;
    // Lift the limits on CPU time, because real time must not influence a simulated run.
    budget.read.script_time = Allowance::NOT_LONG.script_time;
    budget.short_write.script_time = Allowance::NOT_LONG.script_time;
    budget.first_path = if request.is_apart { ExecutionPath::Batch } else { ExecutionPath::Read };

    // Shrink the pieces in which a batch reads and writes.
    if plan.drill.is_some() {
        budget = Budget {
            piece_count: 2,
            piece_len: PIECE_LEN,
            wave_count: 2,
            commit_count: 1,
            ..budget
        };
    } else if number.is_multiple_of(3) {
        budget.piece_count = 1 + number % 2;
        budget.piece_len = [300, 600, 2000, 2000][number % 4];
        budget.wave_count = [2, 4, 4, 6, 8][number % 5];
        budget.wave_len = 1000;
        budget.long_read_count = [2, 5, 10, 20, 50, 100, 300][number % 7];
    }
    if has_parts(number, plan) {
        budget = Budget { vote_len: 0, piece_count: 1, ..budget };
    }
    if plan.is_standalone && plan.seed % 2 == 1 && number % 3 < 2 {
        budget.commit_count = 1;
    }

    // Shrink the limits of any group that this request leads.
    let (record_count, len) = if plan.has_lists { (30, 2000) } else { (3, 45) };
    match number % 7 {
        0 => budget.shared.record_count = record_count,
        1 => budget.shared.records_len = len,
        2 if plan.has_lists => budget.shared.memory_len = len,
        3 => budget.batch_len = len,
        _ => {}
    }
    intern(budget)
}

/// Returns whether a request's votes are split into one part for each key or page (R110).
pub fn has_parts(number: usize, plan: &Plan) -> bool {
    plan.has_placement_changes && number % 3 < 2
}

fn intern(budget: Budget) -> &'static Budget {
    let mut all = BUDGETS.lock().unwrap();
    all.iter().copied().find(|known| **known == budget).unwrap_or_else(|| {
        all.push(Box::leak(Box::new(budget)));
        all[all.len() - 1]
    })
}

impl Workload {
    /// Returns the command `name` with `keys` as its first arguments, followed by `rest`. The keys
    /// must be in one database.
    pub fn command(&self, name: &str, keys: &[usize], rest: Vec<String>) -> Command {
        let named = keys.iter().map(|key| self.key_of(*key).1);
        let words = [name.to_owned()].into_iter().chain(named).chain(rest).collect();
        Command { database: self.key_of(keys[0]).0, words }
    }

    fn script(&self, name: &str, source: String, key: usize, args: Vec<String>) -> Command {
        let mut command = self.command(name, &[key], args);
        command.words.splice(1..1, [source, "1".to_owned()]);
        command
    }

    /// Returns the commands of a request on strings. The value that they write is the request's
    /// number.
    pub fn commands_of(&self, number: usize, request: &Request, now_ms: u64) -> Vec<Command> {
        let Request { kind, ref keys, expires_at_ms, .. } = *request;
        let (&first, others) = keys.split_first().unwrap();
        let (&last, earlier) = keys.split_last().unwrap();
        let has_one_database = keys.iter().all(|key| self.key_of(*key).0 == self.key_of(first).0);

        // Build the arguments that follow the key in a `SET`. Most use a relative expiry, because
        // an absolute one that has passed would turn the `SET` into a delete.
        let value =
            if kind == Kind::Put { self.log_put(number, first) } else { number.to_string() };
        let expiry = expires_at_ms.map(|at_ms| match kind {
            Kind::Change => ["PXAT".to_owned(), at_ms.to_string()],
            _ => ["PX".to_owned(), (at_ms - now_ms).to_string()],
        });
        let stored: Vec<_> =
            [value.clone()].into_iter().chain(expiry.into_iter().flatten()).collect();
        let swapped = [&stored[..], &["GET".to_owned()]].concat();
        let each = |name: &str, keys: &[usize], rest: &[String]| -> Vec<Command> {
            keys.iter().map(|key| self.command(name, &[*key], rest.to_vec())).collect()
        };
        let with_all_keys = |name: &str, end: &str| {
            let all = (0..self.keys.len()).map(|key| self.key_of(key));
            let number_of = |database| self.numbering.number_of(database).unwrap().to_string();
            let all = all.flat_map(|(database, key)| [number_of(database), key]);
            let args = [self.keys.len().to_string()].into_iter().chain(all).chain(stored.clone());
            vec![self.script(name, [FIND_NAMED, end].concat(), first, args.collect())]
        };

        match kind {
            Kind::Snapshot if has_one_database => vec![self.command("MGET", keys, Vec::new())],
            Kind::Exists if has_one_database => vec![self.command("EXISTS", keys, Vec::new())],
            Kind::Store if has_one_database && expires_at_ms.is_none() => {
                let pairs = others.iter().flat_map(|key| [self.key_of(*key).1, value.clone()]);
                vec![self.command(
                    "MSET",
                    &[first],
                    [value.clone()].into_iter().chain(pairs).collect(),
                )]
            }
            Kind::Get | Kind::Snapshot => each("GET", keys, &[]),
            Kind::Exists => each("EXISTS", keys, &[]),
            Kind::Put | Kind::Store => each("SET", keys, &stored),
            Kind::Change | Kind::Transfer => each("SET", keys, &swapped),
            Kind::Copy => [each("GET", &[first], &[]), each("SET", others, &stored)].concat(),
            Kind::Delete | Kind::Move => {
                [each("GETDEL", &[first], &[]), each("SET", others, &stored)].concat()
            }
            Kind::Maybe => {
                let maybe = self.script("EVAL", MAYBE.to_owned(), last, stored.clone());
                [each("GET", earlier, &[]), vec![maybe]].concat()
            }
            Kind::Peek => with_all_keys("EVAL_RO", PEEK),
            Kind::Follow => with_all_keys("EVAL", FOLLOW),
            Kind::List => unreachable!("it is drawn with its command"),
        }
    }

    /// Parses one command, or a `MULTI` of several, into a production request.
    pub fn parse<'c>(&self, commands: &'c [Command], mut cx: CallContext) -> redis::Request<'c> {
        cx.numbering = self.numbering;
        let args_of = |it: &'c Command| {
            (it.database, it.words.iter().map(|word| word.as_bytes().into()).collect())
        };
        redis::simulation::request_of(commands.iter().map(args_of), cx, &self.shared).unwrap()
    }

    /// Returns a request as a `txn` of the line protocol.
    fn txn_of(&self, Drawn { number, request, .. }: &Drawn) -> Transaction<'_> {
        let name = |key: &usize| self.keys[*key].1[..].into();
        let (first, others) = request.keys.split_first().unwrap();
        let ttl_ms =
            request.expires_at_ms.map(|at_ms| at_ms.saturating_sub(wall_clock::now_ms()).max(1));
        let put = |key| Change::put(name(key), number.to_string().into_bytes().into(), ttl_ms);
        let mut txn = Transaction::default();
        txn.id = request.own_id;
        match request.kind {
            Kind::Copy => txn.conditions.push((name(first), Expected::Present)),
            Kind::Move => txn.changes.push(Change::delete(name(first))),
            _ => txn.changes.push(put(first)),
        }
        txn.changes.extend(others.iter().map(put));
        txn
    }

    /// Executes a pipeline at a server, and gives the replies to `client`.
    pub fn execute<H: RequestHost, C>(
        &self,
        host: &H,
        pipeline: &mut Pipeline<H>,
        drawn: &[Drawn],
        client: &mut C,
    ) where
        C: for<'a> Client<Job<'a>> + for<'a> Client<MultiKeyJob<'a>>,
    {
        // A request with its own id runs outside groups. A group would carry only its leader's id,
        // just as a Redis command carries only its router's.
        if drawn[0].request.own_id.is_some()
            && !cluster::is_planted("a request with an id of its own in a group")
        {
            let txn = MultiKey::Transaction(self.txn_of(&drawn[0]));
            return pipeline.run(&mut [MultiKeyJob::new(txn, host)], client);
        }
        let mut jobs = Vec::new();
        for Drawn { number, request, budget, may_join, .. } in drawn {
            let cx = context_of(*number, host.permits().placements().pinned());
            let mut job = Job::with_budget(host, budget, None, self.parse(&request.commands, cx));
            // One request in 16 stays synced, as if it arrived before its server had read which
            // databases are relaxed.
            if number % 16 != 15 {
                job.relax_in(self.relaxed);
            }
            job.choice.may_share &= may_join;
            job.blocked_client = request.is_abandoned.then(|| EndWatch(Arc::new(|| true)));
            jobs.push(job);
        }
        if drawn[0].request.is_blocked {
            pipeline.shorten_time_limit();
        }
        pipeline.run(&mut jobs, client);
    }
}
