//! All keys, part by part: what `SCAN` and its like are made of.
//!
//! A position is the first 52 bits of a key's MD5, its place on the ring of tokens. So it means the same at every server and after a restart, and
//! fits into the numbers of all clients. A part has whole slots, and a part of a slot only if the slot is very large. Each slot's keys come from its
//! primary, which knows every acknowledged write.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bitcask::Lsn;
use cluster::{ServerId, SlotId};
use hashring::Token;
use resp::{Protocol, Reply, Writer, parse_integer, read_reply, write_request};

use super::super::host::Node;
use super::super::storage::engine_slot;
use super::links::Lane;
use super::routed::AGAIN;
use super::routing::{RETRY_MAX, RETRY_PAUSE};
use crate::redis::call::{Call, Failure, Outcome};
use crate::wall_clock::now_ms;

/// Bits of a position.
const POSITION_BITS: u32 = 52;

/// The position after the last one.
pub(super) const END: u64 = 1 << POSITION_BITS;

/// Most keys of a part from one slot. Larger slots are returned in several parts.
const SLOT_COUNT_MAX: usize = 10_000;

/// How long other servers have to answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Some successive keys.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) keys: Vec<Vec<u8>>,
    /// The position of the next part; zero is the end.
    pub(super) next: u64,
}

/// Returns the position of a key.
fn position_of(key: &[u8]) -> u64 {
    u64::try_from(Token::of_key(key).0 >> (u128::BITS - POSITION_BITS)).unwrap_or_default()
}

impl Node {
    /// Returns the part from a position on, from whatever server has it. It has about `count` keys, or whole slots.
    pub(super) fn part(self: &Arc<Self>, from: u64, count: usize) -> Outcome<Part> {
        let until = Instant::now() + RETRY_MAX;
        loop {
            if let Some(part) = self.part_here(from, count)? {
                return Ok(part);
            }
            let map = self.inspect(|core| core.machine.shared_map());
            let primary = self.slot_at(from).and_then(|slot| map.slot(slot).primary_id());
            if let Some(id) = primary.filter(|id| *id != self.id)
                && let Some(answer) =
                    self.ask(id, &[b"scan", text(from).as_bytes(), text(count).as_bytes()])
                && answer != AGAIN
            {
                return parse_part(&answer);
            }
            if Instant::now() >= until {
                return Err("TRYAGAIN the servers of some keys are changing".into());
            }
            thread::sleep(RETRY_PAUSE);
        }
    }

    /// Returns the part from a position on, as far as this server has it; `None` if it does not have the first slot.
    fn part_here(&self, from: u64, count: usize) -> Outcome<Option<Part>> {
        let slot_len = END / u64::from(self.welcome.slot_count);
        let (mut keys, mut position) = (Vec::new(), from);
        while position < END && keys.len() < count {
            let Some(slot) = self.slot_at(position) else { break };
            if !self.has_slot(slot) {
                return Ok((position > from).then_some(Part { keys, next: position }));
            }
            let end = (position / slot_len + 1) * slot_len;
            let stats = self.store.slot_stats(engine_slot(slot));
            if stats.is_none_or(|stats| stats.key_count == 0) {
                position = end;
                continue;
            }
            let mut found = self.keys_of(slot, position)?;
            position = end;
            if let Some((cut, _)) = found.get(SLOT_COUNT_MAX) {
                // Keys with the same position stay together.
                position = *cut;
                found.retain(|(at, _)| *at < position);
                // A cursor must not show the hash of a key that its user may not read, so it is as round as possible.
                let spare_bits = found.last().map_or(0, |(last, _)| (last ^ position).ilog2());
                position = position >> spare_bits << spare_bits;
            }
            if !self.has_slot(slot) {
                // It was lost meanwhile, so the keys may be old.
                return Ok(None);
            }
            keys.extend(found.into_iter().map(|(_, key)| key));
        }
        let next = if position >= END { 0 } else { position };
        Ok(Some(Part { keys, next }))
    }

    /// Returns whether this server returns the keys of a slot: as its primary, or alone.
    fn has_slot(&self, slot: SlotId) -> bool {
        let slot = engine_slot(slot);
        self.is_standalone() || self.is_primary(slot) && self.may_read(slot)
    }

    fn slot_at(&self, position: u64) -> Option<SlotId> {
        let slot_len = END / u64::from(self.welcome.slot_count);
        u16::try_from(position / slot_len).ok().and_then(SlotId::new)
    }

    /// Returns the keys of a slot that have a value, from a position on and in the order of their positions.
    fn keys_of(&self, slot: SlotId, from: u64) -> Outcome<Vec<(u64, Vec<u8>)>> {
        let unreadable = |error: bitcask::Error| Failure::from(format!("ERR {error}"));
        let now_ms = now_ms();
        let mut keys = Vec::new();
        for record in self.store.records(engine_slot(slot), Lsn::default()).map_err(unreadable)? {
            let record = record.map_err(unreadable)?;
            let is_alive =
                record.value.is_some() && record.expires_at_ms.is_none_or(|at| at > now_ms);
            let position = position_of(&record.key);
            if is_alive && position >= from {
                keys.push((position, record.key));
            }
        }
        keys.sort_unstable();
        Ok(keys)
    }

    /// Returns how many keys there are in the whole cluster. Some of them may have expired.
    pub(super) fn key_count(self: &Arc<Self>) -> usize {
        let own_count = self.own_key_count();
        let others = self.other_servers();
        let counts =
            others.into_iter().filter_map(|id| match read_reply(&self.ask(id, &[b"dbsize"])?) {
                Ok(Some((Reply::Integer(count), _))) => usize::try_from(count).ok(),
                _ => None,
            });
        own_count + counts.sum::<usize>()
    }

    /// Returns how many keys the slots have whose primary this server is.
    pub(super) fn own_key_count(&self) -> usize {
        if self.is_standalone() {
            return self.store.stats().key_count;
        }
        let map = self.inspect(|core| core.machine.shared_map());
        let own = map.slots().filter(|(_, slot)| slot.primary_id() == Some(self.id));
        let stats = own.filter_map(|(id, _)| self.store.slot_stats(engine_slot(id)));
        stats.map(|stats| stats.key_count).sum()
    }

    /// Returns the other servers of the ring.
    pub(super) fn other_servers(&self) -> Vec<ServerId> {
        if self.is_standalone() {
            return Vec::new();
        }
        let map = self.inspect(|core| core.machine.shared_map());
        let serving = map.servers().iter().filter(|(id, server)| {
            **id != self.id && server.standing == cluster::Standing::Serving
        });
        serving.map(|(id, _)| *id).collect()
    }

    /// Asks another server something that is not about one key. Returns its reply, unless the connection fails.
    pub(super) fn ask(self: &Arc<Self>, id: ServerId, words: &[&[u8]]) -> Option<Vec<u8>> {
        let map = self.inspect(|core| core.machine.shared_map());
        let address = &map.servers().get(&id)?.address;
        let mut request = Vec::new();
        let tag = [&b"@2:0:0"[..]];
        write_request(&mut request, [&tag[..], words].concat());
        let answer = self.pass_on((id, address), (0, Lane::Reads), &request, 1);
        let until = Instant::now() + ANSWER_MAX;
        answer.wait(|| until.saturating_duration_since(Instant::now()), || false).pop()
    }

    /// Answers another server's question for a part.
    pub(super) fn answer_part(&self, call: &Call<'_>) -> Vec<u8> {
        let number = |index| parse_integer(call.arg(index)).and_then(|n| u64::try_from(n).ok());
        let count = number(2).and_then(|count| usize::try_from(count).ok());
        let (Some(from), Some(count)) = (number(1), count) else { return AGAIN.to_vec() };
        let mut reply = Vec::new();
        let mut writer = Writer::new(&mut reply, Protocol::Resp2);
        match self.part_here(from, count) {
            Err(Failure(text)) => writer.error(text.as_bytes()),
            Ok(None) => return AGAIN.to_vec(),
            Ok(Some(part)) => {
                writer.array(part.keys.len() + 1);
                writer.bulk(text(part.next));
                part.keys.iter().for_each(|key| writer.bulk(key));
            }
        }
        reply
    }
}

fn text(number: impl ToString) -> String {
    number.to_string()
}

fn parse_part(answer: &[u8]) -> Outcome<Part> {
    let unreadable = || Failure::from("ERR another server's answer cannot be read");
    let items = match read_reply(answer) {
        Ok(Some((Reply::Array(items), _))) => items,
        Ok(Some((Reply::Error(text), _))) => {
            return Err(String::from_utf8_lossy(text).into_owned().into());
        }
        _ => return Err(unreadable()),
    };
    let mut texts = items.into_iter().map(|item| match item {
        Reply::Bulk(text) => Ok(text.to_vec()),
        _ => Err(unreadable()),
    });
    let next = texts.next().ok_or_else(unreadable)??;
    let next = parse_integer(&next).and_then(|next| u64::try_from(next).ok());
    Ok(Part { next: next.ok_or_else(unreadable)?, keys: texts.collect::<Outcome<_>>()? })
}
