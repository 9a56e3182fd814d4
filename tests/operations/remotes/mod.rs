//! Backups and histories in S3: `rclone serve s3` on loopback, behind a stand-in that refuses and delays.

mod backends;
mod backups;
mod bucket;
mod histories;
mod owners;
pub(super) mod shipping;
