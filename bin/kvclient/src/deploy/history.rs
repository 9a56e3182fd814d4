//! Names the folders in object storage that hold a deployment's history (continuous backup). When a
//! standby site is promoted, it records into a new folder beside the old one.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The separator between the first history's folder name and the number of a later history. A bare
/// number could collide with another cluster's folder, such as `shard-2` beside `shard-1`.
const SITE_SUFFIX: &str = "-site";

/// A folder in object storage, as rclone names it. It is safe to use unquoted in a shell or in
/// systemd.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct RemoteName(String);

/// The remote copy of a history.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct History {
    pub(super) remote: RemoteName,
    /// The public key of `backup.key`.
    pub(super) recipient: String,
}

impl RemoteName {
    /// Returns the name of the remote's section in `rclone.conf`.
    pub(super) fn section(&self) -> &str {
        self.0.split(':').next().unwrap_or_default()
    }

    /// Returns the sibling folder for the history of the site that is promoted next (R216).
    pub(super) fn successor(&self) -> Result<Self, String> {
        if !self.0.contains('/') {
            return Err(format!(
                "a promoted site records into a folder beside {self}, so give --remote a folder inside the bucket, such as {self}/history"
            ));
        }
        let numbered = self
            .0
            .rsplit_once(SITE_SUFFIX)
            .and_then(|(stem, number)| Some((stem, number.parse::<u64>().ok()?.checked_add(1)?)));
        let (stem, number) = numbered.unwrap_or((&self.0, 2));
        Ok(Self(format!("{stem}{SITE_SUFFIX}{number}")))
    }
}

impl FromStr for RemoteName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim_end_matches('/');
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-.:/".contains(letter);
        let has_both_parts = text
            .split_once(':')
            .is_some_and(|(section, path)| !section.is_empty() && !path.is_empty());
        if !has_both_parts || text.starts_with('-') || !text.chars().all(is_plain) {
            return Err(
                "expected a remote such as s3:bucket/history, of letters, digits and _-./".into()
            );
        }
        Ok(Self(text.to_owned()))
    }
}

impl TryFrom<String> for RemoteName {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl fmt::Display for RemoteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_promotion_gets_the_next_folder_in_the_same_bucket_r216() {
        for (remote, next) in [
            ("s3:bucket/history/", Some("s3:bucket/history-site2")),
            ("s3:bucket/history-site9", Some("s3:bucket/history-site10")),
            ("s3:bucket/shard-1", Some("s3:bucket/shard-1-site2")),
            ("s3:bucket-1/history", Some("s3:bucket-1/history-site2")),
            ("s3:bucket", None),
        ] {
            let found = remote.parse::<RemoteName>().unwrap().successor();
            assert_eq!(found.ok().map(|it| it.to_string()).as_deref(), next);
        }
    }
}
