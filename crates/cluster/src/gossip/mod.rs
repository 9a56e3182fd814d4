//! Gossip: servers tell each other which members are alive, which map is newest, and how much load each server has.
//!
//! **Gossip gives hints and decides nothing.** Leases and the coordinator decide which server
//! serves what. Gossip spreads the coordinator's decisions, helps the coordinator to judge
//! accusations, and tells every server the loads of all others.
//!
//! ```text
//!            Tick, Received, Map, Load, Unreachable, Leave
//!                              │
//!  probe    ping one member a period; no pong: ask three helpers to ping it; still no pong: it is a suspect
//!  rumors   alive ◀──refutes── suspect ──too long──▶ dead        forgotten when it is no longer in the map
//!  maps     a peer has a newer version: fetch it; this server has a newer one: tell three others at once, the rest with the next messages
//!  reports  loads, each sent a few times by every server
//!                              │
//!                              ▼
//!            Send, Pull, Changed, UnanimousSuspects
//! ```
//!
//! ```
//! use std::time::Duration;
//! use cluster::gossip::{Action, Event, Gossip, Identity, Settings};
//! use cluster::{Incarnation, Map, ServerId, Time};
//!
//! let me = Identity { server: ServerId(1), incarnation: Incarnation(1), address: "10.0.0.1:5153".into() };
//! let mut gossip = Gossip::new(Settings::default(), me, 42);
//! let (mut now, mut actions) = (Time(0), Vec::new());
//! gossip.step(now, Event::Map(&Map::new(4096, 3)), &mut actions);
//! now = now + Duration::from_millis(50);
//! gossip.step(now, Event::Tick, &mut actions);
//! for action in actions.drain(..) {
//!     match action {
//!         Action::Send { to, address, message } => { /* a line on the connection to `to`; may be dropped */ }
//!         Action::Pull { from, address } => { /* `pull <version>` there; feed the delta to the server's machine */ }
//!         Action::UnanimousSuspects(servers) => { /* to the server's machine, which tells the coordinator */ }
//!         Action::Changed { server, before, after } => { /* a line in the log */ }
//!     }
//! }
//! assert_eq!(gossip.health(), 0);
//! ```
//!
//! Members come from the map, and from rumours about newer maps. Membership follows SWIM (Das, Gupta and Motivala, DSN 2002), with
//! Lifeguard's extensions for slow machines (Dadgar, Phillips and Currey, DSN-W 2018): a server in bad *health* waits longer for
//! others, a suspicion ends sooner the more servers confirm it independently, and a suspect is the first to be told. Ringcask adds
//! three things:
//!
//! * After its process was paused, a server postpones all deadlines by the length of the pause,
//!   because the answers that it missed are waiting to be read.
//! * On average four of the servers that hear of a suspicion probe the suspect out of turn. So the
//!   suspicion is confirmed or refuted within two periods.
//! * Before a server declares a suspect dead, it pings the suspect one last time.
//!
//! Times and limits are in [`Settings`], and measurements in `docs/reference/simulated-clusters.md`. Not supported: SWIM's regular exchange of the
//! full state (the map replaces it), and encryption (left to the connections).
//!
//! **Owns** one server's view of the others, and the rumours and reports that it has yet to send.
//!
//! **May call** `map/` and `rules/`; `lines/` for the length of a message.

mod event;
mod gossip_machine;
mod mail;
mod map_exchange;
mod members;
pub(crate) mod message;
mod probe;
mod queue;
mod random;
mod rumors;
pub(crate) mod settings;
mod unanimous_suspects;
mod views;

pub use event::{Action, Event, Seen};
pub use gossip_machine::{Gossip, Identity};
pub use message::{Kind, Life, Load, Message, Report, Rumor, Status};
pub use settings::{
    ACCUSER_COUNT_MAX, CONFIRMATION_COUNT_MAX, HEALTH_MAX, MEMBER_COUNT_MAX, MESSAGE_LEN_MAX,
    RELAY_COUNT_MAX, REPORT_COUNT_MAX, RUMOR_COUNT_MAX, Settings, UNANIMOUS_SUSPECT_COUNT_MAX,
    URGENT_COUNT_MAX,
};
pub use views::View;
