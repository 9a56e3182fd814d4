//! Access to each client's newest request, so that a retried request is answered and not executed
//! twice (R24).

use crate::lsn::Lsn;
use crate::slot_id::SlotId;
use crate::store::Store;
use crate::write::Request;

impl Store {
    /// Returns the client's newest published request in the slot, and its lsn. The request is
    /// remembered even after its key is overwritten, and across merges and restarts.
    #[must_use]
    pub fn request(&self, slot: SlotId, client: u64) -> Option<(Request, Lsn)> {
        self.engine.keydir.lock(slot).requests.get(client)
    }

    /// Returns the newest request of each of the slot's clients, sorted by client. Another server's
    /// copy of the slot needs them ([`Write::request`](crate::Write::request)).
    ///
    /// A request is removed when its client has a newer one, when it is
    /// [forgotten](Self::forget_request), and when the slot's [request
    /// floor](Self::set_request_floors) passes its lsn. To expire requests by age, periodically
    /// note the slot's newest lsn, and make it the floor once that age is reached.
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

    /// Forgets a client's newest request. Returns whether there was one. Recovery may restore it,
    /// if no merge has removed its record. That costs 40 bytes of memory and does no harm.
    pub fn forget_request(&self, slot: SlotId, client: u64) -> bool {
        let mut locked = self.engine.keydir.lock(slot);
        let was_known = locked.requests.get(client).is_some();
        let freed_in = locked.requests.forget(client);
        drop(locked);
        self.engine.count_dead_request(freed_in);
        was_known
    }
}
