//! The bank workload: clients move money between accounts in transactions, and add up all accounts.
//!
//! | clients | transfer with | add up with |
//! |---|---|---|
//! | ten, by the library | `snapshot` and `txn` | `snapshot` |
//! | ten, by Redis's protocol | `WATCH`, `MGET` and `MULTI`; or a script | `MGET` |
//! | eighty, in [bursts](crate::bursts) | the same, from a few accounts | |
//!
//! All clients share the same accounts, and the Redis clients log in as different [`users`].
//! [`ledger`](harness::workloads::ledger) checks the replies that they got.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use client::{Client, Condition, Config, Error, PutOptions};
use fastrand::Rng;
use hashring::{Ring, Token};
use resp::{Reply, read_reply};

use crate::bursts::Bursts;
use crate::cluster::SLOTS;
use crate::counters::Caller;
use crate::timeouts::wait_for;
use crate::users::{self, User};
use harness::workloads::ledger::{self, ACCOUNT_COUNT, Ledger, OPENING_BALANCE, Transfer};

const CLIENT_COUNT: u32 = 100;
/// The number of clients that work continuously. The others work only in bursts.
const STEADY_COUNT: u32 = 20;
/// The number of accounts that pay in a burst. It is small, so that requests at one server share a
/// key.
const HOT_ACCOUNT_COUNT: usize = 5;
/// The pause between two turns of a steady client.
const PAUSE: Duration = Duration::from_millis(80);
/// A client adds up all accounts in one of this many turns.
const TOTAL_EVERY: u32 = 8;
/// How long a client of the client library keeps trying a request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long the cluster may take to serve all slots when no fault is left.
const SERVED_MAX: Duration = Duration::from_secs(60);
/// How long an account may stay locked after all slots are served again.
const LOCKED_MAX: Duration = Duration::from_secs(2);
/// The timeout of a write that probes for a lock. It is a little longer than a server lets the
/// write wait.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);
/// The largest number of keys in one snapshot.
const SNAPSHOT_KEY_COUNT: usize = 1024;
/// The transfer as a script. It writes its receipt, a key that proves that the transfer happened,
/// without declaring it. The receipt comes first, so that a denied permission changes nothing.
const SCRIPT: &str = "local\tcount=redis.call('INCR',ARGV[2]);redis.call('DECRBY',KEYS[1],ARGV[1]);\
                      redis.call('INCRBY',KEYS[2],ARGV[1]);return(count)";
/// The prefixes of the errors that guarantee that a request had no effect.
pub(crate) const REFUSALS: [&str; 4] =
    ["TRYAGAIN", "OOM", "NOREPLICAS", "ERR the command was not executed"];

/// The bank of one round, with its running clients.
#[derive(Debug)]
pub(crate) struct Bank {
    accounts: Arc<[String]>,
    addresses: Vec<String>,
    is_over: Arc<AtomicBool>,
    /// While this is set, clients begin no new turns.
    is_paused: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Ledger>>,
}

/// One client of the bank.
struct Customer {
    /// The client's name, which is part of the keys of its receipts.
    name: String,
    teller: Teller,
    accounts: Arc<[String]>,
    rng: Rng,
    ledger: Ledger,
}

/// A client's connection to the servers, in one of the two protocols.
enum Teller {
    Lines(Box<Client>),
    Redis(Caller),
}

fn client(addresses: &[String], first: usize, timeout: Duration) -> Client {
    let mut addresses = addresses.to_vec();
    let count = addresses.len();
    addresses.rotate_left(first % count);
    Client::new(addresses, Config { timeout, ..Config::default() })
}

fn number(bytes: &[u8]) -> i64 {
    String::from_utf8_lossy(bytes).parse().expect("a balance is a number")
}

impl Bank {
    /// Opens the accounts, and starts the clients.
    ///
    /// # Errors
    /// If the cluster accepts no transaction.
    pub(crate) fn open(round: u32, addresses: &[String], bursts: Bursts) -> Result<Self, String> {
        let accounts: Arc<[_]> = (0..ACCOUNT_COUNT).map(|n| format!("b{round}-{n}")).collect();
        let (mut opener, balance) = (client(addresses, 0, TIMEOUT), OPENING_BALANCE.to_string());
        let mut opening = opener.transaction();
        for account in accounts.iter().map(String::as_bytes) {
            opening.expect_absent(account).put(account, balance.as_bytes());
        }
        let is_open = || matches!(opening.commit().error(), None | Some(Error::Conflict { .. }));
        if !wait_for(SERVED_MAX, is_open) {
            return Err(format!("the bank cannot open: {:?}", opening.commit()));
        }
        let sockets: Vec<_> = addresses.iter().map(|it| it.parse().expect("an address")).collect();
        let [is_over, is_paused] = <[Arc<AtomicBool>; 2]>::default();
        let begin = |number: u32| {
            let flags = [&is_over, &is_paused].map(Arc::clone);
            let teller = if number < STEADY_COUNT / 2 {
                Teller::Lines(client(addresses, number as usize, TIMEOUT).into())
            } else {
                Teller::Redis(Caller::with_user(&sockets, number as usize))
            };
            let customer = Customer {
                name: format!("b{round}-{number}"),
                teller,
                accounts: Arc::clone(&accounts),
                rng: Rng::with_seed(u64::from(round) << 32 | u64::from(number)),
                ledger: Ledger::default(),
            };
            thread::spawn(move || match number {
                ..STEADY_COUNT => customer.work_steadily(flags),
                _ => customer.work_in_bursts(bursts),
            })
        };
        let threads = (0..CLIENT_COUNT).map(begin).collect();
        Ok(Self { accounts, addresses: addresses.to_vec(), is_over, is_paused, threads })
    }

    /// Waits until the slots of all accounts are served, and checks that no account is locked
    /// [`LOCKED_MAX`] later. Call it after the last fault.
    ///
    /// # Errors
    /// If an account accepts no write although its *twin*, another key of the same slot, does.
    pub(crate) fn check_locks(&self) -> Result<(), String> {
        // Pause the clients, because new transactions would take locks of their own.
        self.is_paused.store(true, Ordering::Relaxed);
        let ring = Ring::new(SLOTS.parse().expect("a number"));
        let slot = |key: &str| ring.slot_of(Token::of_key(key.as_bytes()));
        let twin = |account: &String| {
            (0..).map(|n| format!("twin{n}")).find(|twin| slot(twin) == slot(account))
        };
        let twins: Vec<_> = self.accounts.iter().filter_map(twin).collect();
        let mut client = client(&self.addresses, 0, PROBE_TIMEOUT);
        // This conditional put waits for locks like any write, but changes no account.
        let mut is_free = |key: &str| {
            let options = PutOptions { condition: Some(Condition::Absent), ttl: None };
            let outcome = client.put_with(key.as_bytes(), b"0", options);
            matches!(outcome.error(), None | Some(Error::Conflict { .. }))
        };
        if let Some(twin) = twins.iter().find(|twin| !wait_for(SERVED_MAX, || is_free(twin))) {
            return Err(format!("no fault is left, and the slot of {twin} is not served"));
        }
        let served_at = Instant::now();
        for (account, twin) in self.accounts.iter().zip(&twins) {
            let is_freed =
                wait_for(LOCKED_MAX.saturating_sub(served_at.elapsed()), || is_free(account));
            if !is_freed && is_free(twin) && !is_free(account) {
                return Err(format!("{account} is locked after {:.1?}", served_at.elapsed()));
            }
        }
        self.is_paused.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Stops the clients, reads the final state, and checks it. Returns the replies that the
    /// clients got.
    ///
    /// # Errors
    /// If the replies and the final state contradict each other.
    pub(crate) fn judge(self) -> Result<Ledger, String> {
        self.is_over.store(true, Ordering::Relaxed);
        let mut all = Ledger::default();
        for thread in self.threads {
            let told = thread.join().expect("no client panics");
            all.transfers.extend(told.transfers);
            all.totals.extend(told.totals);
        }
        let mut client = client(&self.addresses, 0, SERVED_MAX);
        let mut read = |keys: &[String]| {
            let parts = keys.chunks(SNAPSHOT_KEY_COUNT).map(|keys| client.snapshot(keys));
            let parts: Result<Vec<_>, _> = parts.collect();
            parts.map(|it| it.concat()).map_err(|error| format!("all is healed, and {error}"))
        };
        let receipts: Vec<_> = all.transfers.iter().map(|it| it.receipt.clone()).collect();
        // A transfer with an unknown outcome may still take effect. So read again until the
        // accounts' versions stop changing.
        let mut accounts = read(&self.accounts)?;
        loop {
            let receipts: Vec<_> = read(&receipts)?.iter().map(Option::is_some).collect();
            if std::mem::replace(&mut accounts, read(&self.accounts)?) == accounts {
                let balances = accounts.iter().map(|it| number(&it.as_ref().expect("open").value));
                return all.check(&balances.collect::<Vec<_>>(), &receipts).map(|()| all);
            }
        }
    }
}

impl Customer {
    fn work_steadily(mut self, [is_over, is_paused]: [Arc<AtomicBool>; 2]) -> Ledger {
        while !wait_for(PAUSE, || is_over.load(Ordering::Relaxed)) {
            if is_paused.load(Ordering::Relaxed) {
                continue;
            }
            if self.rng.u32(..TOTAL_EVERY) == 0 {
                self.ledger.totals.extend(self.teller.total(&self.accounts));
            } else {
                self.pay(ACCOUNT_COUNT);
            }
        }
        self.ledger
    }

    fn work_in_bursts(mut self, mut bursts: Bursts) -> Ledger {
        while bursts.wait_for_next() {
            self.pay(HOT_ACCOUNT_COUNT);
        }
        self.ledger
    }

    /// Tries a transfer from one of the first `payer_count` accounts, and records its outcome.
    fn pay(&mut self, payer_count: usize) {
        let Self { name, teller, accounts, rng, ledger } = self;
        let (kind, owner) = match teller {
            Teller::Lines(_) => (ledger::TXN, User::Default),
            Teller::Redis(caller) if rng.bool() => (ledger::MULTI, caller.user),
            Teller::Redis(caller) => (ledger::SCRIPT, caller.user.draw_owner(rng)),
        };
        let from = rng.usize(..payer_count);
        let to = (from + rng.usize(1..ACCOUNT_COUNT)) % ACCOUNT_COUNT;
        let receipt = owner.own_key(&format!("{name}-{}", ledger.transfers.len()));
        let transfer = Transfer { kind, from, to, sum: rng.i64(1..1000), receipt, is_done: None };
        let keys = [&*accounts[from], &*accounts[to]];
        let is_done = match teller {
            // This script uses another user's key. It must be denied and change nothing, even if no
            // reply arrives.
            Teller::Redis(caller) if caller.user != owner => {
                let reply = caller.ask(&script(&transfer, keys));
                let is_done = reply.is_some_and(|it| !it.starts_with(b"-"));
                assert!(!is_done, "{:?} was allowed {transfer:?}", caller.user);
                Some(false)
            }
            _ => teller.transfer(&transfer, keys),
        };
        ledger.transfers.push(Transfer { is_done, ..transfer });
    }
}

impl Teller {
    /// Returns the kind of read and the total of all accounts, if they can be read.
    fn total(&mut self, accounts: &[String]) -> Option<(&'static str, i64)> {
        Some(match self {
            Self::Lines(client) => {
                let found = client.snapshot(accounts).ok()?;
                (ledger::SNAPSHOT, found.iter().flatten().map(|it| number(&it.value)).sum())
            }
            Self::Redis(caller) => (ledger::MGET, mget(caller, &accounts.join(" "))?.iter().sum()),
        })
    }

    /// Tries a transfer. Returns whether it took effect, or `None` if that is unknown.
    fn transfer(&mut self, transfer: &Transfer, [from, to]: [&str; 2]) -> Option<bool> {
        let (caller, request) = match self {
            Self::Lines(client) => return txn(client, transfer, [from, to].map(str::as_bytes)),
            Self::Redis(caller) if transfer.kind == ledger::SCRIPT => {
                (caller, script(transfer, [from, to]))
            }
            Self::Redis(caller) => {
                if queue(caller, transfer, [from, to]).is_none() {
                    caller.hang_up();
                    return Some(false);
                }
                (caller, "EXEC".to_owned())
            }
        };
        match read_reply(&caller.ask(&request)?).expect("a reply").expect("a whole one").0 {
            Reply::Array(_) | Reply::Integer(1) => Some(true),
            Reply::Null => Some(false),
            Reply::Error(text) if users::is_denial(text) => panic!("{transfer:?} was denied"),
            Reply::Error(text) => {
                REFUSALS.iter().any(|it| text.starts_with(it.as_bytes())).then_some(false)
            }
            other => panic!("{other:?} is the reply to {transfer:?}"),
        }
    }
}

fn script(transfer: &Transfer, [from, to]: [&str; 2]) -> String {
    format!("EVAL {SCRIPT} 2 {from} {to} {} {}", transfer.sum, transfer.receipt)
}

fn txn(client: &mut Client, transfer: &Transfer, [from, to]: [&[u8]; 2]) -> Option<bool> {
    let Ok(found) = client.snapshot([from, to]) else { return Some(false) };
    let [Some(payer), Some(payee)] = &found[..] else { panic!("an account is gone: {transfer:?}") };
    let outcome = client
        .transaction()
        .expect(from, payer.version)
        .expect(to, payee.version)
        .put(from, (number(&payer.value) - transfer.sum).to_string().as_bytes())
        .put(to, (number(&payee.value) + transfer.sum).to_string().as_bytes())
        .put(transfer.receipt.as_bytes(), b"1")
        .commit();
    (!outcome.is_unknown()).then_some(outcome.is_done())
}

/// Sends all commands of a transfer except its `EXEC`. Returns `None` if any fails.
fn queue(caller: &mut Caller, transfer: &Transfer, [from, to]: [&str; 2]) -> Option<()> {
    caller.ask(&format!("WATCH {from} {to}")).filter(|reply| reply == b"+OK\r\n")?;
    let balances = mget(caller, &format!("{from} {to}"))?;
    let requests = [
        "MULTI".to_owned(),
        format!("SET {from} {}", balances[0] - transfer.sum),
        format!("SET {to} {}", balances[1] + transfer.sum),
        format!("SET {} 1", transfer.receipt),
    ];
    let is_taken = |request: &String| caller.ask(request).is_some_and(|it| it.starts_with(b"+"));
    requests.iter().all(is_taken).then_some(())
}

/// Returns the balances of accounts, if they can be read.
fn mget(caller: &mut Caller, accounts: &str) -> Option<Vec<i64>> {
    let reply = caller.ask(&format!("MGET {accounts}"))?;
    let Ok(Some((Reply::Array(values), _))) = read_reply(&reply) else { return None };
    let balance = |value: &Reply<'_>| match value {
        Reply::Bulk(value) => number(value),
        other => panic!("{other:?} is no balance"),
    };
    Some(values.iter().map(balance).collect())
}
