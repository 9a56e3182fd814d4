//! Backups and histories in S3: `rclone serve s3` on loopback, behind a stand-in that refuses and delays.

mod backups;
mod bucket;
mod histories;
