//! Scans all entries of a cluster, one primary after the other.
//!
//! Slots may change their primary during a scan, and a server skips the entries of other primaries.
//! So a slot counts as read only if the server was its primary for the whole time in which that
//! server was scanned. After each page, the scan asks the server which slots it still has. It reads
//! the other slots from their new primaries:
//!
//! ```text
//! slots not read ─▶ primary of the first ─▶ page, page, … ─▶ slots of which it was primary all the time are read
//!       ▲                                                     │
//!       └──────── the others, also when the server fails ◀────┘
//! ```
//!
//! No entry is missed. An entry whose slot moves may be returned twice. A standalone server has all
//! slots.
//!
//! A scan that *salvages* continues after entries that it cannot read, and reports them as
//! [`LeftOut`]: a slot without a server, a slot that its server does not serve, or a damaged
//! record. It waits once for each server. After that, it skips the slots that this server does not
//! serve without waiting.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use hashring::{SLOT_COUNT, SlotId};
use protocol::{Range, Request};

use crate::answer;
use crate::any_server::{ATTEMPT_MIN, PATIENCE_MIN};
use crate::backoff::Backoff;
use crate::deadline::Deadline;
use crate::map::Map;
use crate::page::Part;
use crate::state::ClientState;
use crate::{Client, Cursor, Error, LeftOut, Page, ServerState};

impl Client {
    /// Returns a page. Implements [`Client::scan`] and, given a list for the entries that are left
    /// out, [`Client::salvage`].
    pub(crate) fn scan_all(
        &mut self,
        cursor: Option<&Cursor>,
        count: u32,
        mut left_out: Option<&mut Vec<LeftOut>>,
    ) -> Result<Page, Error> {
        let mut cursor = cursor.cloned().unwrap_or_default();
        while cursor.read.len() < usize::from(SLOT_COUNT) {
            let error = match self.scan_with_retries(&mut cursor, count, left_out.as_deref_mut()) {
                Ok(page) => {
                    let has_ended = cursor.read.len() == usize::from(SLOT_COUNT);
                    return Ok(Page { next: (!has_ended).then_some(cursor), ..page });
                }
                Err(error) => error,
            };
            let Some(list) = left_out.as_deref_mut() else { return Err(error) };
            let Some(slots) = self.skip_unreadable(&mut cursor, &error) else { return Err(error) };
            if !slots.is_empty() {
                let slots = slots.iter().map(|slot| slot.index()).collect();
                list.push(LeftOut { slots, why: error.to_string() });
            }
        }
        Ok(Page::default())
    }

    /// Reads a page, and tries again as long as that may help.
    fn scan_with_retries(
        &mut self,
        cursor: &mut Cursor,
        count: u32,
        mut left_out: Option<&mut Vec<LeftOut>>,
    ) -> Result<Page, Error> {
        let deadline = self.state.deadline(self.state.config.timeout);
        let (mut backoff, mut attempt_limit) = (Backoff::new(), PATIENCE_MIN);
        loop {
            let limit = deadline.within(attempt_limit);
            let error = match self.scan_next_page(cursor, count, left_out.as_deref_mut(), &limit) {
                Ok(page) => return Ok(page),
                Err(error) => error,
            };
            let is_late = matches!(error, Error::Late { .. });
            if is_late {
                attempt_limit = attempt_limit.saturating_mul(2);
            }
            let pause = backoff.next_pause();
            let has_time =
                deadline.remaining().is_some_and(|left| left > pause.saturating_add(ATTEMPT_MIN));
            let is_stuck = cursor.part.as_ref().is_some_and(|part| part.is_stuck);
            if !((error.is_retryable() || is_late) && has_time) || is_stuck {
                return Err(error);
            }
            std::thread::sleep(pause);
            self.leave_lost_server(cursor);
        }
    }

    /// Moves the cursor past entries that cannot be read. Returns the slots that are left out, or `None` if the scan cannot
    /// continue.
    fn skip_unreadable(&mut self, cursor: &mut Cursor, error: &Error) -> Option<BTreeSet<SlotId>> {
        // Give up after an interrupt or a complaint: a request that a server does not understand
        // fails for every slot.
        if matches!(error, Error::Interrupted { .. } | Error::Complaint { .. }) {
            return None;
        }
        let Some(mut part) = cursor.part.take() else {
            let left = cursor.left();
            let ranges = self.keyrange().ok()?;
            let map = Map::new(&ranges, |range| position(&ranges, range.server));
            let next = left.iter().find_map(|slot| map.primary(slot.first_token()));
            let out = match next.and_then(|at| ranges.get(at)) {
                Some(range) => &left & &slots_of(&ranges, &range.server.to_string()),
                None => left,
            };
            cursor.read.extend(&out);
            return (!out.is_empty()).then_some(out);
        };
        if part.is_alone {
            return None;
        }
        let at = part.slot()?;
        let mut rest = part.held.split_off(&at);
        cursor.read.append(&mut part.held);
        let is_reachable = matches!(error, Error::NotNow { .. } | Error::Rejected { .. });
        if !is_reachable {
            cursor.read.extend(&rest);
            return Some(rest);
        }
        // Report the slot as left out only if the scan needs it from this server. The server scans
        // all slots of which it is primary, so it may be stuck in one that the scan does not need.
        let out: BTreeSet<SlotId> = rest.take(&at).into_iter().collect();
        cursor.read.extend(&out);
        let next = rest.first().map(|slot| format!("{}-0-", slot.index()));
        cursor.part =
            next.map(|next| Part { cursor: Some(next), held: rest, is_stuck: true, ..part });
        Some(out)
    }

    /// Reads a page of the current server, and moves the cursor.
    fn scan_next_page(
        &mut self,
        cursor: &mut Cursor,
        count: u32,
        left_out: Option<&mut Vec<LeftOut>>,
        deadline: &Deadline,
    ) -> Result<Page, Error> {
        let mut part = match cursor.part.clone() {
            Some(part) => part,
            None => self.next_part(&cursor.left(), deadline)?,
        };
        cursor.part = Some(part.clone());
        let request = Request::Scan { cursor: part.cursor.as_deref().map(str::as_bytes), count };
        let mut answered = answer::ServerPage::default();
        let take = |server: &str, reply: &mut protocol::Reply<'_>| {
            answer::scan(server, &mut answered, reply)
        };
        if let Err(error) = self.state.ask_one(&part.address, &request, deadline, take) {
            let (Some(list), Some((why, next))) = (left_out, resume_after_damage(&error)) else {
                return Err(error);
            };
            answered.next = Some(next);
            let slot = Part { cursor: answered.next.clone(), ..part.clone() }.slot();
            list.push(LeftOut { slots: slot.iter().map(|slot| slot.index()).collect(), why });
        }
        if !part.is_alone {
            let own = self.state.own_slots(&part.address, deadline)?;
            part.held.retain(|slot| own.contains(slot));
            answered.entries.retain(|(key, _)| part.held.contains(&SlotId::of_key(key)));
        }
        part.cursor = answered.next;
        if part.cursor.is_none() {
            cursor.read.append(&mut part.held);
        }
        cursor.part = Some(part).filter(|part| !part.held.is_empty());
        Ok(Page { entries: answered.entries, next: None })
    }

    /// Chooses the next server to read.
    fn next_part(&mut self, left: &BTreeSet<SlotId>, deadline: &Deadline) -> Result<Part, Error> {
        if !self.is_cluster()? {
            let address = self.state.router.address(self.state.home).to_owned();
            let held = left.clone();
            return Ok(Part { address, is_alone: true, cursor: None, held, is_stuck: false });
        }
        let ranges = self.keyrange()?;
        let map = Map::new(&ranges, |range| position(&ranges, range.server));
        let home = || self.state.router.address(self.state.home).to_owned();
        let next = left.iter().find_map(|slot| map.primary(slot.first_token()));
        let Some(range) = next.and_then(|at| ranges.get(at)) else {
            return Err(Error::NotNow { server: home(), state: ServerState::Stopped });
        };
        let address = range.server.to_string();
        let own = self.state.own_slots(&address, deadline)?;
        let held: BTreeSet<SlotId> = left.intersection(&own).copied().collect();
        match held.is_empty() {
            // The chosen server and the server that returned the map do not agree on the map yet,
            // so retry.
            true => Err(Error::NotNow { server: address, state: ServerState::NotResponsible }),
            false => Ok(Part { address, is_alone: false, cursor: None, held, is_stuck: false }),
        }
    }

    /// Asks the other servers whether the current server still has its slots, because it may be
    /// gone. Stops reading it if it has lost them all.
    fn leave_lost_server(&mut self, cursor: &mut Cursor) {
        let Some(part) = cursor.part.as_mut().filter(|part| !part.is_alone) else { return };
        if let Ok(ranges) = self.keyrange() {
            let own = slots_of(&ranges, &part.address);
            part.held.retain(|slot| own.contains(slot));
            if part.held.is_empty() {
                cursor.part = None;
            }
        }
    }

    fn is_cluster(&mut self) -> Result<bool, Error> {
        if let Some(is_cluster) = self.state.takes_ids {
            return Ok(is_cluster);
        }
        match self.ecs() {
            Ok(_) => Ok(true),
            Err(Error::Rejected { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

impl ClientState {
    fn ask_one<T>(
        &mut self,
        address: &str,
        request: &Request<'_>,
        deadline: &Deadline,
        take: impl FnMut(&str, &mut protocol::Reply<'_>) -> Option<Result<T, answer::Failure>>,
    ) -> Result<T, Error> {
        self.tidy();
        self.cancel_map_query();
        let server = self.router.number_of(address);
        self.connect(server, deadline)?;
        self.exchange(server, request, deadline, take).map_err(|failure| failure.error)
    }

    /// Returns the slots of which a server says that it is the primary.
    fn own_slots(&mut self, address: &str, deadline: &Deadline) -> Result<BTreeSet<SlotId>, Error> {
        let take = |server: &str, reply: &mut protocol::Reply<'_>| {
            Some(answer::ranges(server, false, reply))
        };
        let ranges = self.ask_one(address, &Request::Keyrange, deadline, take)?;
        Ok(slots_of(&ranges, address))
    }
}

/// Returns the slots whose primary listens at `address`.
fn slots_of(ranges: &[Range], address: &str) -> BTreeSet<SlotId> {
    let address: Option<SocketAddr> = address.parse().ok();
    let map = Map::new(ranges, |range| usize::from(Some(range.server) == address));
    SlotId::all().filter(|slot| map.primary(slot.first_token()) == Some(1)).collect()
}

/// If `error` reports a damaged record, returns the damage's description and the server's cursor
/// after it.
fn resume_after_damage(error: &Error) -> Option<(String, String)> {
    let Error::Rejected { server, reason } = error else { return None };
    let (what, next) = reason.split_once("; on this connection, go on with ")?;
    Some((format!("{server}: {what}"), next.to_owned()))
}

/// Returns the position of a server's first range.
fn position(ranges: &[Range], server: SocketAddr) -> usize {
    ranges.iter().position(|range| range.server == server).unwrap_or(usize::MAX)
}
