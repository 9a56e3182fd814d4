//! The setting that lets a cache's writes be answered before their syncs (R137).

use serde::{Deserialize, Serialize};

/// When a write to a database is answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// When all copies have synced it.
    #[default]
    Synced,
    /// When all copies have given it to their kernels.
    Relaxed,
}

impl Durability {
    /// What a relaxed database can lose, as the end of a sentence for operators.
    pub const RISK: &str = "can lose the last 0.2 s of writes if all copies lose power";

    /// Returns the word for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Synced => "synced",
            Self::Relaxed => "relaxed",
        }
    }

    /// Parses that word, in any case.
    ///
    /// # Errors
    /// It is another word.
    pub fn parse(word: &[u8]) -> Result<Self, &'static str> {
        let mut all = [Self::Synced, Self::Relaxed].into_iter();
        all.find(|it| word.eq_ignore_ascii_case(it.name().as_bytes()))
            .ok_or("the durability must be synced or relaxed")
    }
}
