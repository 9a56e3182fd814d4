//! Counts and times, and the answers to questions about this server and its cluster.

pub mod failed_requests;
pub mod latencies;
pub(crate) mod merge_report;
pub(crate) mod queries;
pub mod request_counts;
pub mod sync_times;
