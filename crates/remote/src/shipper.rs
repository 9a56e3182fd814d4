//! Decides which files of a history are sent to a remote, and which are deleted there (R167).
//!
//! The shipper is a state machine without I/O. It has four *lanes*, and each runs one job at a time:
//!
//! | lane | its jobs |
//! |---|---|
//! | increments | the marker of the store, and the increments in their order |
//! | bases | one base after the other, which may take hours |
//! | news | the file that tells followers which files have arrived (R206) |
//! | upkeep | a listing each hour, and deletes |
//!
//! After a failed job, a lane pauses and then chooses its next job afresh.
//!
//! Increments are sent one by one, and never before their chain's first base if that base is
//! complete. Otherwise a site that is lost during an upload leaves a gap, which a restore refuses
//! (R135). Only while more than 16 increments are waiting are they sent 32 at a time. In both cases
//! one job takes all waiting increments, because on a busy machine starting `rclone` can take
//! longer than the time between two restore points.
//!
//! A restore point counts as shipped only if a restore from the remote would choose it. That is not
//! so if a chain at the remote sorts later, or if a chain has *forked*: the remote has increments
//! of it that the local folder lacks. The recorder then begins a new chain that sorts last, and the
//! folder's files of the forked chain are not sent. Otherwise a wrong clock or an older copy of the
//! folder would hide restore points.
//!
//! A restore point also counts only once the news file names it, because a promotion trusts that
//! file.
//!
//! A remote file is kept while the local folder has it, because it would otherwise be sent and
//! deleted in turn. Nor is it deleted merely because the folder lacks it, because a new folder
//! would then empty the remote (R168). One delete is tried before the others, and after a refusal
//! none is tried for an hour. Otherwise a locked bucket would get more requests each day.

use std::collections::BTreeSet;
use std::time::Duration;

use history::follower::SILENCE_MAX;
use history::{Catalog, FileName, News};

use crate::markers::{Marker, Markers};
use crate::remote_folder::{file_of, remote_name};
use crate::transport::{Listed, Order};

/// How often the remote is listed, to find files that it has lost. This is rare, because a long
/// listing costs money.
const LIST_EVERY: Duration = Duration::from_secs(60 * 60);

/// The pause after a failure starts at `PAUSE_FIRST`, and doubles up to `PAUSE_MAX`.
const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Up to this many waiting increments are sent one by one, so that the remote never has a gap.
const ORDERED_COUNT_MAX: usize = 16;

/// If replacing the news file has failed for this long, restore points count as shipped without it,
/// because a bucket may refuse forever to replace objects. By this time followers have noticed the
/// silence, and list the remote.
const NEWS_TIMEOUT: Duration = SILENCE_MAX.saturating_mul(2);

/// The maximum number of increments in one job.
const BATCH_COUNT_MAX: usize = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    Increments,
    Bases,
    News,
    Upkeep,
}

/// Work for the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Job {
    List,
    Mark(Marker),
    Send(Vec<FileName>),
    /// Replace the news file, which then covers the folder's files up to this increment.
    Announce(News, FileName),
    Delete(Vec<String>),
}

/// Returns whether the files of one job are sent in order or in parallel.
pub(crate) fn order_of(files: &[FileName]) -> Order {
    if files.len() <= ORDERED_COUNT_MAX { Order::ByName } else { Order::Any }
}

impl Job {
    fn lane(&self) -> Lane {
        match self {
            Self::List | Self::Delete(_) => Lane::Upkeep,
            Self::Announce(..) => Lane::News,
            Self::Send(files) if files.iter().any(|it| it.is_base()) => Lane::Bases,
            Self::Mark(_) | Self::Send(_) => Lane::Increments,
        }
    }
}

#[derive(Debug)]
pub(crate) enum Event {
    /// The folder has exactly these files.
    Folder(BTreeSet<FileName>),
    /// The folder has a new file.
    Written(FileName),
    /// The folder's newest file belongs to this store.
    Store(u128),
    /// A listing has succeeded. `abandoned` names the folders with other processes' unfinished
    /// files.
    Listed {
        files: Vec<Listed>,
        abandoned: Vec<String>,
    },
    /// A job other than a listing has succeeded.
    Done(Job),
    Failed(Job, String),
    Tick,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Start(Job),
    Tell(Report),
}

/// What has happened at the remote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// This increment is the newest restore point that can be restored from the remote.
    Restorable(FileName),
    /// The remote has files of this chain that continue where the folder's do not: after a wrong
    /// clock, or because the folder is an older copy. A restore would treat those files as the
    /// newest, so the folder's restore points do not count.
    LaterChain(u64),
    /// This many files were deleted.
    Deleted(usize),
    /// Sending files failed for this reason. They will be sent again.
    NotSent(String),
    /// Deleting old files failed for this reason. It is tried again in an hour.
    NotDeleted(String),
    /// Nothing is sent, because the remote holds a different history than the folder. The value is
    /// the id of the store that an operator could allow, if any.
    OtherHistory(Option<u128>),
}

#[derive(Clone, Copy, Debug, Default)]
struct LaneState {
    is_busy: bool,
    paused_until: Duration,
    /// The last pause, or zero after a success.
    pause: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Shipper {
    keep_ms: u64,
    /// The store that the operator has allowed to use a remote that holds another history.
    allowed_store: Option<u128>,
    store: Option<u128>,
    local: BTreeSet<FileName>,
    /// The remote's files. `None` until the remote is listed.
    remote: Option<Catalog>,
    markers: Markers,
    /// The files that the folder has and the remote lacks.
    waiting: BTreeSet<FileName>,
    /// The folder's chains that continue differently at the remote. Sending their files would
    /// corrupt the remote's chains.
    forked: BTreeSet<u64>,
    /// The files that have arrived since the last listing began. That listing may lack them.
    sent_lately: Vec<FileName>,
    /// The unfinished files at the remote. `abandoned` holds other processes' folders of such
    /// files.
    parts: Vec<String>,
    abandoned: Vec<String>,
    /// Whether the folder's history is known to belong at this remote.
    is_admitted: bool,
    /// Retention runs once this file and all earlier ones have arrived.
    retention_after: Option<FileName>,
    refuses_deletes: bool,
    list_at: Duration,
    restorable: Option<FileName>,
    /// The last increment that this process has announced. An earlier process may have ended
    /// between sending a file and announcing it.
    announced: Option<FileName>,
    /// The time since which every attempt to replace the news file has failed.
    news_failing_since: Option<Duration>,
    increments: LaneState,
    bases: LaneState,
    news: LaneState,
    upkeep: LaneState,
}

impl Shipper {
    pub(crate) fn new(keep: Duration, allowed_store: Option<u128>) -> Self {
        let keep_ms = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
        Self { keep_ms, allowed_store, ..Self::default() }
    }

    /// Returns how many of the folder's files the remote lacks, as far as is known.
    pub(crate) fn waiting_count(&self) -> usize {
        let is_lacking =
            |name: &&FileName| self.remote.as_ref().is_none_or(|it| !it.files.contains_key(name));
        // The unsent restore points of a forked chain count as lacking until a later chain replaces
        // them.
        let last_chain = self.local.last().map(|name| name.chain);
        let forked_end = last_chain.filter(|chain| self.forked.contains(chain));
        let unsent = self.local.iter().rev().take_while(|name| Some(name.chain) == forked_end);
        self.waiting.len() + unsent.filter(is_lacking).count()
    }

    /// Returns whether any job is running.
    pub(crate) fn is_busy(&self) -> bool {
        [self.increments, self.bases, self.news, self.upkeep].iter().any(|lane| lane.is_busy)
    }

    pub(crate) fn step(&mut self, now: Duration, event: Event) -> Vec<Action> {
        let mut actions = Vec::new();
        // Do not decide admission on a `Store` event: the new store's files come after it, and the
        // old store's files must not vouch for the new store.
        let may_decide_admission = !matches!(event, Event::Tick | Event::Store(_));
        match event {
            Event::Folder(files) => self.take_folder(files),
            Event::Written(name) => {
                // A listing of the folder may have found the file first.
                if self.local.insert(name) && !self.forked.contains(&name.chain) {
                    self.waiting.insert(name);
                }
            }
            Event::Store(store) => {
                if self.store.replace(store) != Some(store) {
                    self.is_admitted = false;
                }
            }
            Event::Listed { files, abandoned } => {
                self.upkeep = LaneState::default();
                self.list_at = now + LIST_EVERY;
                self.take_listing(&files, abandoned);
                self.is_admitted = self.belongs_at_remote();
                if self.is_admitted {
                    self.report_restore_point(&mut actions);
                }
            }
            Event::Done(job) => self.note_success(job, &mut actions),
            Event::Failed(Job::Announce(_, last), _) if self.has_given_up_news(now) => {
                self.news = LaneState::default();
                self.note_announced(last, &mut actions);
            }
            Event::Failed(job, why) => self.note_failure(now, &job, why, &mut actions),
            Event::Tick => {}
        }
        if may_decide_admission && !self.is_admitted {
            self.admit(&mut actions);
        }
        for lane in [Lane::Increments, Lane::Bases, Lane::News, Lane::Upkeep] {
            let state = *self.lane(lane);
            if !state.is_busy
                && now >= state.paused_until
                && let Some(job) = self.next_job(now, lane)
            {
                self.lane(lane).is_busy = true;
                actions.push(Action::Start(job));
            }
        }
        actions
    }

    fn lane(&mut self, lane: Lane) -> &mut LaneState {
        match lane {
            Lane::Increments => &mut self.increments,
            Lane::Bases => &mut self.bases,
            Lane::News => &mut self.news,
            Lane::Upkeep => &mut self.upkeep,
        }
    }

    fn take_folder(&mut self, files: BTreeSet<FileName>) {
        // The recorder has deleted old files, so the remote's copies may be obsolete too.
        if files.first() > self.local.first() {
            self.retention_after = files.last().copied();
        }
        self.local = files;
        self.find_waiting();
    }

    fn take_listing(&mut self, files: &[Listed], abandoned: Vec<String>) {
        // Skip empty objects. They are left over from failed uploads, so their files must be sent
        // again.
        let names = files.iter().filter(|it| it.len > 0).filter_map(|it| file_of(&it.name));
        let names = names.chain(self.sent_lately.drain(..));
        // Build the catalog directly, so that it keeps both of two files with the same number.
        // Otherwise one would be sent again and again.
        let catalog =
            Catalog { files: names.map(|name| (name, 0)).collect(), ..Catalog::default() };
        self.markers.0.extend(files.iter().filter_map(|it| Marker::parse(&it.name)));
        self.abandoned = abandoned;
        self.parts = files.iter().filter(|it| it.is_part()).map(|it| it.name.clone()).collect();
        self.remote = Some(catalog);
        self.refuses_deletes = false;
        self.retention_after = self.local.last().copied();
        self.find_waiting();
    }

    fn find_waiting(&mut self) {
        let none = Catalog::default();
        let remote = self.remote.as_ref().unwrap_or(&none);
        self.forked = forked_chains(&self.local, remote);
        let is_due = |name: &FileName| {
            !remote.files.contains_key(name) && !self.forked.contains(&name.chain)
        };
        self.waiting = self.local.iter().copied().filter(is_due).collect();
    }

    fn admit(&mut self, actions: &mut Vec<Action>) {
        if self.remote.is_none() || self.local.is_empty() {
            return;
        }
        self.is_admitted = self.belongs_at_remote();
        if !self.is_admitted {
            let may_be_named = self.store.filter(|store| !self.markers.was_replaced(*store));
            actions.push(Action::Tell(Report::OtherHistory(may_be_named)));
        }
    }

    /// Returns whether the folder's history belongs at the remote. Sending another store's history
    /// would make retention delete the good one.
    fn belongs_at_remote(&self) -> bool {
        let Some(remote) = self.remote.as_ref().filter(|_| !self.local.is_empty()) else {
            return false;
        };
        if let Some(store) = self.store {
            // A store that was replaced never takes the remote back, even with `--store`, which may
            // be left over from an earlier change of store.
            if self.markers.was_replaced(store) {
                return false;
            }
            if self.markers.is_owner(store) || self.allowed_store == Some(store) {
                return true;
            }
        }
        let is_unused = remote.files.is_empty() && self.markers.0.is_empty();
        is_unused || self.has_newest_chain()
    }

    /// Returns whether the folder has files of the remote's last chain.
    fn has_newest_chain(&self) -> bool {
        let last = self.remote.as_ref().and_then(|remote| remote.files.keys().next_back());
        last.is_some_and(|last| self.local.iter().rev().any(|name| name.chain == last.chain))
    }

    fn note_success(&mut self, job: Job, actions: &mut Vec<Action>) {
        *self.lane(job.lane()) = LaneState::default();
        let Some(remote) = &mut self.remote else { return };
        match job {
            Job::List => {}
            Job::Mark(marker) => {
                // Another store may have found the remote empty too, so list the remote and decide
                // again.
                self.markers.0.insert(marker);
                self.remote = None;
                self.is_admitted = false;
                self.list_at = Duration::ZERO;
            }
            Job::Send(files) => {
                for name in files {
                    remote.files.insert(name, 0);
                    self.waiting.remove(&name);
                    self.sent_lately.push(name);
                }
                self.report_restore_point(actions);
            }
            Job::Announce(_, last) => {
                self.news_failing_since = None;
                self.note_announced(last, actions);
            }
            Job::Delete(names) => {
                for name in names.iter().filter_map(|name| file_of(name)) {
                    remote.files.remove(&name);
                }
                actions.push(Action::Tell(Report::Deleted(names.len())));
            }
        }
    }

    fn note_announced(&mut self, last: FileName, actions: &mut Vec<Action>) {
        self.announced = Some(last);
        self.report_restore_point(actions);
    }

    fn has_given_up_news(&self, now: Duration) -> bool {
        self.news_failing_since.is_some_and(|since| now >= since + NEWS_TIMEOUT)
    }

    fn note_failure(&mut self, now: Duration, job: &Job, why: String, actions: &mut Vec<Action>) {
        let lane = self.lane(job.lane());
        lane.is_busy = false;
        lane.pause = (lane.pause * 2).clamp(PAUSE_FIRST, PAUSE_MAX);
        lane.paused_until = now + lane.pause;
        actions.push(Action::Tell(match job {
            Job::Delete(_) => {
                self.refuses_deletes = true;
                Report::NotDeleted(why)
            }
            Job::Announce(..) => {
                self.news_failing_since.get_or_insert(now);
                Report::NotSent(format!("{}: {why}", News::NAME))
            }
            _ => Report::NotSent(why),
        }));
    }

    /// Reports the restore point that a restore from the remote would choose, if it is new and
    /// belongs to the folder.
    fn report_restore_point(&mut self, actions: &mut Vec<Action>) {
        let restore_points =
            self.remote.as_ref().map(Catalog::newest_restore_points).unwrap_or_default();
        let newest = restore_points.last().map(|it| it.increment);
        let Some(own_chain) = self.local.last().map(|it| it.chain) else { return };
        let last_chain = newest.map_or(own_chain, |it| it.chain.max(own_chain));
        if last_chain > own_chain || self.forked.contains(&own_chain) {
            return actions.push(Action::Tell(Report::LaterChain(last_chain)));
        }
        let announced =
            restore_points.iter().map(|it| it.increment).rfind(|it| Some(*it) <= self.announced);
        let newest = announced.filter(|it| self.local.contains(it));
        if newest != self.restorable {
            self.restorable = newest;
            actions.extend(newest.map(|name| Action::Tell(Report::Restorable(name))));
        }
    }

    fn next_job(&mut self, now: Duration, lane: Lane) -> Option<Job> {
        if lane == Lane::Upkeep && now >= self.list_at {
            self.sent_lately.clear();
            return Some(Job::List);
        }
        if !self.is_admitted {
            return None;
        }
        let unmarked = self.store.filter(|store| !self.markers.is_owner(*store));
        match (lane, unmarked) {
            (Lane::Increments, Some(store)) => Some(Job::Mark(self.markers.next(store))),
            (_, Some(_)) => None,
            (Lane::Increments, None) => self.next_increments(),
            (Lane::Bases, None) => {
                self.waiting.iter().find(|it| it.is_base()).map(|base| Job::Send(vec![*base]))
            }
            (Lane::News, None) => self.next_announcement(),
            (Lane::Upkeep, None) => self.next_deletion(),
        }
    }

    fn next_increments(&self) -> Option<Job> {
        let remote = self.remote.as_ref()?;
        // Send a chain's first base before its increments: they refer to it, and a reader would
        // consider it lost.
        let has_base = |chain| remote.files.keys().any(|it| it.is_base() && it.chain == chain);
        let bases = self.waiting.iter().filter(|it| it.is_base());
        let chains: BTreeSet<u64> = bases.map(|it| it.chain).filter(|it| !has_base(*it)).collect();
        let ready = self.waiting.iter().filter(|it| !it.is_base() && !chains.contains(&it.chain));
        let files: Vec<_> = ready.copied().take(BATCH_COUNT_MAX).collect();
        if files.is_empty() { None } else { Some(Job::Send(files)) }
    }

    fn next_announcement(&self) -> Option<Job> {
        let remote = self.remote.as_ref()?;
        let mut unannounced = self.local.iter().rev().take_while(|it| Some(**it) > self.announced);
        let last = unannounced.find(|it| !it.is_base() && remote.files.contains_key(it))?;
        Some(Job::Announce(remote.news(), *last))
    }

    fn next_deletion(&mut self) -> Option<Job> {
        let after = self.retention_after?;
        if self.refuses_deletes || self.waiting.first().is_some_and(|first| *first <= after) {
            return None;
        }
        self.retention_after = None;
        // Only the recorder that has the newest files may apply its retention.
        if !self.has_newest_chain() {
            return None;
        }
        // Keep the files that the folder still has, because they would be sent again.
        let remote = self.remote.as_ref()?;
        let obsolete = remote.obsolete(self.keep_ms).into_iter();
        let obsolete = obsolete.filter(|name| !self.local.contains(name));
        let mut names: Vec<_> = obsolete.map(remote_name).collect();
        names.extend(self.parts.drain(..).filter(|part| is_leftover(part, remote)));
        names.append(&mut self.abandoned);
        if names.is_empty() { None } else { Some(Job::Delete(names)) }
    }
}

/// Returns the folder's forked chains: those in which the remote has an increment after the last
/// one that both have.
fn forked_chains(local: &BTreeSet<FileName>, remote: &Catalog) -> BTreeSet<u64> {
    let increments: Vec<FileName> = local.iter().copied().filter(|it| !it.is_base()).collect();
    let mut forked = BTreeSet::new();
    for chain in increments.chunk_by(|one, next| one.chain == next.chain) {
        let shared = chain.iter().rfind(|it| remote.files.contains_key(it));
        let Some(from) = shared.or(chain.first()) else { continue };
        let mut later = remote
            .files
            .range(from..)
            .map(|(name, _)| name)
            .take_while(|it| it.chain == from.chain);
        if later.any(|it| it != from && !it.is_base()) {
            forked.insert(from.chain);
        }
    }
    forked
}

/// Returns whether an unfinished file can be deleted: its complete version has arrived, or it is
/// older than all complete files.
fn is_leftover(part: &str, catalog: &Catalog) -> bool {
    let second_dot = part.match_indices('.').nth(1);
    let name = second_dot.and_then(|(offset, _)| FileName::parse(part.get(..offset)?));
    name.is_some_and(|name| {
        catalog.files.contains_key(&name) || Some(&name) < catalog.files.keys().next()
    })
}

#[cfg(test)]
mod tests {
    use history::Kind;

    use super::*;

    const STORE: u128 = 7;

    /// `1-4-b5` means that file 4 of chain 1 is a base that is usable from increment 5, and `1-4-m`
    /// that it is a restore point. Restore points are ten seconds apart.
    fn names(words: &str) -> Vec<FileName> {
        let name = |word: &str| {
            let [chain, number, kind] = word.split('-').collect::<Vec<_>>()[..] else { panic!() };
            let chain: u64 = chain.parse().unwrap();
            let number: u64 = number.parse().unwrap();
            let kind = match kind.strip_prefix('b') {
                Some(first) => Kind::Base { first: first.parse().unwrap() },
                None => Kind::RestorePoint { time_ms: chain * 60_000 + number * 10_000 },
            };
            FileName { chain, number, kind }
        };
        words.split_whitespace().map(name).collect()
    }

    fn mark(number: u32) -> Job {
        Job::Mark(Marker { number, store: STORE })
    }

    fn send(words: &str) -> Job {
        Job::Send(names(words))
    }

    fn announce(words: &str) -> Job {
        let names = names(words);
        Job::Announce(News(names.iter().copied().collect()), names[names.len() - 1])
    }

    fn reports(actions: Vec<Action>) -> Vec<Report> {
        let report = |action| if let Action::Tell(report) = action { Some(report) } else { None };
        actions.into_iter().filter_map(report).collect()
    }

    fn listing(words: &str, marked: Option<u128>) -> Event {
        let names = names(words)
            .into_iter()
            .map(remote_name)
            .chain(marked.map(|store| Marker { number: 1, store }.name()));
        Event::Listed {
            files: names.map(|name| Listed { name, len: 1 }).collect(),
            abandoned: vec![],
        }
    }

    /// Returns a shipper that keeps 15 s and has begun its first listing.
    fn shipper(local: &str, allowed: Option<u128>) -> Shipper {
        let mut shipper = Shipper::new(Duration::from_secs(15), allowed);
        assert_eq!(shipper.step(Duration::ZERO, Event::Store(STORE)), [Action::Start(Job::List)]);
        assert_eq!(
            shipper.step(Duration::ZERO, Event::Folder(names(local).into_iter().collect())),
            []
        );
        shipper
    }

    /// Lets all jobs succeed, and returns them without the news and the listings, which find nothing new.
    fn run(shipper: &mut Shipper, event: Event) -> Vec<Job> {
        let mut jobs = Vec::new();
        let mut files = Vec::new();
        let mut actions = shipper.step(Duration::ZERO, event);
        while let Some(action) = actions.pop() {
            if let Some(remote) = &shipper.remote {
                let names = remote.files.keys().copied().map(remote_name);
                files = names.map(|name| Listed { name, len: 1 }).collect();
            }
            let event = match action {
                Action::Start(Job::List) => {
                    Event::Listed { files: files.clone(), abandoned: vec![] }
                }
                Action::Start(job @ Job::Announce(..)) => Event::Done(job),
                Action::Start(job) => {
                    jobs.push(job.clone());
                    Event::Done(job)
                }
                Action::Tell(_) => continue,
            };
            actions.extend(shipper.step(Duration::ZERO, event));
        }
        jobs
    }

    #[test]
    fn a_restore_point_is_reported_once_its_base_and_increments_arrive_in_order_r167() {
        let mut shipper = shipper("1-0-b0 1-0-m 1-1-m", None);
        let mut step = |seconds, event| shipper.step(Duration::from_secs(seconds), event);
        let restorable = |word| Action::Tell(Report::Restorable(names(word)[0]));
        assert_eq!(step(0, listing("", Some(STORE))), [Action::Start(send("1-0-b0"))]);
        let both = || send("1-0-m 1-1-m");
        assert_eq!(step(0, Event::Done(send("1-0-b0"))), [Action::Start(both())]);
        let failed = step(0, Event::Failed(both(), "no".into()));
        assert_eq!(failed, [Action::Tell(Report::NotSent("no".into()))]);
        assert_eq!(step(1, Event::Tick), [Action::Start(both())]);

        // Check that a later base delays no increment, and that an idle shipper only lists.
        assert_eq!(step(1, Event::Written(names("1-2-b2")[0])), [Action::Start(send("1-2-b2"))]);
        let news = || announce("1-0-b0 1-0-m 1-1-m");
        assert_eq!(step(1, Event::Done(both())), [Action::Start(news())]);
        assert_eq!(step(1, Event::Done(news())), [restorable("1-1-m")]);
        assert_eq!(step(1, Event::Written(names("1-2-m")[0])), [Action::Start(send("1-2-m"))]);
        let news = || announce("1-0-b0 1-0-m 1-1-m 1-2-m");
        assert_eq!(step(1, Event::Done(send("1-2-m"))), [Action::Start(news())]);
        assert_eq!(step(1, Event::Done(news())), [restorable("1-2-m")]);
        assert_eq!(step(3599, Event::Tick), []);
        assert_eq!(step(3600, Event::Tick), [Action::Start(Job::List)]);

        // The listing misses the base that arrives meanwhile, and shows that an increment was lost.
        // Only that increment is sent again.
        assert_eq!(step(3600, Event::Done(send("1-2-b2"))), []);
        assert_eq!(step(3600, listing("1-0-b0 1-0-m 1-2-m", None)), [Action::Start(send("1-1-m"))]);
    }

    #[test]
    fn if_the_news_upload_fails_a_restore_point_is_reported_only_after_a_timeout_r206() {
        let mut shipper = shipper("1-0-b0 1-0-m", None);
        let listed = shipper.step(Duration::ZERO, listing("1-0-b0 1-0-m", Some(STORE)));
        assert_eq!(listed, [Action::Start(announce("1-0-b0 1-0-m"))], "a start trusts no news");
        shipper.step(Duration::ZERO, Event::Done(announce("1-0-b0 1-0-m")));
        let restore_point = names("1-1-m")[0];
        shipper.step(Duration::ZERO, Event::Written(restore_point));
        let news = || announce("1-0-b0 1-0-m 1-1-m");
        let sent = shipper.step(Duration::ZERO, Event::Done(send("1-1-m")));
        assert_eq!(sent, [Action::Start(news())]);
        for now in [Duration::ZERO, NEWS_TIMEOUT.checked_sub(PAUSE_MAX).unwrap()] {
            let failed = shipper.step(now, Event::Failed(news(), "no".into()));
            assert_eq!(failed, [Action::Tell(Report::NotSent(".newest: no".into()))]);
            assert_eq!(shipper.step(now + PAUSE_MAX, Event::Tick), [Action::Start(news())]);
        }
        let failed = shipper.step(NEWS_TIMEOUT, Event::Failed(news(), "no".into()));
        assert_eq!(failed, [Action::Tell(Report::Restorable(restore_point))]);
    }

    #[test]
    fn one_job_sends_a_backlog_and_only_a_long_backlog_is_sent_out_of_order() {
        for (count, first_count, order) in [
            (16, 16, Order::ByName),
            (17, 17, Order::Any),
            (512, 512, Order::Any),
            (513, 512, Order::Any),
        ] {
            let local: String = (0..count).map(|number| format!("1-{number}-m ")).collect();
            let jobs = run(&mut shipper(&local, None), listing("", Some(STORE)));
            let Job::Send(files) = &jobs[0] else { panic!("{jobs:?}") };
            assert_eq!((files.len(), order_of(files)), (first_count, order));
        }
    }

    #[test]
    fn a_remote_with_a_history_accepts_only_its_own_store_or_an_allowed_one_r167() {
        for (remote, marked, allowed, expected) in [
            ("1-0-m", Some(8), None, vec![]),
            ("1-0-m", None, None, vec![]),
            ("1-0-m", Some(8), Some(9), vec![]),
            ("1-0-m", Some(STORE), None, vec![send("2-1-m")]),
            ("1-0-m", Some(8), Some(STORE), vec![mark(2), send("2-1-m")]),
            ("2-0-m", None, None, vec![mark(1), send("2-1-m")]),
            ("", None, None, vec![mark(1), send("2-1-m")]),
        ] {
            let jobs = run(&mut shipper("2-1-m", allowed), listing(remote, marked));
            assert_eq!(jobs, expected, "{remote} {marked:?} {allowed:?}");
        }
    }

    #[test]
    fn admission_is_decided_again_when_the_folder_gets_another_store_r167() {
        for (local, is_sent) in [("2-1-m", false), ("1-0-m 2-1-m", true)] {
            let mut shipper = shipper("1-0-m", None);
            run(&mut shipper, listing("", None));
            assert_eq!(run(&mut shipper, Event::Store(8)), []);
            let jobs = run(&mut shipper, Event::Folder(names(local).into_iter().collect()));
            assert_eq!(jobs.contains(&send("2-1-m")), is_sent, "{local}: {jobs:?}");
        }
    }

    #[test]
    fn no_restore_point_is_reported_while_the_remote_has_a_later_chain_r167() {
        let mut shipper = shipper("1-0-b0 1-0-m", None);
        let listed = listing("1-0-b0 1-0-m 5-0-b0 5-0-m", Some(STORE));
        assert_eq!(reports(shipper.step(Duration::ZERO, listed)), [Report::LaterChain(5)]);
        run(&mut shipper, Event::Written(names("6-0-b0")[0]));
        let restore_point = names("6-0-m")[0];
        shipper.step(Duration::ZERO, Event::Written(restore_point));
        shipper.step(Duration::ZERO, Event::Done(send("6-0-m")));
        let done = shipper.step(Duration::ZERO, Event::Done(announce("6-0-m")));
        assert_eq!(done, [Action::Tell(Report::Restorable(restore_point))]);
    }

    #[test]
    fn an_older_copy_of_the_folder_sends_no_files_of_a_forked_chain_r167() {
        let remote = "1-0-b0 1-0-m 1-1-m 1-2-m";
        let mut shipper = shipper("1-0-b0 1-0-m", None);
        let listed = shipper.step(Duration::ZERO, listing(remote, Some(STORE)));
        assert_eq!(reports(listed), [Report::LaterChain(1)]);
        let branch =
            FileName { kind: Kind::RestorePoint { time_ms: 999_000 }, ..names("1-1-m")[0] };
        assert_eq!(run(&mut shipper, Event::Written(branch)), []);
        assert_eq!(shipper.waiting_count(), 1);
        assert_eq!(run(&mut shipper, Event::Written(names("2-0-b0")[0])), [send("2-0-b0")]);
        assert_eq!(run(&mut shipper, listing(&format!("{remote} 2-0-b0"), None)), []);

        // A file that the folder has lost, or has deleted as old, does not fork the chain.
        for local in ["1-0-b0 1-0-m 1-2-m 1-3-m", "1-3-m"] {
            let jobs = run(&mut self::shipper(local, None), listing(remote, Some(STORE)));
            assert_eq!(jobs, [send("1-3-m")], "{local}");
        }
    }

    #[test]
    fn a_store_sends_nothing_if_another_store_claims_the_remote_at_the_same_time_r167() {
        let mut shipper = shipper("1-0-b0 1-0-m", None);
        let mut step = |event| shipper.step(Duration::ZERO, event);
        assert_eq!(step(listing("", None)), [Action::Start(mark(1))]);
        assert_eq!(step(Event::Done(mark(1))), [Action::Start(Job::List)]);
        assert_eq!(step(listing("", Some(8))), [Action::Tell(Report::OtherHistory(Some(STORE)))]);
    }

    #[test]
    fn a_replaced_store_never_takes_its_remote_back_and_its_successor_needs_no_flag_again_r167() {
        for (own_number, allowed, expected) in
            [(0, None, vec![]), (0, Some(STORE), vec![]), (2, None, vec![send("4-0-m")])]
        {
            let mut shipper = shipper("4-0-m", allowed);
            shipper.markers.0.insert(Marker { number: own_number, store: STORE });
            assert_eq!(run(&mut shipper, listing("3-0-b0 3-0-m", Some(8))), expected);
        }
    }

    #[test]
    fn a_file_whose_object_is_empty_is_sent_again_r167() {
        let files = vec![Listed { name: remote_name(names("1-0-m")[0]), len: 0 }];
        let jobs = run(&mut shipper("1-0-m", None), Event::Listed { files, abandoned: vec![] });
        assert_eq!(jobs, [mark(1), send("1-0-m")]);
    }

    #[test]
    fn remote_files_are_deleted_only_if_they_are_obsolete_and_the_folder_lacks_them_r168() {
        const OLD: &str = "1-1-b1 1-1-m";
        let deletion = Job::Delete(names(OLD).into_iter().map(remote_name).collect());
        for (local, is_deleted) in [
            ("", false),
            ("1-2-b2 1-2-m 1-3-m", false),
            ("1-2-b4 1-2-m 1-3-m 1-4-m", false),
            ("1-2-b2 1-3-m 1-4-m 1-5-m", false),
            ("1-1-b1 1-1-m 1-2-b2 1-2-m 1-3-m 1-4-m", false),
            ("1-2-b2 1-2-m 1-3-m 1-4-m", true),
            ("2-1-b1 2-1-m 2-2-m 2-3-m", true),
        ] {
            let mut jobs = run(&mut shipper(local, None), listing(OLD, Some(STORE)));
            jobs.retain(|job| matches!(job, Job::Delete(_)));
            assert_eq!(jobs, Vec::from_iter(is_deleted.then(|| deletion.clone())), "{local}");
        }
    }
}
