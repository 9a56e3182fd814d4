//! Makes backups of a running server. A backup consists of the store's files, and a *label*: a file
//! that says which slots are complete in them.
//!
//! A cluster's backup must not split a transaction. So it is a [`Cut`]: a sequence of steps that a
//! client executes at all servers together. A slot counts as complete only if it had no open vote
//! from `mark` to `check` (R49):
//!
//! ```text
//! prepare ─▶ pause ─▶ mark ─▶ seal ─▶ check ─▶ link, or hold
//! waits for    ▲ └── votes wait ──────┘ │
//! a merge      └────── another try ─────┘
//! ```
//!
//! Where it can, a backup uses a snapshot instead of a pause of votes. A snapshot is the commit
//! points of all slots at one instant (R128, R154). The diagram and the steps call it a *moment*.
//!
//! ```text
//! prepare, or pull ─▶ the client takes a moment ─▶ at, or copies ─▶ link, or hold
//!                                  ▲─ another try ─┘
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use bitcask::OpenBackup;
use cluster::history::{Reply, RestorePoint};
use cluster::{BackupLabel, Epoch, Placements, Role, SlotId, Time};
use crossbeam_channel::{Receiver, Sender, bounded};

use super::conversions::engine_slot;
use super::held_copy::HeldCopy;
use super::linked_copy::{LinkedCopy, Target, write_label};
use crate::clock;
use crate::node::Node;
use crate::wall_clock::now_ms;

/// The longest pause of votes. A request for locks may wait more than twice as long.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// How long a server waits for open votes within that pause. A vote usually takes two syncs.
const RESOLVE_MAX: Duration = Duration::from_secs(1);

/// Pause between two checks whether the votes are resolved. A check visits all slots.
const CHECK_EVERY: Duration = Duration::from_millis(5);

/// How long a backup waits for the previous one. A backup whose client has gone ends only after its
/// current step.
const TURN_WAIT_MAX: Duration = Duration::from_secs(3);

/// The prefixes of the steps that name a snapshot. `AT_STEP` counts only the slots that this server
/// led at the snapshot, and `COPIES_STEP` also counts its replicas.
const AT_STEP: &[u8] = b"at ";
const COPIES_STEP: &[u8] = b"copies ";

/// The result of a step of a cut.
#[derive(Debug)]
pub enum CutProgress {
    /// The step is done.
    Done,
    /// The slots, of 4,096, of which the sealed files contain a complete copy.
    Whole(Vec<u16>),
    /// The files are linked into their folder.
    Linked(LinkedCopy),
    /// The files are held open for a client to pull.
    Held(Box<HeldCopy>),
}

type Answer = Result<CutProgress, String>;

/// This server's part of a cluster's backup. Dropping it ends the pause of votes, and lets merges
/// run again.
#[derive(Debug)]
pub struct Cut {
    steps: Sender<Vec<u8>>,
    answers: Receiver<Answer>,
}

/// The thread that executes a cut's steps. It keeps merges from running meanwhile.
struct Cutter {
    node: Arc<Node>,
    steps: Receiver<Vec<u8>>,
    answers: Sender<Answer>,
}

/// The state of this server's copy of a slot at one point in time. Two such states are compared to
/// see whether the copy was dropped, created or changed its epoch in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Standing {
    /// Changes when the store drops or creates the slot.
    generation: Option<u64>,
    /// The slot's epoch, if this server may read the slot.
    read_epoch: Option<Epoch>,
}

/// A guard for the right to take part in a cluster's backup. Only one client holds it at a time.
#[derive(Debug)]
pub(super) struct Turn(Arc<Node>);

/// A pause of votes, which ends when it is dropped.
struct Pause<'n>(&'n Arc<Node>);

impl Cut {
    /// Waits for a running merge, and prepares a backup in `folder` of the server at `address`.
    ///
    /// # Errors
    /// A message that explains the failure.
    pub fn prepare(node: &Arc<Node>, folder: PathBuf, address: String) -> Result<Self, String> {
        Self::start(node, Some(Target::new(folder, address)))
    }

    /// Waits for a running merge, and prepares a backup that a client will pull.
    ///
    /// # Errors
    /// A message that explains the failure.
    pub fn prepare_pull(node: &Arc<Node>) -> Result<Self, String> {
        Self::start(node, None)
    }

    fn start(node: &Arc<Node>, target: Option<Target>) -> Result<Self, String> {
        // Allow only one backup at a time. Two backups could each hold up merges at one server, and
        // wait for each other for ever.
        let asked_at = clock::now();
        while node.disk.is_cutting.swap(true, Ordering::Relaxed) {
            if clock::now().since(asked_at) >= TURN_WAIT_MAX {
                return Err("another backup of the cluster is under way".into());
            }
            thread::sleep(CHECK_EVERY);
        }
        let turn = Turn(Arc::clone(node));
        let ((steps, asked), (answer, answers)) = (bounded(1), bounded(1));
        let cutter = Cutter { node: Arc::clone(node), steps: asked, answers: answer };
        let run = move || {
            let end = cutter.run(target.as_ref(), turn);
            let answer = cutter.answers.clone();
            drop(cutter);
            answer.send(end).unwrap_or_default();
        };
        thread::Builder::new().name("cut".into()).spawn(run).map_err(|error| error.to_string())?;
        let cut = Self { steps, answers };
        cut.answer().map(|_| cut)
    }

    /// Executes the step with this name.
    ///
    /// # Errors
    /// A message that explains the failure. The cut has then ended.
    pub fn step(&self, name: &[u8]) -> Answer {
        self.steps.send(name.to_vec()).unwrap_or_default();
        self.answer()
    }

    fn answer(&self) -> Answer {
        self.answers.recv().unwrap_or_else(|_| Err("the backup has ended".into()))
    }
}

impl Cutter {
    fn run(&self, target: Option<&Target>, turn: Turn) -> Answer {
        let node = &self.node;
        let explained = |error: bitcask::Error| error.to_string();
        if target.is_none() {
            node.remove_unhinted_damage();
        }
        // Prepare: wait for a running merge, and keep further merges from starting.
        let backup = node.store.begin_backup();
        // Sync now, so that little is left to sync while votes are paused.
        node.store.sync().map_err(explained)?;
        let copy_states = self.copy_states();
        let first_step = self.answer(CutProgress::Done);
        if first_step.starts_with(AT_STEP) || first_step.starts_with(COPIES_STEP) {
            return self.copy_at_restore_point(&backup, target, first_step, copy_states, turn);
        }
        expect(&first_step, &["pause"])?;
        loop {
            // While votes are paused, note which slots may be read and have no open vote (`mark`).
            // Then seal the files, and check that those slots are still so.
            let pause = Pause::begin(node);
            self.next(CutProgress::Done, &["mark"])?;
            let began_at_ms = now_ms();
            let placements = node.placements();
            let marks =
                node.inspect_stored(|machine, storage| machine.mark_slots(clock::now(), storage));
            self.next(CutProgress::Done, &["seal"])?;
            let files = node.store.persist_commit_points().and_then(|()| backup.seal());
            let files = files.map_err(explained)?;
            self.next(CutProgress::Done, &["check"])?;
            let mut whole: BTreeSet<SlotId> = node.inspect_stored(|machine, storage| {
                let is_whole = |mark: &_| machine.is_whole(*mark, clock::now(), storage);
                marks.into_iter().filter(is_whole).map(|(slot, ..)| slot).collect()
            });
            drop(pause);
            if node.placements() != placements {
                // A database was pinned or unpinned meanwhile, so the sealed files may have either
                // placement. The client tries again.
                whole.clear();
            }
            // Report the complete slots. The client then pauses again, or takes the files.
            let slots = self.of_whole_ring(&whole);
            let allowed = [last_step(target), "pause"];
            if self.next(CutProgress::Whole(slots.clone()), &allowed)? == "pause" {
                continue;
            }
            let Some(target) = target else {
                let copy = HeldCopy::new(files.hold(), began_at_ms, placements, turn);
                return Ok(CutProgress::Held(Box::new(copy)));
            };
            let copy = target.link(files)?;
            write_label(&node.label(target, began_at_ms, slots, Some(placements)), &copy.folder)?;
            return Ok(CutProgress::Linked(copy));
        }
    }

    /// Seals the files for each snapshot that the client names, and links or holds the files of the
    /// last snapshot. `copy_states` were read before the first snapshot.
    fn copy_at_restore_point(
        &self,
        backup: &OpenBackup<'_>,
        target: Option<&Target>,
        mut step: Vec<u8>,
        mut copy_states: Vec<Standing>,
        turn: Turn,
    ) -> Answer {
        let last_step = last_step(target);
        let (restore_point, mut files, slots) = loop {
            let mut restore_point = restore_point_in(&step)
                .ok_or_else(|| format!("the next step was at <moment> or {last_step}"))?;
            let files = self.node.store.persist_commit_points().and_then(|()| backup.seal());
            let files = files.map_err(|error| error.to_string())?;

            let earlier = std::mem::replace(&mut copy_states, self.copy_states());
            let counts_replicas = step.starts_with(COPIES_STEP);
            restore_point.slots.retain(|point| {
                let index = usize::from(point.slot.index());
                let Some((before, after)) = earlier.get(index).zip(copy_states.get(index)) else {
                    return false;
                };
                // A slot that was dropped or created since the snapshot lacks the snapshot's
                // records.
                if !point.is_exact || before.generation != after.generation {
                    return false;
                }
                // A replica counts only if it was a member in the snapshot's epoch, and so holds
                // everything that was committed then. A member that has joined since the snapshot
                // may have received only newer records.
                let was_member = before.read_epoch == Some(point.epoch) && before == after;
                point.primary == self.node.id || counts_replicas && was_member
            });
            let slots =
                self.of_whole_ring(&restore_point.slots.iter().map(|point| point.slot).collect());
            step = self.answer(CutProgress::Whole(slots.clone()));
            if step == last_step.as_bytes() {
                break (restore_point, files, slots);
            }
        };

        for point in &restore_point.slots {
            files.rewind(engine_slot(point.slot), point.commit);
        }
        let Some(target) = target else {
            let mut copy =
                HeldCopy::new(files.hold(), restore_point.at_ms, restore_point.placements, turn);
            copy.committed = Some(restore_point.committed);
            return Ok(CutProgress::Held(Box::new(copy)));
        };
        let copy = target.link(files)?;
        let committed = restore_point.committed.iter().map(|name| (name.number, name.run));
        let label = BackupLabel {
            committed_at_moment: Some(committed.collect()),
            // Set for the sake of older programs: they would also restore the pending records, and
            // so may split transactions.
            may_split_transactions: true,
            ..self.node.label(target, restore_point.at_ms, slots, Some(restore_point.placements))
        };
        write_label(&label, &copy.folder)?;
        Ok(CutProgress::Linked(copy))
    }

    /// Returns the state of this server's copy of each slot, indexed by slot.
    fn copy_states(&self) -> Vec<Standing> {
        let read_epochs: Vec<_> = self.node.inspect(|core| {
            let now = clock::now();
            let statuses = SlotId::all().map(|slot| core.machine().slot_status(now, slot));
            statuses.map(|status| status.can_read.then_some(status.epoch)).collect()
        });
        let standing = |(slot, read_epoch)| Standing {
            generation: self.node.store.generation_of(slot),
            read_epoch,
        };
        bitcask::SlotId::all().zip(read_epochs).map(standing).collect()
    }

    /// Converts slots of the cluster's ring, which may have fewer than 4,096, to the slots of the
    /// full ring of 4,096 that they cover.
    fn of_whole_ring(&self, slots: &BTreeSet<SlotId>) -> Vec<u16> {
        let all = SlotId::all().filter(|it| slots.contains(&self.node.slot_of(it.first_token())));
        all.map(SlotId::index).collect()
    }

    /// Answers a step, and waits for the next. Returns the next step's name, which is empty if the
    /// client has gone.
    fn answer(&self, done: CutProgress) -> Vec<u8> {
        self.answers.send(Ok(done)).unwrap_or_default();
        self.steps.recv().unwrap_or_default()
    }

    /// Answers a step, and waits for the next, which must be one of `allowed`.
    fn next(&self, done: CutProgress, allowed: &[&'static str]) -> Result<&'static str, String> {
        expect(&self.answer(done), allowed)
    }
}

/// Returns the name of the last step, which takes the sealed files.
fn last_step(target: Option<&Target>) -> &'static str {
    if target.is_some() { "link" } else { "hold" }
}

/// Returns a step's name, if it is one of `allowed`.
fn expect(step: &[u8], allowed: &[&'static str]) -> Result<&'static str, String> {
    let found = allowed.iter().find(|name| name.as_bytes() == step).copied();
    found.ok_or_else(|| format!("the next step was {}", allowed.join(" or ")))
}

/// Returns the snapshot that a step names.
fn restore_point_in(step: &[u8]) -> Option<RestorePoint> {
    let line = step.strip_prefix(AT_STEP).or_else(|| step.strip_prefix(COPIES_STEP))?;
    match Reply::from_line(line)? {
        Reply::RestorePoint(restore_point) => Some(restore_point),
        _ => None,
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.disk.is_cutting.store(false, Ordering::Relaxed);
    }
}

impl<'n> Pause<'n> {
    /// Pauses votes, and waits until the open ones are resolved, or for [`RESOLVE_MAX`].
    fn begin(node: &'n Arc<Node>) -> Self {
        let began_at = clock::now();
        node.run(|core| core.pause_votes(began_at + PAUSE_MAX));
        while node.inspect_stored(|machine, storage| machine.awaits_resolutions(storage))
            && clock::now().since(began_at) < RESOLVE_MAX
        {
            thread::sleep(CHECK_EVERY);
        }
        Self(node)
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        self.0.run(|core| core.pause_votes(Time(0)));
    }
}

impl Node {
    /// Makes a backup of this server alone. `address` is the server's address for the label.
    ///
    /// # Errors
    /// A message that explains the failure.
    pub fn back_up(&self, folder: &Path, address: String) -> Result<LinkedCopy, String> {
        let target = Target::new(folder.to_owned(), address);
        // A member that holds the leases to read a slot has all the slot's acknowledged writes
        // (R13, R14), and keeps them while it is a member. So the label lists the slots that this
        // server may read before the backup, and of which it is still a member afterwards.
        let (began_at_ms, mut slots) = (now_ms(), self.slots_where(|status| status.can_read));
        let placements = self.placements();
        self.store.persist_commit_points().map_err(|error| error.to_string())?;
        let backup = self.store.begin_backup();
        let copy = target.link(backup.seal().map_err(|error| error.to_string())?)?;
        drop(backup);
        let held = self.slots_where(|status| matches!(status.role, Role::Primary | Role::Backup));
        slots.retain(|slot| held.binary_search(slot).is_ok());
        let may_split_transactions = self.cluster().is_some();
        let label = self.label(
            &target,
            began_at_ms,
            slots,
            (self.placements() == placements).then_some(placements),
        );
        write_label(&BackupLabel { may_split_transactions, ..label }, folder).map(|()| copy)
    }

    fn label(
        &self,
        target: &Target,
        began_at_ms: u64,
        slots: Vec<u16>,
        placements: Option<Placements>,
    ) -> BackupLabel {
        let cluster = self.cluster().map(|cluster| format!("{cluster:032x}")).unwrap_or_default();
        let keys = self.store.stats().key_count as u64;
        BackupLabel {
            cluster,
            server: target.address.clone(),
            began_at_ms,
            keys,
            slots,
            may_split_transactions: false,
            placements,
            committed_at_moment: None,
        }
    }
}
