//! Reports a server's damage and the progress of its scrub, for `info` and
//! `kvclient cluster verify`.

use std::sync::Arc;

use cluster::{Event, Verification};
use serde::{Deserialize, Serialize};

use crate::node::Node;

/// The progress and the result of `kvclient cluster verify` at one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct VerifyReport {
    /// A number that changes when the server restarts, which ends the verification.
    pub run_id: u64,
    /// Whether the scrub is still reading, or a damaged file is still being inspected.
    pub is_reading: bool,
    /// The bytes that the scrub has read.
    pub read_bytes: u64,
    /// The bytes that the scrub has to read.
    pub total_bytes: u64,
    /// The files that the scrub could not read or rewrite, for a reason other than damage.
    pub skipped_files: usize,
    /// The comparison of the server's replicas.
    pub comparison: Verification,
    /// The files that have damage now. At least 1 while `has_unnamed_damage` is set.
    pub damaged_files: usize,
    /// The records that cannot be read now.
    pub damaged_records: usize,
    /// Whether damage may have destroyed records whose keys are unknown.
    pub has_unnamed_damage: bool,
    /// The damaged files that were found since the server's start.
    pub damage_found: u64,
    /// The records that were repaired since the server's start.
    pub records_repaired: u64,
}

impl Node {
    /// Begins a scrub, and a comparison of this server's replicas with their primaries. Returns the
    /// report as it was before they began.
    pub fn begin_verifying(self: &Arc<Self>) -> VerifyReport {
        let before = self.verify_report();
        self.scrub.progress().is_requested = true;
        self.handle(Event::Verify);
        before
    }

    /// Returns the progress of the scrub and of the comparison.
    pub fn verify_report(&self) -> VerifyReport {
        let progress = *self.scrub.progress();
        let is_reading =
            progress.is_requested || progress.is_running || self.store.has_suspect_files();
        let comparison = || self.inspect(|core| core.machine().verification().clone());
        let counts = self.store.damage_counts();
        VerifyReport {
            run_id: self.run_id,
            is_reading,
            read_bytes: if progress.is_requested { 0 } else { progress.done_len },
            total_bytes: progress.total_len,
            skipped_files: progress.failed_count,
            comparison: comparison(),
            damaged_files: counts.file_count.max(counts.has_unnamed.into()),
            damaged_records: counts.record_count,
            has_unnamed_damage: counts.has_unnamed,
            damage_found: counts.found_count,
            records_repaired: counts.repaired_count,
        }
    }

    /// Returns the metrics for `info`.
    pub(crate) fn damage_metrics(&self) -> [(&'static str, String); 7] {
        let counts = self.store.damage_counts();
        let progress = *self.scrub.progress();
        let yes_or_no = |is_so| if is_so { "yes" } else { "no" }.to_owned();
        [
            ("damaged_records", counts.record_count.to_string()),
            ("damage_unnamed", yes_or_no(counts.has_unnamed)),
            ("damage_found", counts.found_count.to_string()),
            ("records_repaired", counts.repaired_count.to_string()),
            ("scrubbing", yes_or_no(progress.is_running)),
            ("scrubbed_bytes", progress.scrubbed_len.to_string()),
            ("last_scrub_at_s", progress.ended_at_s.map_or("none".to_owned(), |it| it.to_string())),
        ]
    }
}
