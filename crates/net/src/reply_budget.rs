//! Limits the memory that all connections of a listener together use for replies.
//!
//! Each connection has its own limit (module `outbox`), but thousands of slow readers of large
//! values could still fill the memory. So there are two shared limits, each of
//! `Config::reply_budget_len` bytes:
//!
//! * **Large replies** ([`LARGE_REPLY_LEN`]) need a [`ReplyClaim`] before their values are read. A
//!   claim is for one reply, and is released when the reply has been sent or dropped.
//! * **Unsent replies** are ready replies to slow readers. While their total exceeds the limit, a
//!   connection is read again only when it has at most [`ORDINARY_LEN`] unsent bytes. The replies
//!   are still sent. But a client with more unsent bytes than that is disconnected if it has read
//!   nothing for the write time-out.
//!
//! Smaller replies use a per-connection quota (module `reply_quota`), which counts against the
//! second limit. A *tenant* is the set of connections of one application. Each tenant has a *tenant
//! quota* within both limits (module `tenant_quotas`), and its own queue (module `reply_queue`).
//!
//! ```text
//!   claim ──▶ fits, and nobody waits ──▶ granted ──▶ reply sent, or connection closed: given back
//!               └─ else: the connection sends all it has ──▶ waits in the queue ──▶ granted
//! ```
//!
//! **A waiting connection holds no claim**, so connections cannot deadlock. A reader that takes
//! longer than [`READ_TIME_MAX`], plus a second for each mebibyte, is disconnected if another
//! connection waits. This bounds the wait of the first connection in the queue. A reply that is
//! larger than the whole limit is granted when there is no other claim. Small replies never wait.
//!
//! **A tenant that waits because of its own tenant quota delays no other tenant**, and only its own
//! slow readers are disconnected for it. Among the tenants' queues, the head that has waited
//! longest for memory may be overtaken. But an overtaking claim must leave enough memory for that
//! head once the older claims are released. This is *backfilling*, as in batch job schedulers. So
//! small claims pass, and a large claim is not starved.
//!
//! A reader's time counts only while the server waits for it to read. A claim is granted before its
//! command runs, and the command may wait long for a disk or for other servers, which is not the
//! reader's fault.

use std::collections::BTreeMap;
use std::net::Shutdown;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use client_memory::{Pool, SPARE};
use rustix::event::PollFlags;
use tls::Socket;

use crate::counters::Counters;
use crate::counters::count;
use crate::pause::{TooSlow, wait_for};
use crate::push_backlog::{Push, PushBacklog};
use crate::reply_queue::{Demand, ReplyQueues};
use crate::reply_quota::SMALL_REPLY_LEN;
use crate::tenant_quotas::{Holdings, Lack, Tenant, TenantBacklog};

/// A reply needs a claim if its value has at least this many bytes.
pub const LARGE_REPLY_LEN: usize = 256 * 1024;

/// A connection's unsent bytes are not counted up to this amount, which is one batch of ordinary
/// replies.
pub(crate) const ORDINARY_LEN: usize = 64 * 1024;

/// How long a reader may take for a large reply while others wait, plus a second for each [`RATE_MIN`] bytes. It
/// equals the default write time-out.
const READ_TIME_MAX: Duration = Duration::from_secs(10);

/// The lowest acceptable speed of a reader, in bytes per second.
const RATE_MIN: usize = 1024 * 1024;

/// How often the first connection in a queue looks for readers that take too long.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// How often the other queued connections check that their peers are still connected. Thousands may
/// wait, so this is rare.
const CHECK_IN_QUEUE_EVERY: Duration = Duration::from_secs(1);

/// The shared limits for the replies of all connections.
#[derive(Debug)]
pub(crate) struct ReplyBudget {
    len_max: usize,
    counters: Arc<Counters>,
    claims: Mutex<ReplyClaims>,
    backlogs: Mutex<BTreeMap<Tenant, Arc<TenantBacklog>>>,
    pushes: Arc<PushBacklog>,
}

#[derive(Debug, Default)]
struct ReplyClaims {
    /// The bytes of the granted claims.
    holdings: Holdings,
    /// The granted claims, by number.
    granted: BTreeMap<u64, GrantedClaim>,
    queues: ReplyQueues,
    next_number: u64,
    is_closed: bool,
}

#[derive(Debug)]
struct GrantedClaim {
    tenant: Option<Tenant>,
    len: usize,
    since: Instant,
    reader: Arc<Reader>,
}

/// The peer that reads a connection's replies.
#[derive(Debug)]
struct Reader {
    socket: Arc<Socket>,
    /// Since when the server has waited for the peer to take a batch of replies.
    awaited_since: Mutex<Option<Instant>>,
}

impl Reader {
    fn awaited_since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.awaited_since.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl GrantedClaim {
    /// Returns whether the claim's reader has kept the server waiting for too long.
    fn is_slow(&self) -> bool {
        let Some(awaited_since) = *self.reader.awaited_since() else { return false };
        let seconds = u64::try_from(self.len / RATE_MIN).unwrap_or(u64::MAX);
        let time_max = READ_TIME_MAX.saturating_add(Duration::from_secs(seconds));
        awaited_since.max(self.since).elapsed() > time_max
    }
}

/// One connection's usage of the shared limits.
#[derive(Debug)]
pub(crate) struct ReplyAccount {
    reply_budget: Arc<ReplyBudget>,
    reader: Arc<Reader>,
    tenancy: Mutex<Tenancy>,
}

/// A connection's tenant, and the bytes that the connection counts against it.
#[derive(Debug, Default)]
struct Tenancy {
    tenant: Option<Tenant>,
    backlog: Option<Arc<TenantBacklog>>,
    /// The connection's unsent bytes that are counted.
    unsent_len: usize,
}

impl Tenancy {
    fn set_unsent_len(&mut self, len: usize) {
        if let Some(backlog) = &self.backlog {
            backlog.replace(self.unsent_len, len);
        }
        self.unsent_len = len;
    }
}

/// Memory granted for one large reply. Dropping the claim releases it.
#[derive(Debug)]
pub(crate) struct ReplyClaim {
    reply_budget: Arc<ReplyBudget>,
    number: u64,
}

impl ReplyBudget {
    /// Returns the limits of a listener without connections.
    pub(crate) fn new(len_max: usize, counters: Arc<Counters>) -> Arc<Self> {
        Arc::new(Self {
            len_max,
            counters,
            claims: Mutex::default(),
            backlogs: Mutex::default(),
            pushes: Arc::default(),
        })
    }

    /// Returns the limit of all claims. It is lower while the process is short of memory.
    fn len_max(&self) -> usize {
        self.counters.buffer_len_max(Pool::Runs, self.len_max)
    }

    /// Returns the limit of all unsent replies. It is lower while the process is short of memory.
    fn unsent_len_max(&self) -> usize {
        self.counters.buffer_len_max(Pool::Replies, self.len_max)
    }

    pub(crate) fn account(self: &Arc<Self>, socket: Arc<Socket>) -> ReplyAccount {
        let reader = Arc::new(Reader { socket, awaited_since: Mutex::default() });
        ReplyAccount { reply_budget: Arc::clone(self), reader, tenancy: Mutex::default() }
    }

    /// Ends all waiting, because the listener stops.
    pub(crate) fn close(&self) {
        let mut claims = self.lock();
        claims.is_closed = true;
        claims.queues.wake_all();
    }

    fn backlog_of(&self, tenant: Tenant) -> Arc<TenantBacklog> {
        let mut backlogs = self.backlogs.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(backlogs.entry(tenant).or_default())
    }

    fn lock(&self) -> MutexGuard<'_, ReplyClaims> {
        // Each change is one step that cannot panic, so the state is valid after a panic elsewhere.
        self.claims.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the counters, and wakes the first connection in each queue.
    fn update_counters(&self, claims: &ReplyClaims) {
        self.counters.claimed_reply_len.store(claims.holdings.byte_len() as u64, Relaxed);
        self.counters.reply_waiting.store(claims.queues.count() as u64, Relaxed);
        claims.queues.wake_heads();
    }
}

impl ReplyClaims {
    fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    fn lack(&self, demand: Demand, len_max: usize) -> Option<Lack> {
        self.holdings.lack(demand.tenant, demand.len, len_max)
    }

    /// Returns whether a demand at the head of its tenant's queue can be granted now.
    fn may_grant(&self, demand: Demand, len_max: usize) -> bool {
        if self.lack(demand, len_max).is_some() {
            return false;
        }
        let earlier = self.queues.head_demands().filter(|head| head.turn < demand.turn);
        let within_share =
            earlier.filter(|head| self.lack(*head, len_max) != Some(Lack::TenantQuota));
        let Some(first) = within_share.min_by_key(|head| head.turn) else { return true };
        if self.lack(first, len_max).is_none() {
            // Let the earlier demand go first. It fits, has been woken, and is about to take its
            // claim.
            return false;
        }
        // Overtake the earlier demand only if both fit once the older claims are released.
        let mut later = Holdings::default();
        later.add(first.tenant, first.len);
        for (_, granted) in self.granted.range(first.turn..) {
            later.add(granted.tenant, granted.len);
        }
        later.lack(demand.tenant, demand.len, len_max).is_none()
    }

    fn grant(&mut self, number: u64, granted: GrantedClaim) {
        SPARE.add(Pool::Runs, granted.len);
        self.holdings.add(granted.tenant, granted.len);
        self.granted.insert(number, granted);
    }

    fn release(&mut self, number: u64) {
        if let Some(granted) = self.granted.remove(&number) {
            SPARE.remove(Pool::Runs, granted.len);
            self.holdings.remove(granted.tenant, granted.len);
        }
    }

    /// Removes the claims of slow readers that delay `demand`, and returns their sockets for
    /// closing.
    fn take_slow(&mut self, demand: Demand, len_max: usize) -> Vec<Arc<Socket>> {
        let is_beyond_share = self.lack(demand, len_max) == Some(Lack::TenantQuota);
        let holds_up = |granted: &GrantedClaim| !is_beyond_share || granted.tenant == demand.tenant;
        let slow = self.granted.iter().filter(|(_, it)| holds_up(it) && it.is_slow());
        let slow: Vec<_> = slow.map(|(n, it)| (*n, Arc::clone(&it.reader.socket))).collect();
        slow.into_iter()
            .map(|(number, socket)| {
                self.release(number);
                socket
            })
            .collect()
    }
}

impl ReplyClaim {
    /// Raises the claim to `len` bytes, if they fit beside the other claims and into the tenant
    /// quota. This bypasses the queues, because the work done for the reply would otherwise be
    /// lost.
    pub(crate) fn try_raise(&self, len: usize) -> bool {
        let claims = &mut *self.reply_budget.lock();
        let Some(own) = claims.granted.get_mut(&self.number) else { return false };
        let len = len.max(own.len);
        claims.holdings.remove(own.tenant, own.len);
        let fits = claims.holdings.lack(own.tenant, len, self.reply_budget.len_max()).is_none();
        if fits {
            SPARE.replace(Pool::Runs, own.len, len);
            own.len = len;
            own.since = Instant::now();
        }
        claims.holdings.add(own.tenant, own.len);
        self.reply_budget.update_counters(claims);
        fits
    }
}

impl ReplyAccount {
    fn tenancy(&self) -> MutexGuard<'_, Tenancy> {
        self.tenancy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts the connection's unsent replies and later claims against `tenant`. Returns the
    /// tenant's backlog.
    pub(crate) fn set_tenant(&self, tenant: Option<Tenant>) -> Option<Arc<TenantBacklog>> {
        let backlog = tenant.map(|tenant| self.reply_budget.backlog_of(tenant));
        let mut tenancy = self.tenancy();
        let unsent_len = tenancy.unsent_len;
        tenancy.set_unsent_len(0);
        *tenancy = Tenancy { tenant, backlog: backlog.clone(), unsent_len: 0 };
        tenancy.set_unsent_len(unsent_len);
        backlog
    }

    /// Claims memory for a reply of `len` bytes, if that is possible without waiting.
    pub(crate) fn try_claim(&self, len: usize) -> Option<ReplyClaim> {
        let tenant = self.tenancy().tenant;
        let mut claims = self.reply_budget.lock();
        let demand = Demand { tenant, len, turn: claims.number() };
        let is_granted = !claims.queues.has_waiter(tenant)
            && (claims.is_closed || claims.may_grant(demand, self.reply_budget.len_max()));
        is_granted.then(|| self.hold(&mut claims, demand))
    }

    /// Waits in the tenant's queue for memory for a reply of `len` bytes. Returns `None` if the
    /// peer is gone.
    ///
    /// The connection must hold no claim. Otherwise connections could deadlock.
    pub(crate) fn claim(&self, len: usize) -> Option<ReplyClaim> {
        let tenant = self.tenancy().tenant;
        let waiter = Arc::new(Condvar::new());
        let joined = {
            let mut claims = self.reply_budget.lock();
            let demand = Demand { tenant, len, turn: claims.number() };
            claims.queues.join(demand, Arc::clone(&waiter));
            self.reply_budget.update_counters(&claims);
            demand
        };
        let claim = self.wait_in_queue(joined, &waiter);
        let mut claims = self.reply_budget.lock();
        let next_turn = claims.number();
        claims.queues.leave(tenant, joined.turn, next_turn);
        // Wake the next waiter, for which there may be enough memory too.
        self.reply_budget.update_counters(&claims);
        claim
    }

    fn wait_in_queue(&self, joined: Demand, waiter: &Condvar) -> Option<ReplyClaim> {
        loop {
            let mut claims = self.reply_budget.lock();
            let len_max = self.reply_budget.len_max();
            let head = claims.queues.head_at(joined.tenant, joined.turn);
            if claims.is_closed || head.is_some_and(|head| claims.may_grant(head, len_max)) {
                return Some(self.hold(&mut claims, joined));
            }
            let slow = head.map_or(Vec::new(), |head| claims.take_slow(head, len_max));
            if slow.is_empty() {
                let timeout = if head.is_some() { CHECK_EVERY } else { CHECK_IN_QUEUE_EVERY };
                drop(waiter.wait_timeout(claims, timeout).unwrap_or_else(PoisonError::into_inner));
            } else {
                self.reply_budget.update_counters(&claims);
                drop(claims);
            }
            for socket in slow {
                count(&self.reply_budget.counters.too_slow);
                TooSlow::OthersWait.log(&socket);
                // Ignore errors: the socket may be closed already.
                socket.shutdown(Shutdown::Both).unwrap_or_default();
            }
            if is_gone(&self.reader.socket) {
                return None;
            }
        }
    }

    fn hold(&self, claims: &mut ReplyClaims, demand: Demand) -> ReplyClaim {
        let Demand { tenant, len, .. } = demand;
        let number = claims.number();
        let reader = Arc::clone(&self.reader);
        claims.grant(number, GrantedClaim { tenant, len, since: Instant::now(), reader });
        self.reply_budget.update_counters(claims);
        ReplyClaim { reply_budget: Arc::clone(&self.reply_budget), number }
    }

    /// Calls `wait`, which waits for the peer to read. Only this time counts toward the reader's
    /// time limit.
    pub(crate) fn await_reader<T>(&self, wait: impl FnOnce() -> T) -> T {
        *self.reader.awaited_since() = Some(Instant::now());
        let waited = wait();
        *self.reader.awaited_since() = None;
        waited
    }

    /// Notes that this connection's unsent bytes changed from `before` to `after`.
    pub(crate) fn note(&self, before: usize, after: usize) {
        let counted = |len: usize| if len > ORDINARY_LEN { len } else { 0 };
        if counted(before) == counted(after) {
            return;
        }
        SPARE.replace(Pool::Replies, counted(before), counted(after));
        self.tenancy().set_unsent_len(counted(after));
        let before = counted(before) as u64;
        let after = counted(after) as u64;
        let unsent_count = &self.reply_budget.counters.unsent_count;
        match (before, after) {
            (0, 1..) => unsent_count.fetch_add(1, Relaxed),
            (1.., 0) => unsent_count.fetch_sub(1, Relaxed),
            _ => 0,
        };
        if before < after {
            self.reply_budget.counters.unsent_reply_len.fetch_add(after - before, Relaxed);
        } else if after < before {
            self.reply_budget.counters.unsent_reply_len.fetch_sub(before - after, Relaxed);
        }
    }

    /// Returns how many unsent bytes this connection may have before it is read again. That is
    /// `len_max`, or less while all connections together have too many unsent bytes, or the tenant
    /// has used up its quota.
    pub(crate) fn ready_len_max(&self, len_max: usize) -> usize {
        let all_len_max = self.reply_budget.unsent_len_max();
        let is_over_limit =
            self.reply_budget.counters.unsent_reply_len.load(Relaxed) > all_len_max as u64;
        let has_share = |backlog: &Arc<TenantBacklog>| {
            backlog.free_len(all_len_max, SPARE.held_len(Pool::Replies)) == 0
        };
        if is_over_limit || self.tenancy().backlog.as_ref().is_some_and(has_share) {
            len_max.min(ORDINARY_LEN)
        } else {
            len_max
        }
    }

    /// Counts a message for a connection that has `len` unsent bytes. Returns `None` if the
    /// subscribers' messages have used up the free memory, and this connection is among those that
    /// are far behind.
    pub(crate) fn count_push(&self, message: Arc<[u8]>, len: usize) -> Option<Push> {
        if len + message.len() <= SMALL_REPLY_LEN {
            return Some(Push::uncounted(message));
        }
        let ReplyBudget { counters, pushes, .. } = &*self.reply_budget;
        let holder_count = counters.unsent_count.load(Relaxed).max(1);
        let average_len = counters.unsent_reply_len.load(Relaxed) / holder_count;
        let is_far_behind = len > ORDINARY_LEN && len as u64 >= average_len / 2;
        if is_far_behind && pushes.byte_len() > counters.buffer_len_max(Pool::Pushes, usize::MAX) {
            return None;
        }
        Some(pushes.count(message))
    }

    /// Returns whether this connection's `len` unsent bytes delay other connections.
    pub(crate) fn holds_up_others(&self, len: usize) -> bool {
        let all_len = self.reply_budget.counters.unsent_reply_len.load(Relaxed);
        len > ORDINARY_LEN && all_len > self.reply_budget.unsent_len_max().max(len) as u64
    }
}

impl Drop for ReplyClaim {
    fn drop(&mut self) {
        let mut claims = self.reply_budget.lock();
        // The claim is gone already if the reader was disconnected.
        claims.release(self.number);
        self.reply_budget.update_counters(&claims);
    }
}

/// Returns whether the connection has failed. A peer that only stopped sending may still read.
fn is_gone(socket: &Socket) -> bool {
    // If the poll fails, assume that the connection works. The next write will show a failure.
    wait_for(socket, PollFlags::empty(), Duration::ZERO)
        .is_ok_and(|found| found.contains(PollFlags::ERR))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::thread;

    use super::*;

    fn accounts<const N: usize>(reply_budget: &Arc<ReplyBudget>) -> [ReplyAccount; N] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        [0; N].map(|_| {
            let _peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            reply_budget.account(Arc::new(listener.accept().unwrap().0.into()))
        })
    }

    fn wait_for_one_in_line(counters: &Counters) {
        while counters.read().reply_waiting == 0 {
            thread::yield_now();
        }
    }

    #[test]
    fn the_limit_is_granted_and_one_byte_more_waits_in_line() {
        let counters = Arc::new(Counters::default());
        let reply_budget = ReplyBudget::new(100, Arc::clone(&counters));
        let [first, second, third, fourth] = accounts(&reply_budget);
        let (sixty, forty) = (first.try_claim(60).unwrap(), second.try_claim(40).unwrap());
        assert_eq!((counters.read().reply_len, counters.read().reply_waiting), (100, 0));
        assert!(third.try_claim(1).is_none());
        let seventy = thread::scope(|scope| {
            let waiting = scope.spawn(|| third.claim(70));
            wait_for_one_in_line(&counters);
            drop(forty);
            assert!(fourth.try_claim(1).is_none(), "there is room, but somebody waits for it");
            assert!(!waiting.is_finished(), "60 and 70 are more than 100");
            drop(sixty);
            waiting.join().unwrap()
        });
        let thirty = fourth.try_claim(30).unwrap();
        drop((seventy, thirty));
        assert_eq!(counters.read().reply_len, 0);
    }

    #[test]
    fn a_claim_above_the_whole_limit_is_granted_when_there_is_no_other_claim() {
        let reply_budget = ReplyBudget::new(100, Arc::default());
        let [first, second] = accounts(&reply_budget);
        let large = first.try_claim(1_000);
        assert!(large.is_some());
        assert!(first.try_claim(1).is_none() && second.try_claim(1).is_none());
        drop(large);
        assert!(second.try_claim(1).is_some());
    }

    #[test]
    fn a_tenant_that_waits_for_its_quota_delays_no_other_tenant_r123() {
        let counters = Arc::new(Counters::default());
        let reply_budget = ReplyBudget::new(100, Arc::clone(&counters));
        let [greedy, waiting, neighbour, plain] = accounts(&reply_budget);
        for (account, number) in [(&greedy, 16), (&waiting, 16), (&neighbour, 17)] {
            account.set_tenant(Some(Tenant(number)));
        }
        let share = greedy.try_claim(70).unwrap();
        let last = greedy.try_claim(1).unwrap();
        assert!(last.try_raise(5) && !last.try_raise(6));
        thread::scope(|scope| {
            let large = scope.spawn(|| waiting.claim(1_000));
            wait_for_one_in_line(&counters);
            let others = [neighbour.try_claim(20), plain.try_claim(5)];
            drop((share, last));
            assert!(large.join().unwrap().is_some(), "its largest reply passes beside theirs");
            assert!(others.iter().all(Option::is_some));
        });
    }

    #[test]
    fn claims_overtake_one_that_waits_for_memory_only_as_far_as_they_do_not_delay_it_r123() {
        let counters = Arc::new(Counters::default());
        let reply_budget = ReplyBudget::new(100, Arc::clone(&counters));
        let [old, waiting, plain] = accounts(&reply_budget);
        old.set_tenant(Some(Tenant(16)));
        waiting.set_tenant(Some(Tenant(17)));
        let older = old.try_claim(40).unwrap();
        thread::scope(|scope| {
            let large = scope.spawn(|| waiting.claim(70));
            wait_for_one_in_line(&counters);
            let overtaking = [20, 11, 10, 1].map(|len| plain.try_claim(len));
            drop(older);
            assert!(large.join().unwrap().is_some());
            assert_eq!(overtaking.each_ref().map(Option::is_some), [true, false, true, false]);
        });
    }

    #[test]
    fn nobody_waits_when_the_listener_stops() {
        let counters = Arc::new(Counters::default());
        let reply_budget = ReplyBudget::new(100, Arc::clone(&counters));
        let [first, second] = accounts(&reply_budget);
        let _all = first.try_claim(100).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| assert!(second.claim(100).is_some()));
            wait_for_one_in_line(&counters);
            reply_budget.close();
        });
    }

    #[test]
    fn only_a_reader_that_has_exceeded_its_time_is_disconnected() {
        let reply_budget = ReplyBudget::new(100, Arc::default());
        let readers @ [slow, large, young, unanswered, just_answered] = &accounts(&reply_budget);
        let all = readers.each_ref().map(|account| account.try_claim(10).unwrap());
        let mut claims = reply_budget.lock();
        let long_ago =
            Instant::now().checked_sub(READ_TIME_MAX + Duration::from_millis(500)).unwrap();
        for account in [slow, large, young] {
            *account.reader.awaited_since() = Some(long_ago);
        }
        unanswered.await_reader(|| ());
        *just_answered.reader.awaited_since() = Some(Instant::now());
        for (claim, len) in [(&all[0], 10), (&all[1], 10 + RATE_MIN), (&all[3], 10), (&all[4], 10)]
        {
            let granted = claims.granted.get_mut(&claim.number).unwrap();
            (granted.since, granted.len) = (long_ago, len);
            claims.holdings.add(None, len - 10);
            SPARE.add(Pool::Runs, len - 10);
        }
        let tenant = Some(Tenant(16));
        let demand = Demand { tenant, len: 100, turn: claims.number() };
        claims.holdings.add(tenant, 1);
        assert!(claims.take_slow(demand, 100).is_empty(), "it waits only for its own share");
        claims.holdings.remove(tenant, 1);
        let shut = claims.take_slow(demand, 100);
        assert!(shut.len() == 1 && Arc::ptr_eq(&shut[0], &slow.reader.socket));
        assert_eq!(claims.holdings.byte_len(), 40 + RATE_MIN);
        drop(claims);
        drop(all);
        assert_eq!(
            reply_budget.lock().holdings.byte_len(),
            0,
            "what was taken is not given back again"
        );
    }

    #[test]
    fn above_the_shared_limit_a_connection_may_still_have_ordinary_replies_unsent() {
        let counters = Arc::new(Counters::default());
        let reply_budget = ReplyBudget::new(10 * ORDINARY_LEN, Arc::clone(&counters));
        let [first, second] = accounts(&reply_budget);
        first.note(0, 10 * ORDINARY_LEN);
        second.note(0, ORDINARY_LEN);
        assert_eq!(
            counters.read().unsent_reply_len,
            10 * 65_536,
            "everyday replies are not counted"
        );
        assert_eq!(second.ready_len_max(1 << 20), 1 << 20);
        second.note(ORDINARY_LEN, ORDINARY_LEN + 1);
        assert_eq!(second.ready_len_max(1 << 20), ORDINARY_LEN);
        second.note(ORDINARY_LEN + 1, 0);
        assert_eq!(second.ready_len_max(1 << 20), 1 << 20);
        first.note(10 * ORDINARY_LEN, 0);
        assert_eq!(counters.read().unsent_reply_len, 0);
    }
}
