//! The supported file formats, and how a file's name selects one.

use std::path::Path;

use clap::ValueEnum;

/// How entries are written in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// A line `put KEY VALUE` for each entry.
    Put,
    /// Comma-separated values. Semicolons and tabs are recognised too.
    Csv,
    /// Values separated by tabs.
    Tsv,
    /// A JSON object in each line.
    Jsonl,
    /// A dump of Redis or Valkey.
    Rdb,
}

impl Format {
    /// Returns the format that a file's extension implies. Any other name, including `-`, means
    /// `put` lines.
    pub fn of(path: &Path) -> Self {
        match extension_of(path).as_str() {
            "csv" => Self::Csv,
            "tsv" | "tab" => Self::Tsv,
            "jsonl" | "ndjson" | "json" => Self::Jsonl,
            "rdb" => Self::Rdb,
            _ => Self::Put,
        }
    }

    /// Returns whether a file's extension implies a well-known format that is not supported.
    pub fn is_foreign(path: &Path) -> bool {
        let archives = ["gz", "tgz", "bz2", "xz", "zst", "lz4", "zip", "7z", "tar"];
        let documents = ["xls", "xlsx", "ods", "xml", "yaml", "yml", "parquet", "sql", "aof"];
        let extension = extension_of(path);
        archives.contains(&extension.as_str()) || documents.contains(&extension.as_str())
    }
}

fn extension_of(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}
