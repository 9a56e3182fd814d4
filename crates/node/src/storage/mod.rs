//! What a server keeps on its disk, and when that is durable.

pub(crate) mod adapter;
pub(crate) mod backups;
pub mod descriptors;
pub(crate) mod disk_watch;
pub(crate) mod immediate_commits;
pub(crate) mod metadata;
pub(crate) mod pending_pages;
pub(crate) mod sweeper;
pub(crate) mod sync;
pub(crate) mod unsynced_replies;
