//! Tests of backups and histories in S3. The bucket is `rclone serve s3` on loopback, behind a
//! proxy that can refuse and delay requests.

mod backends;
mod backups;
mod bucket;
mod histories;
mod owners;
pub(super) mod shipping;
