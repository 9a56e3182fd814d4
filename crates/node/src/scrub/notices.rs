//! Logs the state machine's findings about this server's copies (R81, R100 to R103).

use cluster::Notice;

use super::findings::describe;
use crate::node::Node;
use crate::storage::conversions::engine_slot;

impl Node {
    pub(crate) fn log_notice(&self, notice: &Notice) {
        match notice {
            Notice::Outdated(count) => log::warn!(
                "this server lacks acknowledged writes in {count} slots, as if its disk was restored from an image. It gets them from the others"
            ),
            Notice::Waiting(grace) => log::info!(
                "after its start this server serves no slot alone until the others are back, or for {} ms",
                grace.as_millis()
            ),
            Notice::Unfinished(count) => log::error!(
                "this server's folder is an old image, from before it had finished copying {count} slots. It does not serve them until their other servers are back, or until `cluster leave` names those"
            ),
            Notice::Ahead(count) => log::warn!(
                "this server has acknowledged writes in {count} slots that their primaries lack, and keeps its copies"
            ),
            Notice::Leftovers(count) => log::warn!(
                "this server has set aside its last writes in {count} slots, which their restarted primaries lack. No client was told that they were done, unless those servers were restored from images"
            ),
            Notice::GivingWay(count) => {
                log::warn!("this server gives {count} slots to a server with a better copy");
            }
            Notice::Differs(count) => log::error!(
                "the copies of {count} slots differ from their primaries': see `kvclient cluster status`"
            ),
            Notice::Discarded(count) => {
                log::warn!("the wrong copies of {count} slots are dropped, and are copied anew");
            }
            Notice::MayBeDeleted(slot, name) => log::error!(
                "{} may be a deleted value that has come back: all members had damage, and not all had this value",
                describe(&self.store, engine_slot(*slot), name)
            ),
            _ => {}
        }
    }
}
