//! The wire format between servers and with the coordinator: converts messages to lines of text and
//! back, without I/O.
//!
//! ```text
//!   Message ──write_message──▶ bytes ─ ─ ▶ lines (protocol::Framer) ──Reader::read──▶ Message
//!   ToEcs   ──write_to_ecs───▶ bytes ─ ─ ▶ lines ──read_to_ecs────▶ ToEcs         and back with FromEcs
//! ```
//!
//! A line ends in LF. Its words are separated by exactly one space. Keys and values are escaped as
//! for clients ([`protocol::escape`]), so they may contain any bytes. Numbers are decimal, without
//! leading zeros. A server's id is 32 lower-case hexadecimal digits. An lsn is `<epoch>.<counter>`.
//! A time is in nanoseconds of the sender's clock. `-` means no value or an empty list. Items of
//! lists are separated by commas. `<marks>` is a list of flags: those words from the table's column
//! *marks* that apply, in the order given there.
//!
//! The first line of a connection is the handshake, a [`PeerHandshake`].
//!
//! | between servers | marks | [`Message`](crate::Message) |
//! |---|---|---|
//! | `hello <incarnation> <session> <version>` | | `Hello` |
//! | `beacon <sent_at> <echo> <marks> <version> <leases>` | `lease`, `reads`, `full` | `Beacon` |
//! | `terms <life> <lease> <read_lease>` | | `HeartbeatHandshake` |
//! | `heartbeat <sent_at> <echo> <wall_ms> <running> <slowest> <progress>` | | `Heartbeat` |
//! | `pull <version>` | | `Pull` |
//! | `push <json>` | | `Push` |
//! | `open <slot> <epoch> <commit> <above> <marks>` | `learner` | `Open` |
//! | `prepare <slot> <epoch> <commit> <record>` | | `Prepare`; the commit point may be `-` |
//! | `group <slot> <epoch> <commit> <count>`, then `count` lines `record <record>` | | `Group`; the commit point may be `-` |
//! | `chunk <slot> <epoch> <upto> <count>`, then `count` lines `record <record>` | | `Chunk` |
//! | `fresh <slot> <epoch>` | | `Fresh` |
//! | `commit <slot> <epoch> <commit> <floor> <requests> <marks>` | `reads` | `Commit` |
//! | `commits <slot>:<epoch>:<commit>,…` | | `Commits` |
//! | `stop_reads <slot> <epoch>` | | `StopReads` |
//! | `state <slot> <epoch> <commit> <held> <marks> <count>`, then `count` lines `record <record>` | `empty`, `last` | `State` |
//! | `reads_stopped <slot> <epoch>` | | `ReadsStopped` |
//! | `refused <slot> <epoch> <known>` | | `Refused` |
//! | `fetch <slot> <epoch> <lsn> <key>` | | `Repair`, as are the next five |
//! | `fetched <slot> <epoch> <lsn> <key> <count>`, then `count` lines `record <record>` | | the count is 0 or 1 |
//! | `list <slot> <epoch> <above> <floor> <marks>` | `names`, `unverified` | |
//! | `listing <slot> <epoch> <commit> <above> <upto> <floor> <now_ms> <digest> <marks> <count>`, then `count` lines `record <record>` | `names`, `unverified` | values are left empty |
//! | `unlisted <slot> <epoch>` | | |
//! | `committed <slot> <epoch> <lsn>` | | |
//! | `ack <upto>` | | `Ack` |
//! | `ask_written` | | `AskWritten` |
//! | `ask_written_only` | | the same, and the sync may be delayed |
//! | `written <upto>` | | `Written` |
//!
//! | record | meaning |
//! |---|---|
//! | `<lsn> <expires_ms> <request> put <key> <value>` | a value, which is the rest of the line and may be empty |
//! | `<lsn> <expires_ms> <request> put_value <key>` | a large value, which came before this line: `value <len>`, LF, its bytes unescaped, LF |
//! | `<lsn> <expires_ms> <request> delete <key>` | a tombstone |
//! | `<lsn> - <request> request` | only a request id |
//!
//! `<request>` is `<client>:<number>:<outcome>` or `-`; `<expires_ms>` is milliseconds since 1970-01-01 UTC, or `-`.
//!
//! | on a gossip connection, both ways | [`GossipLine`] |
//! |---|---|
//! | `ping <number> <life> <version> <rumours> <reports>`, `pong …`, `silent …` | a [`gossip::Message`](crate::gossip::Message) |
//! | `ask <number> <server> <life> <version> <rumours> <reports>` | the same |
//! | `news <life> <version> <rumours> <reports>` | the same |
//! | `pull <version>`, `push <json>` | `Pull`, `Push`, as between servers |
//!
//! | to the coordinator | marks | [`ToEcs`](crate::ToEcs) |
//! |---|---|---|
//! | `level <level>`, first, if the announcement names a level | | [`write_level`] |
//! | `zone <name>`, next, if that level is 3 or more | | [`write_zone`] |
//! | `names <JSON>`, next, if that level is 6 or more | | [`write_names`] |
//! | `register <server> <life> <version> <marks> <address> [<epoch> [<pinned>]]` | `complete`, `standby` | `Register` |
//! | `request <server> <incarnation> <number> <version> <marks> <changes> <loads> [<waits>]` | `full` | `Request` |
//! | `doubts <server> <incarnation> <servers>`, sorted | | `UnanimousSuspects` |
//! | `counted <server> <incarnation> <version> <keys>` | | `Counted` |
//! | `writes <server> <slot>:<count>,…` | | `Writes` |
//! | `copying <server> <slot> <epoch>` | | `Copying` |
//!
//! A change is `depose:<slot>:<epoch>`, `remove:<slot>:<epoch>:<server>`, `promote:<slot>:<epoch>:<server>:<incarnation>`,
//! `hand_over:<slot>:<epoch>:<server>`, `resign:<slot>:<epoch>`, `check:<slot>:<epoch>:<lsn>` or `check_cut:…`, `give_way:<slot>:<epoch>`,
//! `exclude:<slot>:<epoch>:<server>`, `report:<slot>:<epoch>:<finding>`, `fail`, `leave` or `stop`. A finding is `behind`, `ahead`,
//! `ahead_with_holes`, `tail:<epoch>`, `declines`, `differs`, `equal` or `dropped`. A load is `<slot>:<bytes>:<operations>`. A wait is
//! `<slot>:<term>:<reason>`, with `rejoin_grace`, `whole_copy`, `better_copy` or `set_aside`.
//!
//! | from the coordinator | [`FromEcs`](crate::FromEcs) |
//! |---|---|
//! | `welcome <cluster> <slots> <replicas>`, always first | [`Welcome`] |
//! | `group <json>`, only after the opening `follow` | [`Announcement`] |
//! | `rejoin_grace <ms>` | `RejoinGrace` |
//! | `registered <life> <incarnation> <json>` | `Registered` |
//! | `answer <number> <json>` | `Answer` |
//! | `push <json>` | `Push` |
//! | `drop_unfinished <slot>:<epoch>,…` | `DropUnfinished` |
//! | `superseded` | `Superseded` |
//!
//! `<json>` is a `Delta`; in `push` it is a [`Guarded`](crate::Guarded) delta. `error <why>` may
//! come in place of any line: the other side refuses, and closes the connection.
//!
//! Writing and reading `prepare` and `ack` allocates memory only for the buffer, key and value. The limits of lines and their parts
//! are constants in `limits`. Each is checked before memory is allocated. An invalid line leads to a [`LineError`], never to a
//! panic.
//!
//! Not supported: compression and binary numbers. A line has about 75 bytes besides key and value, and costs less than the system
//! call that sends it.
//!
//! **Owns** the text form of messages, and the part of a message that a [`Reader`] has read so far.
//!
//! **May call** `gossip/` and `map/`, for the types that it converts; `txn/` for the key of votes.

mod announcement;
mod beacon;
mod delta;
mod ecs_lines;
mod error;
pub(crate) mod gossip_lines;
mod handshake;
mod heartbeat;
mod limits;
mod peer_lines;
mod reader;
mod record;
mod repair_lines;
mod text;
mod welcome;
mod words;

pub use announcement::{
    Announcement, Leadership, NODE_COUNT_MAX, is_address, read_level, read_names, read_zone,
    write_level, write_names, write_zone,
};
pub use ecs_lines::{read_from_ecs, read_to_ecs, write_from_ecs, write_to_ecs};
pub use error::{Fault, LineError};
pub use gossip_lines::{GossipLine, read_gossip, write_gossip};
pub use handshake::{
    GroupHandshake, PROTOCOL_VERSION, PeerHandshake, Secret, read_opening, write_opening,
    write_refusal,
};
pub use limits::{
    ADDRESS_LEN_MAX, CHANGE_COUNT_MAX, COMMIT_COUNT_MAX, DELTA_LEN_MAX, FROM_ECS_LEN_MAX,
    GOSSIP_LEN_MAX, LEASE_COUNT_MAX, LOAD_COUNT_MAX, OPENING_LEN_MAX, RECORD_COUNT_MAX,
    RECORDS_LEN_MAX, REFUSAL_TEXT_LEN_MAX, SECRET_LEN_MAX, TO_ECS_LEN_MAX, WAIT_COUNT_MAX,
    message_len_max,
};
pub use peer_lines::write_message;
pub use reader::{Consumed, Reader};
pub use welcome::{
    NO_CLUSTER, REPLICA_COUNT_MAX, Welcome, read_belongs, read_welcome, write_belongs,
    write_welcome,
};
