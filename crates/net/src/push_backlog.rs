//! Counts the memory of the messages that wait for slow subscribers. A message that many of them
//! share counts once.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use client_memory::{Pool, SPARE};

/// The waiting messages of a listener's connections.
#[derive(Debug, Default)]
pub(crate) struct PushBacklog(Mutex<Messages>);

#[derive(Debug, Default)]
struct Messages {
    /// How many connections hold each message, by the message's address in memory.
    holder_counts: HashMap<usize, usize>,
    len: usize,
}

/// A message in one connection's outbox. If the message is counted in a backlog, dropping this
/// value removes it from the count.
#[derive(Debug)]
pub(crate) struct Push {
    pub(crate) message: Arc<[u8]>,
    backlog: Option<Arc<PushBacklog>>,
}

impl PushBacklog {
    fn lock(&self) -> MutexGuard<'_, Messages> {
        // Each change is one step that cannot panic, so the state is valid after a panic elsewhere.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the bytes of all counted messages.
    pub(crate) fn byte_len(&self) -> usize {
        self.lock().len
    }

    /// Counts a message for one more connection.
    pub(crate) fn count(self: &Arc<Self>, message: Arc<[u8]>) -> Push {
        let messages = &mut *self.lock();
        let holder_count = messages.holder_counts.entry(message.as_ptr().addr()).or_default();
        if *holder_count == 0 {
            messages.len += message.len();
            SPARE.add(Pool::Pushes, message.len());
        }
        *holder_count += 1;
        Push { message, backlog: Some(Arc::clone(self)) }
    }
}

impl Push {
    /// Returns a push that is not counted, because it fits into its connection's own allowance.
    pub(crate) fn uncounted(message: Arc<[u8]>) -> Self {
        Self { message, backlog: None }
    }
}

impl Drop for Push {
    fn drop(&mut self) {
        let Some(backlog) = &self.backlog else { return };
        let messages = &mut *backlog.lock();
        let address = self.message.as_ptr().addr();
        let Entry::Occupied(mut entry) = messages.holder_counts.entry(address) else { return };
        *entry.get_mut() -= 1;
        if *entry.get() == 0 {
            entry.remove();
            messages.len -= self.message.len();
            SPARE.remove(Pool::Pushes, self.message.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_message_counts_once_and_until_its_last_holder_has_sent_it() {
        let backlog = Arc::<PushBacklog>::default();
        let shared: Arc<[u8]> = [0; 10].into();
        let mut pushes = vec![backlog.count(Arc::clone(&shared)), backlog.count(shared)];
        pushes.push(backlog.count([0; 5].into()));
        for len in [15, 10, 10, 0] {
            assert_eq!(backlog.byte_len(), len);
            pushes.pop();
        }
    }
}
