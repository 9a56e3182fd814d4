//! The *news*: the file `.newest`, from which a follower learns of a history's new files without
//! listing the folder (R206).
//!
//! ```text
//! NAME        a line for the newest base, and for each of the last files
//! end
//! ```
//!
//! This is the only file of a history that is ever replaced, and it is only a hint: it may be
//! missing, truncated or outdated. It names only files that have arrived completely.

use std::collections::BTreeSet;

use super::name::FileName;

/// The last line, which shows that the file is complete.
const END: &str = "end\n";

/// The names of a history's newest files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct News(pub BTreeSet<FileName>);

impl News {
    /// The name of the file.
    pub const NAME: &str = ".newest";

    /// How many of the newest files are named. A follower that misses more files than this between
    /// polls needs a listing.
    pub(crate) const FILE_COUNT: usize = 32;

    /// Parses the file. Returns `None` if it is truncated or damaged.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let lines = str::from_utf8(bytes).ok()?.strip_suffix(END)?.lines();
        lines.map(FileName::parse).collect::<Option<_>>().map(Self)
    }

    /// Returns the contents of the file.
    #[must_use]
    pub fn to_text(&self) -> String {
        self.0.iter().map(|name| format!("{name}\n")).collect::<String>() + END
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::Kind;

    #[test]
    fn a_truncated_news_file_is_rejected_r206() {
        let name = |number| FileName { chain: 1, number, kind: Kind::RestorePoint { time_ms: 2 } };
        let news = News([3, 4].map(name).into());
        let text = news.to_text();
        assert_eq!(News::parse(text.as_bytes()), Some(news));
        assert!((0..text.len()).all(|len| News::parse(&text.as_bytes()[..len]).is_none()));
    }
}
