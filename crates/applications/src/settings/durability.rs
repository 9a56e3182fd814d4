//! The durability setting, which lets a cache's writes be acknowledged before they are synced
//! (R137).

use serde::{Deserialize, Serialize};

/// When a write to a database is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Durability {
    /// After all copies have synced the write.
    #[default]
    Synced,
    /// After all copies have passed the write to their kernels.
    Relaxed,
}

impl Durability {
    /// What a relaxed database can lose, as the end of a sentence for operators.
    pub const RISK: &str = "can lose the last 0.2 s of writes if all copies lose power";

    /// Returns the durability's name: `synced` or `relaxed`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Synced => "synced",
            Self::Relaxed => "relaxed",
        }
    }

    /// Parses a durability's name, ignoring case.
    ///
    /// # Errors
    /// The word is neither `synced` nor `relaxed`.
    pub fn parse(word: &[u8]) -> Result<Self, &'static str> {
        let mut all = [Self::Synced, Self::Relaxed].into_iter();
        all.find(|it| word.eq_ignore_ascii_case(it.name().as_bytes()))
            .ok_or("the durability must be synced or relaxed")
    }
}
