//! The defects that tests can plant in a cluster. Each breaks one rule of the design, mostly in a
//! function of `rules/`, to prove that the simulator finds it.

/// Every defect that can be planted, by name, with the rule that it breaks.
pub const MUTANTS: &[(&str, &str)] = &[
    ("a stop without a hand-over", "R58"),
    ("a stop that waits for the ECS", "R58"),
    ("a stop below --min-copies", "R58"),
    ("a stopping server accuses", "R58"),
    ("a signal leaves too few servers", "R149"),
    ("an unseen server counted as remaining", "R149"),
    ("a leave kept though too few remain", "R149"),
    ("one copy where the map asks for two", "R150"),
    ("two copies never required", "R150"),
    ("an absent server ends the need for two copies", "R150"),
    ("two copies required after a leave", "R150"),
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
    ("a series across slots", "R30"),
    ("a read that passes a waiting read", "R30"),
    ("an overtaken command tried again", "R30"),
    ("reads of one key tried at two places", "R30"),
    ("a pipeline called repeatable after a write", "R31"),
    ("a joiner's zone ignored", "R59"),
    ("a registration answered below the oldest level", "R155"),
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
    ("no probe while a lock is held", "R16"),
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
    ("locks granted before scripts that wait for a turn", "R44"),
    ("locks granted to a coordinator that is gone", "R44"),
    ("a snapshot of one round", "R45"),
    ("an old tombstone taken for the last", "R45"),
    ("a snapshot that never takes locks", "R45"),
    ("a retry sent away without a fence", "R46"),
    ("an update that was sent away overtaken", "R46"),
    ("a reply that is not recorded", "R47"),
    ("a repeated request committed again", "R47"),
    ("a repetition with another home", "R47"),
    ("a guess that is not validated", "R60"),
    ("a guess validated by its bytes", "R60"),
    ("a third run that guesses", "R60"),
    ("a vote stuck although it is prolonged", "R61"),
    ("a client refused for a long transaction", "R61"),
    ("all steps sent at once", "R62"),
    ("a commit aborted for a lost resolution", "R62"),
    ("pages staged before their anchor", "R63"),
    ("pages staged without a lock", "R63"),
    ("a stored collection staged", "R63"),
];

/// Every defect of collections that can be planted, with the rule that it breaks. Some stand in
/// `bitcask`, `redis` and `node`, and a few in the simulator's host of the sweep.
pub const COLLECTION_MUTANTS: &[(&str, &str)] = &[
    ("a string that begins like a head", "R51"),
    ("a client writes a page", "R51"),
    ("pages left in another slot", "R51"),
    ("a resumed restore adds to its key", "R51"),
    ("a cursor by rank", "R52"),
    ("a rank counted from the leaves", "R52"),
    ("a page changed without its head", "R52"),
    ("pending pages overlooked", "R52"),
    ("a page newer than its head refused", "R52"),
    ("pages read without a second look", "R53"),
    ("a page from a copy with another head", "R53"),
    ("pages published under a permit", "R53"),
    ("many pages read in the state machine", "R53"),
    ("a sweep that trusts its listing", "R54"),
    ("a sweep passes locks", "R54"),
    ("a sweep leaves an expired head", "R54"),
    ("an anchor swept before its pages", "R54"),
    ("a sweep that takes the whole reserve", "R54"),
    ("a cut swept like a collection", "R64"),
    ("a page swept before its children", "R64"),
    ("a trim that records no cut", "R64"),
    ("a message sent before its commit", "R56"),
    ("a slow subscriber skipped", "R56"),
    ("subscribers kept after a gap", "R56"),
    ("a gap told only once", "R56"),
    ("a push without a hint", "R57"),
    ("waiters that rely on hints", "R57"),
    ("a turn that is not passed on", "R57"),
    ("a hint dropped by the last pop", "R57"),
    ("a consumer that keeps its turn", "R57"),
    ("one queue for all consumer groups", "R57"),
    ("one reader of a stream woken", "R57"),
    ("a first try before its client queues", "R57"),
    ("a pop for a client that has gone", "R57"),
    ("a time-out that abandons a try", "R57"),
    ("a stream's end taken anew by each try", "R57"),
    ("a push taken for a drain", "R65"),
    ("a drain ignores the disks of replicas", "R65"),
    ("a drain refused at once", "R65"),
    ("drains take the whole reserve", "R65"),
    ("long files on a full disk", "R65"),
    ("merges wait for their trigger on a full disk", "R65"),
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
    ("waits for moves to a full server", "R79"),
    ("drains onto servers without room", "R79"),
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

/// Every defect around lost folders that can be planted, with the rule that it breaks. The tests of
/// `consensus`, of the search for the leader and of the coordinator find them.
const LOST_FOLDER_MUTANTS: &[(&str, &str)] = &[
    ("a founding without word from all nodes", "R83"),
    ("a founding by any node of the list", "R83"),
    ("a founding beside another list", "R83"),
    ("a founding before servers can call", "R83"),
    ("servers admitted before a majority has the cluster", "R83"),
    ("a founding beside a server with a map", "R83"),
    ("a founding finished beside a server with a map", "R83"),
    ("a server's map forgotten at a restart", "R83"),
    ("a contradicted single node followed", "R84"),
    ("a contradiction forgotten at a restart", "R84"),
    ("a replaced server forgotten while copies are missing", "R85"),
];

/// Every defect of a standalone server that can be planted, with the rule that it breaks.
#[doc(hidden)]
pub const STANDALONE_MUTANTS: &[(&str, &str)] = &[
    ("a reply before its sync", "R3"),
    ("a read of a write that is not synced", "R3"),
    ("replies released by a failed sync", "R3"),
    ("a version shown whose sync has failed", "R3"),
    ("a write acknowledged that found no room", "R3"),
    ("an update built on a lost write", "R8"),
    ("an epoch reused after a restart", "R19"),
    ("an unreadable reply taken for none", "R24"),
    ("a batch committed record by record", "R25"),
    ("a long script overtaken by writes that wait", "R30"),
    ("a permit kept over a standalone server's vote", "R69"),
    ("a vote settled by its first part", "R69"),
];

/// Every defect of repairs and comparisons that can be planted, with the rule that it breaks.
#[doc(hidden)]
pub const REPAIR_MUTANTS: &[(&str, &str)] = &[
    ("a record fetched from members only", "R80"),
    ("a late repair stored", "R80"),
    ("a damaged copy given up", "R80"),
    ("an old copy dropped unread", "R80"),
    ("unnamed damage ignored", "R81"),
    ("an unverified replica reads", "R81"),
    ("an unverified copy removes the last other member", "R81"),
    ("copies compared at two commit points", "R81"),
    ("a record ended on an unverified word", "R81"),
    ("a compared copy keeps its lower floor", "R81"),
    ("old tombstones kept to itself", "R81"),
    ("a value that may be deleted not named", "R81"),
];

/// Every defect of the defence against old images and differing copies that can be planted.
pub const LINEAGE_MUTANTS: &[(&str, &str)] = &[
    ("an outdated member stays", "R100"),
    ("an image of an unfinished copy taken for whole", "R100"),
    ("an unfinished image is reconciled", "R100"),
    ("an unverified copy takes committed records for a log", "R100"),
    ("a first record without a commit point", "R100"),
    ("a member's last pending record proves its log", "R100"),
    ("a restarted server removes the last other member", "R100"),
    ("a restarted only member serves at once", "R100"),
    ("absent copies not checked", "R101"),
    ("an unfinished image serves", "R101"),
    ("a finished copy acknowledged before its sync", "R20"),
    ("a resigned unfinished image counts as whole", "R101"),
    ("copied records of a lost history kept", "R101"),
    ("a copy behind cut copies counts as behind", "R101"),
    ("a floor above the commit point proves nothing", "R100"),
    ("the last record of cut copies proves their log", "R101"),
    ("a term begun while giving way", "R101"),
    ("a copy that was ahead of the replaced history takes over", "R101"),
    ("a new check forgets a copy's holes", "R101"),
    ("a restarted primary gives way before it has met its members", "R101"),
    ("a member of a disputed slot stays whole", "R101"),
    ("a copy is still ahead after a restart", "R101"),
    ("an unchecked copy learns", "R101"),
    ("a former learner is not checked again", "R101"),
    ("a successor's log makes pending records leftovers", "R101"),
    ("a marked copy dropped as surplus", "R101"),
    ("a copy with holes takes over", "R101"),
    ("a copy with new writes gives way", "R101"),
    ("the latest point counts", "R101"),
    ("a primary gives way while its replicas read", "R101"),
    ("a copy of another history continued", "R101"),
    ("a difference not reported", "R102"),
    ("a disputed slot gets new copies", "R102"),
    ("a failover ends a dispute", "R102"),
    ("a wrong copy dropped before it is set aside", "R103"),
    ("a replaced copy dropped before it is set aside", "R103"),
    ("an unfinished image that is no member counts as whole", "R101"),
    ("a second restart forgets an unfinished image", "R101"),
    ("an image of a catch-up counts as whole", "R101"),
    ("a finished copy looks unfinished", "R101"),
    ("a primary that gave way not checked", "R101"),
    ("a copy that has parted later takes over", "R101"),
    ("an earlier point forgotten", "R101"),
    ("a folder aside without the files", "R103"),
];

/// Every defect of the scrub's schedule that can be planted. The unit tests of `node` find them.
const SCRUB_MUTANTS: &[(&str, &str)] =
    &[("a scrub timed from the last start", "R82"), ("a scrub forgets what it has read", "R82")];

/// The defects of pinned databases. `--pinned` finds most; tests of one state machine find the others.
#[doc(hidden)]
pub const FORM_MUTANTS: &[(&str, &str)] = &[
    ("a closed database that takes requests", "R106"),
    ("a name of the other form taken", "R106"),
    ("a count that ignores a pending write", "R106"),
    ("a count before the slot is served", "R106"),
    ("a count that ignores a vote", "R106"),
    ("a vote in a closed database", "R106"),
    ("a form changed after the first count", "R106"),
    ("a new leader that leaves a database closed", "R106"),
    ("a form changed before a replica has the map", "R106"),
    ("a blocked client that keeps its old name", "R106"),
    ("a request pushed out by other clients", "R24"),
    ("a scan that skips the rest of a part", "R108"),
    ("a copy complete while a chunk is under way", "R109"),
    ("parts cast before the home is locked", "R110"),
    ("parts without the keys that were read", "R110"),
    ("a commit before the last part", "R110"),
    ("later parts lost at a failover", "R110"),
    ("a sweep that lists before staged pages are committed", "R54"),
    ("a page read between the parts of a vote", "R53"),
];

/// The defects of applications. `--applications` finds them.
#[doc(hidden)]
pub const APPLICATION_MUTANTS: &[(&str, &str)] = &[
    ("a confirmation while a request is open", "R117"),
    ("a forwarded script without its numbering", "R121"),
    ("a number freed before all servers have confirmed", "R126"),
    ("a late forwarded request executed", "R126"),
];

/// Every defect of group commit that can be planted, with the rule that it breaks.
#[doc(hidden)]
pub const GROUP_COMMIT_MUTANTS: &[(&str, &str)] = &[
    ("a member that leaves without the later ones of its connection", "R67"),
    ("a member that leaves is not undone", "R67"),
    ("a member that leaves undoes the others", "R67"),
    ("a member that misses the changes before it", "R67"),
    ("a watch that misses an earlier member", "R67"),
    ("a member whose blocked client has gone", "R67"),
    ("time that falls from member to member", "R67"),
    ("members that leave after the commit is sent", "R67"),
    ("a reading member answered without the commit", "R67"),
    ("a slot that refuses the members of others", "R67"),
    ("an outcome unknown only to writers", "R67"),
    ("the reply of another member", "R67"),
    ("TRYAGAIN after a group has written", "R67"),
    ("a request with an id of its own in a group", "R67"),
    ("a lost write in a group", "R68"),
];

/// Defects of the ways of execution. Tests of single state machines and simulated queues find them.
const EXECUTION_MUTANTS: &[(&str, &str)] = &[
    ("a read of several keys that is not validated", "R87"),
    ("an exit that is not remembered", "R87"),
    ("a listing in a shared batch", "R88"),
    ("a grant without the time", "R89"),
    ("a grant without the waits", "R90"),
    ("a hold without a limit", "R90"),
    ("a write that passes a blocked client", "R90"),
    ("a pop from a later key without a second look", "R57"),
    ("a pop given up after half a minute", "R57"),
    ("a pop repeated after it is forgotten", "R57"),
];

/// Every defect of the feed of events that can be planted, with the rule that it breaks.
#[doc(hidden)]
pub const FEED_MUTANTS: &[(&str, &str)] = &[
    ("an event sent before its commit", "R70"),
    ("a lost frame unnoticed", "R70"),
    ("a dead primary's events not missed", "R70"),
    ("a replaced primary admits no gap", "R70"),
    ("a hand-over before its events are sent", "R70"),
    ("changes without an announcement leave no gap", "R70"),
    ("a setting acknowledged before all primaries have it", "R70"),
    ("a value expired without a second look", "R71"),
];

/// Every defect of eviction and of clients' caches that can be planted, with the rule that it breaks.
#[doc(hidden)]
pub const CACHE_MUTANTS: &[(&str, &str)] = &[
    ("a database's own policy ignored", "R93"),
    ("a key evicted without a second look", "R93"),
    ("an eviction after its lease", "R93"),
    ("caches miss the changes of an older setting", "R95"),
    ("caches miss the records that were pending", "R95"),
];

/// Every defect of the limit of data that can be planted. The tests of `sim::limits` find them.
const LIMIT_MUTANTS: &[(&str, &str)] =
    &[("reports of different maps added", "R93"), ("no write refused over the limit", "R93")];

/// Every defect of expiry and of lists of keys that can be planted, with the rule that it breaks.
#[doc(hidden)]
pub const EXPIRY_MUTANTS: &[(&str, &str)] = &[
    ("an expiry told by a permit", "R76"),
    ("an expiry told by a replica", "R76"),
    ("an expiry told before a pending renewal", "R76"),
    ("an expiry told before a pending vote", "R76"),
    ("an expiry told after the renewal is published", "R76"),
    ("a pending value that never expires", "R76"),
    ("a snapshot that lets a value expire", "R76"),
    ("a field's expiry told under a lock", "R76"),
    ("a field renewed under a late lock", "R76"),
    ("a watch that outlasts a field", "R45"),
    ("a watch that takes a sweep for a change", "R45"),
    ("a slot quiet without leases", "R98"),
    ("keys listed before the slot is served", "R77"),
    ("keys listed before a pending renewal", "R77"),
    ("keys listed over a vote", "R77"),
    ("keys listed across a change of the role", "R77"),
];

/// Every defect of the limit of memory that can be planted, with the rule that it breaks.
#[doc(hidden)]
pub const MEMORY_MUTANTS: &[(&str, &str)] = &[
    ("full memory refuses nothing", "R78"),
    ("the cache keeps its memory", "R78"),
    ("the size of the process ignored", "R78"),
    ("drains add keys without a limit", "R78"),
    ("a full server is given new slots", "R79"),
    ("a full server regains nothing", "R79"),
    ("no memory kept for copies", "R79"),
    ("tombstones keep their age on a full server", "R79"),
    ("no filler behind the last deletes", "R79"),
];

/// Every defect of moments and histories that can be planted, with the rule that it breaks.
#[doc(hidden)]
pub const HISTORY_MUTANTS: &[(&str, &str)] = &[
    ("a release before all have answered", "R128"),
    ("a slot that counts after its pause", "R128"),
    ("a slot that counts without leases", "R128"),
    ("a pause without an end", "R128"),
    ("moves that go on between the tries of a moment", "R128"),
    ("a committed vote left out", "R129"),
    ("an undecided vote applied", "R129"),
    ("a replaced entry not kept", "R130"),
    ("a moment that survives a clearing", "R130"),
    ("a moment that survives a full list", "R130"),
    ("a kept entry whose file is merged away", "R130"),
    ("an order that misses a record over a split", "R130"),
    ("an increment read from an unverified copy", "R130"),
    ("a page below the floor", "R132"),
    ("a floor that waits for ever", "R132"),
    ("a floor that does not wait", "R132"),
    ("a chain that goes on after a loss", "R133"),
    ("a chain that goes on after a forced recovery", "R133"),
    ("a chain that goes on after a standalone server's restart", "R133"),
    ("a chain that goes on with an unconfirmed only member", "R133"),
    ("a base that counts one moment early", "R134"),
    ("the only base deleted", "R134"),
    ("a reader that skips a gap", "R135"),
];

/// Every defect of relaxed databases that can be planted, with the rule that it breaks.
#[doc(hidden)]
pub const RELAXED_MUTANTS: &[(&str, &str)] = &[
    ("a relaxed change of another database", "R138"),
    ("a staged record reported as written", "R139"),
    ("a write reported on an earlier connection", "R139"),
    ("an early reply before the primary's own write", "R139"),
    ("an early reply without a joiner", "R140"),
    ("a reply point that passes a synced record", "R140"),
    ("a sweep answered early", "R140"),
    ("a permit kept over an early reply", "R141"),
    ("a permit given over an early reply", "R141"),
    ("a get that ignores the reply point", "R141"),
    ("a count that ignores the reply point", "R141"),
    ("a learner promoted by the commit point", "R142"),
    ("early replies on a hanging disk", "R143"),
    ("a moment before the reply points", "R146"),
];

/// A defect that is active in this thread until this value is dropped.
#[derive(Debug)]
pub struct Planted {
    _switch: mutant::Planted,
}

impl Planted {
    /// Plants one of the defects in these lists.
    ///
    /// # Panics
    /// If there is no such defect.
    #[must_use]
    pub fn new(name: &'static str) -> Self {
        let lists = [
            MUTANTS,
            TRANSACTION_MUTANTS,
            COLLECTION_MUTANTS,
            GOSSIP_MUTANTS,
            REPAIR_MUTANTS,
            LINEAGE_MUTANTS,
            FORM_MUTANTS,
            APPLICATION_MUTANTS,
            SCRUB_MUTANTS,
            GROUP_MUTANTS,
            LOST_FOLDER_MUTANTS,
            GROUP_COMMIT_MUTANTS,
            ELASTIC_MUTANTS,
            EXPIRY_MUTANTS,
            EXECUTION_MUTANTS,
            FEED_MUTANTS,
            CACHE_MUTANTS,
            LIMIT_MUTANTS,
            MEMORY_MUTANTS,
            HISTORY_MUTANTS,
            RELAXED_MUTANTS,
            STANDALONE_MUTANTS,
        ];
        Self {
            _switch: mutant::Planted::new(
                name,
                lists.into_iter().flatten().map(|(known, _)| *known),
            ),
        }
    }
}
