//! Planted defects: each breaks one rule of the design on purpose, to prove that the simulator finds it.
//!
//! `mutant!("name")` stands where the defect would be, mostly in a function of `rules/`. In ordinary builds it is always false, and the
//! compiler removes it. With the feature `mutants`, which only tests use, it is true in a thread that has planted the
//! defect of that name. Each thread has its own, so simulations can run side by side.

#[cfg(feature = "mutants")]
#[allow(unused_macros, reason = "a crate without a planted defect is complete")]
macro_rules! mutant {
    ($name:literal) => {
        $crate::mutants::is_planted($name)
    };
}

#[cfg(not(feature = "mutants"))]
#[allow(unused_macros, reason = "a crate without a planted defect is complete")]
macro_rules! mutant {
    ($name:literal) => {
        $crate::mutants::off()
    };
}

/// Returns false: no defect is planted. This is a call so that lints accept the expressions around it.
#[cfg(not(feature = "mutants"))]
pub(crate) const fn off() -> bool {
    false
}

#[cfg(feature = "mutants")]
mod planted {
    use std::cell::Cell;

    /// Every defect that can be planted, by name, with the rule that it breaks.
    pub const MUTANTS: &[(&str, &str)] = &[
        ("a stop without a hand-over", "R58"),
        ("a stop that waits for the ECS", "R58"),
        ("a stop below --min-copies", "R58"),
        ("a stopping server accuses", "R58"),
        ("reads without a lease", "R13"),
        ("lease counted from receipt", "R13"),
        ("a read by a permit not confirmed", "R13"),
        ("a permit kept in a new epoch", "R9"),
        ("a permit kept with a record pending", "R14"),
        ("a permit withdrawn behind the record", "R14"),
        ("a permit kept though reads are to stop", "R21"),
        ("a permit kept though a joiner counts", "R22"),
        ("a permit kept while a slot is handed over", "R23"),
        ("lease longer than the grace", "R13"),
        ("grace shorter than the leases", "R15"),
        ("a read checked only before its value is read", "R13"),
        ("a read that waited served without a look at the leases", "R13"),
        ("dirty read at the primary", "R13"),
        ("dirty read at a backup", "R14"),
        ("read lease granted without own lease", "R14"),
        ("a pair's grant used for a slot that changed since", "R9"),
        ("a grant of a newer map used", "R9"),
        ("epoch unchecked in prepares", "R9"),
        ("epoch unchecked in acknowledgements", "R9"),
        ("requests to the ECS unnumbered", "R9"),
        ("settled before the map is in force", "R9"),
        ("acknowledgement before a backup's", "R10"),
        ("commit without a member not yet removed", "R10"),
        ("acknowledged on fewer copies than a write must be on", "R10"),
        ("a write committed though others hold the slot", "R10"),
        ("acknowledgement before fsync", "R3"),
        ("two sessions alive", "R12"),
        ("resend not idempotent: it cuts the log", "R12"),
        ("what is unacknowledged is not sent again", "R12"),
        ("grants while its removal is asked", "R15"),
        ("beacon sent although the data path stands still", "R16"),
        ("no grace after a restart", "R15"),
        ("an accuser believed whom everybody doubts", "R15"),
        ("who hears nobody accuses at once", "R15"),
        ("a deaf backup kept", "R15"),
        ("an unreadable record left out", "R4"),
        ("promotion of a learner", "R17"),
        ("no reconciliation", "R18"),
        ("tail dropped instead of kept", "R18"),
        ("adopted records not awaited", "R18"),
        ("serves before it is reconciled", "R18"),
        ("lsn reused after a restart", "R19"),
        ("orphans not repaired", "R20"),
        ("a learner's orphan adopted", "R20"),
        ("the committed instead of the newest value proposed again", "R20"),
        ("level before what was noted is there", "R20"),
        ("a learner's commit point that moves early", "commit point"),
        ("removal asked before the reader has stopped", "R21"),
        ("removal without waiting for readers", "R21"),
        ("grants of the primary before forgotten", "R21"),
        ("joiner not counted while asked for, for writes", "R22"),
        ("joiner not counted while asked for, for reads", "R22"),
        ("\"level\" by highest lsn", "R22"),
        ("a learner's stream of committed records only", "section 8"),
        ("level before the walk ends", "section 8"),
        ("asked for before it knows that it is level", "R20"),
        ("hand-over that keeps serving", "R23"),
        ("a condition answered from pending state", "R11"),
        ("a pending state told without a lease", "R13"),
        ("a group appended record by record", "R25"),
        ("a group sent record by record", "R25"),
        ("a permit kept while a group is published", "R25"),
        ("a clearing passes locks", "R50"),
        ("a pending clearing overlooked", "R50"),
        ("a learner keeps a leftover clearing", "R50"),
        ("a leftover clearing written again", "R50"),
        ("keys left under a member's leftover clearing", "R50"),
        ("request ids ignored", "R24"),
        ("a lost write sent with a new number", "R24"),
        ("a retry without a change leaves no record", "R24"),
        ("a run that overlaps the one before it", "R30"),
        ("an overtaken command tried again", "R30"),
        ("a pipeline called repeatable after a write", "R31"),
        ("a joiner's zone ignored", "R59"),
        ("data moved for zones without a command", "R59"),
        ("request table not moved", "R24"),
        ("tombstone floor ignored", "R5"),
        ("tombstone floor not moved", "R5"),
        ("a learner's floor that a crash takes back", "R5"),
        ("heartbeats not counted as signs of life", "R16"),
        ("a hung disk not accused", "R16"),
        ("a stuck server not accused", "R16"),
        ("a dead data connection not accused", "R16"),
        ("a value on its way taken for a stall", "R16"),
        ("a write begun without credit", "R26"),
        ("no credit kept for small writes", "R26"),
        ("a write that overtakes one of its key", "R26"),
        ("a window without the round trip", "R26"),
        ("writes that wait for a silent learner", "R26"),
        ("all waiting scripts run in one step", "R26"),
        ("a refused connection taken for proof", "R27"),
        ("the accuser's own lease awaited", "R27"),
        ("a stalled primary accused while its lease lasts", "R27"),
        ("grants to a stalled server", "R27"),
        ("grants of the life before forgotten", "R27"),
        ("a pause as long as the margin unnoticed", "R27"),
        ("a slow sync taken for a stall", "R28"),
        ("the accuser's own disk ignored", "R28"),
        ("a stalled server promoted at once", "R28"),
        ("no time for slow disks to join", "R28"),
        ("expiry by the server's own clock", "R29"),
        ("expiry by the slowest clock", "R29"),
        ("a late heartbeat taken for a late clock", "R29"),
        ("merges expire before another clock is heard", "R29"),
        ("writes taken before another clock is heard", "R29"),
        ("merges follow a jump of the only clock", "R29"),
    ];

    /// Every defect of transactions that can be planted, with the rule that it breaks.
    pub const TRANSACTION_MUTANTS: &[(&str, &str)] = &[
        ("an attempt goes on without its locks", "R40"),
        ("lost locks granted anew", "R40"),
        ("lost locks called intact", "R40"),
        ("no vote for what was read", "R40"),
        ("locks ended while a read is pending", "R40"),
        ("locks kept in a new term", "R40"),
        ("an expired value changed", "R40"),
        ("a step answered before its record is committed", "R41"),
        ("a step answered without commit and leases", "R41"),
        ("votes lost at a failover", "R41"),
        ("a commit kept in memory only", "R41"),
        ("a no that leaves the locks standing", "R41"),
        ("a vote dropped without an answer", "R41"),
        ("a lost commit given up", "R41"),
        ("a pending commit told to the others", "R41"),
        ("a read passes a vote", "R42"),
        ("a get passes a vote's pending changes", "R42"),
        ("a get waits by votes that are not read", "R42"),
        ("a replica reads over a vote", "R42"),
        ("a permit kept over a vote", "R42"),
        ("a permit given over a vote", "R42"),
        ("a write passes a lock", "R42"),
        ("a write passes a vote", "R42"),
        ("a write passes what a vote has read", "R42"),
        ("a commit forgotten early", "R43"),
        ("a lock taken from a vote", "R44"),
        ("a lock taken from an older attempt", "R44"),
        ("locks granted before waiting writes", "R44"),
        ("locks granted to a coordinator that is gone", "R44"),
        ("a snapshot of one round", "R45"),
        ("an old tombstone taken for the last", "R45"),
        ("a snapshot that never takes locks", "R45"),
        ("a retry sent away without a fence", "R46"),
        ("an update that was sent away overtaken", "R46"),
        ("a reply that is not recorded", "R47"),
        ("a repeated request committed again", "R47"),
        ("a repetition with another home", "R47"),
    ];

    /// Every defect of collections that can be planted, with the rule that it breaks. Some stand in
    /// `redis` and `node`, and a few in the simulator's host of the sweep.
    pub const COLLECTION_MUTANTS: &[(&str, &str)] = &[
        ("collections below their format level", "R48"),
        ("a string that begins like a head", "R51"),
        ("a client writes a page", "R51"),
        ("pages left in another slot", "R51"),
        ("a resumed restore adds to its key", "R51"),
        ("a cursor by rank", "R52"),
        ("a rank counted from the leaves", "R52"),
        ("a pop on a full disk", "R52"),
        ("a page changed without its head", "R52"),
        ("pending pages overlooked", "R52"),
        ("a page newer than its head refused", "R52"),
        ("pages read without a second look", "R53"),
        ("pages published under a permit", "R53"),
        ("many pages read in the state machine", "R53"),
        ("a sweep that trusts its listing", "R54"),
        ("a sweep passes locks", "R54"),
        ("a sweep leaves an expired head", "R54"),
        ("an anchor swept before its pages", "R54"),
        ("a sweep that takes the whole reserve", "R54"),
        ("a message sent before its commit", "R56"),
        ("a slow subscriber skipped", "R56"),
        ("subscribers kept after a gap", "R56"),
        ("a gap told only once", "R56"),
        ("a push without a hint", "R57"),
        ("waiters that rely on hints", "R57"),
        ("a turn that is not passed on", "R57"),
        ("one reader of a stream woken", "R57"),
        ("a first try before its client queues", "R57"),
        ("a pop for a client that has gone", "R57"),
        ("a time-out that abandons a try", "R57"),
        ("a stream's end taken anew by each try", "R57"),
    ];

    /// Every defect of gossip that can be planted, with the rule that it breaks, for the gossip simulation.
    pub const GOSSIP_MUTANTS: &[(&str, &str)] = &[
        ("no refutation", "SWIM: a suspect that lives says so"),
        ("a suspect not told so", "Lifeguard: a suspect hears of it first"),
        ("alive of the same life ends a suspicion", "SWIM: only a refutation does"),
        ("a suspicion without an end", "SWIM: whoever stays silent is dead"),
        ("a suspicion as short as if all shared it", "Lifeguard: one accuser waits longer"),
        ("no last word", "who would tell a death asks the suspect first"),
        ("own health ignored", "Lifeguard: an ill server waits longer"),
        ("own lateness held against others", "a server that stood still accuses nobody"),
        ("rumours told for ever", "what is old is told no more"),
        ("an older report taken for a newer", "the higher beat counts"),
        ("gone for good and remembered", "what the map says has gone is forgotten"),
        ("a pull that fails not tried elsewhere", "who is behind finds somebody who answers"),
        ("a newer map kept to oneself", "a map change is told at once"),
    ];

    /// Every defect of growing and shrinking that can be planted, with the rule that it breaks. Table tests and simulated days find
    /// them.
    pub const ELASTIC_MUTANTS: &[(&str, &str)] = &[
        ("decides while servers are unseen", "who is silent comes back or goes"),
        ("decides while copies are made", "one thing at a time"),
        ("decides by loads that are not known", "an unknown load is not an empty one"),
        ("a full disk weighs nothing", "who takes no more puts is the fullest"),
        ("copies not counted", "each slot is stored several times"),
        ("drains below the copies", "each slot has its copies"),
        ("chases a slot that alone is too much", "moves are worth their bytes"),
        ("no cool-down", "one thing at a time"),
        ("no cool-down after a start", "what was decided before is not known"),
        ("drains at the first dip", "a night is not a decline"),
        ("levels operations whatever is stored", "levelling one thing must not unmake another"),
        ("starts several for one that is wanted", "one thing at a time"),
        ("starts again without a pause", "what fails at once fails again"),
        ("ends a process that holds slots", "each slot has its copies"),
    ];

    /// Every defect of the ECS's group that can be planted, with the rule that it breaks.
    pub const GROUP_MUTANTS: &[(&str, &str)] = &[
        ("told before it is committed", "R32"),
        ("an answer passes a decision", "R32"),
        ("the coordinator starts before its log is applied", "R33"),
        ("the coordinator outlives its leadership", "R33"),
        ("no failure timeout after an election", "R33"),
        ("the coordinator's memory not replicated", "R33"),
        ("sent before it is synced", "R34"),
        ("a snapshot without term and vote", "R34"),
        ("a snapshot of the coordinator's map", "R34"),
        ("connections outlive a leadership", "R35"),
        ("a server turns back to an older leader", "R35"),
        ("a follower announces that it leads", "R35"),
        ("an operator answered without proof", "R36"),
        ("an earlier proof reused", "R36"),
        ("an empty folder takes a lost node's id", "R37"),
        ("an old copy of a folder votes", "R37"),
        ("a change of nodes applied before its commit is stored", "R38"),
        ("an old group followed", "R39"),
        ("the old leader kept after a promise", "R39"),
    ];

    thread_local! {
        static PLANTED: Cell<Option<&'static str>> = const { Cell::new(None) };
    }

    /// A planted defect. It is active in this thread until this value is dropped.
    #[derive(Debug)]
    pub struct Planted(());

    impl Planted {
        /// Plants one of [`MUTANTS`], [`TRANSACTION_MUTANTS`], [`COLLECTION_MUTANTS`],
        /// [`GOSSIP_MUTANTS`], [`GROUP_MUTANTS`] or [`ELASTIC_MUTANTS`].
        ///
        /// # Panics
        /// If there is no such defect.
        #[must_use]
        pub fn new(name: &'static str) -> Self {
            assert!(is_known(name), "no mutant {name:?}");
            PLANTED.set(Some(name));
            Self(())
        }
    }

    impl Drop for Planted {
        fn drop(&mut self) {
            PLANTED.set(None);
        }
    }

    fn is_known(name: &str) -> bool {
        let all = MUTANTS.iter().chain(GOSSIP_MUTANTS).chain(GROUP_MUTANTS).chain(ELASTIC_MUTANTS);
        all.chain(TRANSACTION_MUTANTS).chain(COLLECTION_MUTANTS).any(|(known, _)| *known == name)
    }

    /// Returns whether this thread has planted the defect.
    #[must_use]
    pub fn is_planted(name: &'static str) -> bool {
        // Looked for in the list only where one is planted: else this would take a tenth of the tests' time.
        PLANTED.get().is_some_and(|planted| {
            debug_assert!(is_known(name), "no mutant {name:?}");
            planted == name
        })
    }
}

#[cfg(feature = "mutants")]
pub use planted::{
    COLLECTION_MUTANTS, ELASTIC_MUTANTS, GOSSIP_MUTANTS, GROUP_MUTANTS, MUTANTS, Planted,
    TRANSACTION_MUTANTS, is_planted,
};
