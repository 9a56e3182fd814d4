//! The newest request of each client, so that a repeated request is answered and not done twice (R24).

use crate::lsn::Lsn;
use crate::slot_id::SlotId;
use crate::store::Store;
use crate::write::Request;

impl Store {
    /// Returns the client's newest published request in the slot, and its lsn. It is remembered when its key is overwritten, and after merges and
    /// restarts.
    #[must_use]
    pub fn request(&self, slot: SlotId, client: u64) -> Option<(Request, Lsn)> {
        self.engine.keydir.lock(slot).requests.get(client)
    }

    /// Returns the newest request of each of the slot's clients, by client, as another server's copy needs them
    /// ([`Write::request`](crate::Write::request)).
    ///
    /// An entry goes when the client has a newer one, when it is [forgotten](Self::forget_request), and when the slot's
    /// [request floor](Self::set_request_floors) has passed its lsn. To let entries go by time, note the slot's newest
    /// lsn now and then, and make it the floor when the time has passed.
    #[must_use]
    pub fn requests(&self, slot: SlotId) -> Vec<(Request, Lsn)> {
        self.engine.keydir.lock(slot).requests.iter().collect()
    }

    /// Returns how many clients the slot remembers.
    #[must_use]
    pub fn request_count(&self, slot: SlotId) -> usize {
        self.engine.keydir.lock(slot).requests.count()
    }

    /// Returns the slot's [request floor](Self::set_request_floors).
    #[must_use]
    pub fn request_floor(&self, slot: SlotId) -> Lsn {
        self.engine.keydir.lock(slot).requests.floor()
    }

    /// Forgets the newest request of a client. Returns whether there was one. The next opening may remember it again, if no merge has removed its
    /// record. That costs 40 bytes of memory and does no harm.
    pub fn forget_request(&self, slot: SlotId, client: u64) -> bool {
        let mut locked = self.engine.keydir.lock(slot);
        let was_known = locked.requests.get(client).is_some();
        let freed_in = locked.requests.forget(client);
        drop(locked);
        self.engine.count_dead_request(freed_in);
        was_known
    }
}
