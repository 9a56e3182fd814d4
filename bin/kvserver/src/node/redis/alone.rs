//! Commands for several keys on a server alone: everything happens at one moment, as in Redis.
//!
//! The command runs while this thread has the machine's lock, so no write comes between. Its changes are appended as one group, which
//! a crash leaves whole or not at all. Values are read before the lock is taken, so that they are in memory when they are needed.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster::{Current, Entry, Refusal, Storage as _, Write};
use hashring::Token;
use net::{LARGE_REPLY_LEN, Replies};

use super::super::clock;
use super::super::host::Node;
use super::super::machine::Core;
use super::super::storage::engine_slot;
use super::replies::{UNKNOWN, error_reply, refusal_text};
use crate::redis::call::{Failure, Keyspace, Outcome};
use crate::redis::change::Written;
use crate::redis::keyspace::REPLY_LEN_MAX;
use crate::redis::overlay::{Overlay, Source};
use crate::redis::read_cache::{CACHED_LEN_MIN, ReadCache};
use crate::redis::script;
use resp::{Protocol, Writer};

/// Most bytes of values that change at one moment.
const CHANGES_LEN_MAX: usize = 512 << 20;

/// A watched key, and its newest record: also a deletion, so that a value that came and went is noticed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Watched {
    key: Vec<u8>,
    newest: Option<Entry>,
}

/// The present values, while the machine is locked.
struct LockedKeys<'a> {
    core: &'a mut Core,
    node: &'a Node,
}

impl Source for LockedKeys<'_> {
    fn read(&mut self, key: &[u8], look: &mut dyn FnMut(Option<Current<'_>>)) -> Outcome<()> {
        let slot = self.node.slot_of(Token::of_key(key));
        if self.node.unsynced_replies.as_ref().is_some_and(|unsynced| unsynced.has_lost_write(slot))
        {
            return Err(refusal_text(&Refusal::Broken).into());
        }
        match self.core.look_at(slot, key, look) {
            true => Ok(()),
            false => Err("ERR the value cannot be read; the server's log says where".into()),
        }
    }
}

impl Node {
    /// Runs `work` on all keys at one moment. Returns its reply, and the position up to which the log must be synced before it is sent.
    pub(super) fn run_alone(
        self: &Arc<Self>,
        (watched, protocol): (&[Watched], Protocol),
        work: impl FnOnce(&mut dyn Keyspace) -> Vec<u8>,
    ) -> (Vec<u8>, Option<u64>) {
        let (mut reply, mut is_refused) = (Vec::new(), false);
        let effects = Self::step(self.lock(), |core| {
            // The inbox may hold earlier requests of this connection.
            self.inbox.deliver_to(core);
            if !watched.iter().all(|watched| *watched == self.watch_in(core, &watched.key)) {
                return Writer::new(&mut reply, protocol).null_array();
            }
            let source = ReadCache::new(LockedKeys { core, node: self });
            let mut overlay = Overlay::new(source, CHANGES_LEN_MAX);
            reply = script::share_time(|| work(&mut overlay));
            let changes = overlay.into_changes();
            if let Err(Failure(text)) = self.commit(changes, core) {
                (reply, is_refused) = (error_reply(&text), true);
            }
        });
        if effects.is_lost && !is_refused {
            // A change was staged, and could not be written then.
            reply = error_reply(UNKNOWN);
        }
        let position = effects.unsynced;
        self.carry_out(effects);
        self.serve_inbox();
        (reply, position)
    }

    /// Returns the present state of a key, to find out later whether it has changed.
    pub(super) fn watch(&self, key: &[u8]) -> Watched {
        self.inspect(|core| self.watch_in(core, key))
    }

    fn watch_in(&self, core: &Core, key: &[u8]) -> Watched {
        let newest = core.storage.newest(self.slot_of(Token::of_key(key)), key);
        Watched { key: key.to_vec(), newest }
    }

    /// Reads values, so that they are in memory. If they are large together, waits first for memory for a reply with all of them.
    /// Returns `false` if the client is gone meanwhile.
    pub(super) fn fetch(
        &self,
        keys: impl Iterator<Item = impl AsRef<[u8]>>,
        replies: &mut Replies,
    ) -> bool {
        let keys: Vec<_> =
            keys.map(|key| (self.slot_of(Token::of_key(key.as_ref())), key)).collect();
        let len: usize = keys.iter().map(|(slot, key)| self.record_len(*slot, key.as_ref())).sum();
        if len >= LARGE_REPLY_LEN && !replies.claim(len.min(REPLY_LEN_MAX)) {
            return false;
        }
        let (mut buf, mut large) = (Vec::new(), BTreeSet::new());
        for (slot, key) in &keys {
            let key = key.as_ref();
            if large.contains(key) {
                continue;
            }
            // An error shows when the value is needed.
            if let Ok(Some(found)) = self.store.get(engine_slot(*slot), key, &mut buf)
                && found.value.len() >= CACHED_LEN_MIN
            {
                large.insert(key);
            }
        }
        true
    }

    fn commit(
        &self,
        changes: std::collections::BTreeMap<Vec<u8>, Written>,
        core: &mut Core,
    ) -> Outcome<()> {
        let writes: Vec<_> = changes
            .iter()
            .map(|(key, written)| {
                let value = written.as_ref().map(|(value, _)| value.as_slice());
                let expires_at_ms = written.as_ref().and_then(|(_, expires_at_ms)| *expires_at_ms);
                let write = Write { key, value, expires_at_ms, condition: None, request: None };
                (self.slot_of(Token::of_key(key)), write)
            })
            .collect();
        let had_failed = core.storage.has_failed();
        core.commit_all(clock::now(), &writes).map_err(|refusal| match refusal {
            // Some of it may be in the log, and count after a restart (R11).
            Refusal::Broken if !had_failed => UNKNOWN.into(),
            refusal => refusal_text(&refusal).into(),
        })
    }
}
