//! Formatting helpers for the `cluster` commands: tables, progress bars, and short names for
//! servers.

use cluster::ServerId;
use cluster::coordinator::ServerStatus;
use indicatif::HumanBytes;

/// Minimum number of characters shown of a server's id. They are enough to tell servers apart at a
/// glance.
const SHORT_LEN: usize = 8;

/// Width of a progress bar, in columns.
const BAR_WIDTH: usize = 24;

/// Formats rows as a table under their headings, with two spaces between columns. Each heading
/// begins with `<` or `>`, which aligns its column left or right.
pub(crate) fn table(heads: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Vec<String> {
    let names = heads.iter().map(|head| head.trim_start_matches(['<', '>']).to_owned()).collect();
    let rows: Vec<Vec<String>> = std::iter::once(names).chain(rows).collect();
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..heads.len()).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(heads.iter().zip(&widths)).map(|(cell, (head, width))| {
            if head.starts_with('<') {
                format!("{cell:<width$}")
            } else {
                format!("{cell:>width$}")
            }
        });
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Appends a blank line and then `part` to `lines`, unless `part` is empty.
pub(crate) fn add_part(lines: &mut Vec<String>, part: impl IntoIterator<Item = String>) {
    let mut part = part.into_iter().peekable();
    if part.peek().is_some() {
        lines.push(String::new());
        lines.extend(part);
    }
}

/// Returns a progress bar that shows `done` out of `all`.
pub(super) fn bar(done: usize, all: usize) -> String {
    let filled = (done * BAR_WIDTH).checked_div(all).unwrap_or(BAR_WIDTH).min(BAR_WIDTH);
    let head = if filled < BAR_WIDTH { ">" } else { "" };
    let rest = BAR_WIDTH.saturating_sub(filled).saturating_sub(head.len());
    format!("[{}{head}{}]", "=".repeat(filled), " ".repeat(rest))
}

/// Formats `part` as a percentage of `whole`.
pub(crate) fn percent(part: usize, whole: usize) -> String {
    let tenths = (part * 1000 + whole / 2).checked_div(whole).unwrap_or_default();
    format!("{}.{} %", tenths / 10, tenths % 10)
}

/// Formats a length in bytes with a unit.
pub(super) fn bytes(len: u64) -> String {
    HumanBytes(len).to_string()
}

/// Formats how long ago a server or a node was last heard from.
pub(super) fn seen(is_seen: bool, silent_ms: Option<u64>) -> String {
    match silent_ms {
        _ if is_seen => "now".to_owned(),
        Some(ms) => format!("{} s ago", ms / 1000),
        None => "not yet".to_owned(),
    }
}

/// Short names for servers: prefixes of their ids, long enough to be unique.
#[derive(Debug)]
pub(super) struct Names {
    /// The number of characters in a name.
    len: usize,
}

impl Names {
    pub(super) fn new(servers: &[ServerStatus]) -> Self {
        let mut ids: Vec<String> = servers.iter().map(|server| server.id.to_string()).collect();
        ids.sort_unstable();
        let is_enough = |len: &usize| {
            let mut pairs = ids.iter().zip(ids.iter().skip(1));
            pairs.all(|(one, other)| one.get(..*len) != other.get(..*len))
        };
        Self { len: (SHORT_LEN..32).find(is_enough).unwrap_or(32) }
    }

    pub(super) fn of(&self, server: ServerId) -> String {
        server.to_string().chars().take(self.len).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_is_full_only_when_all_is_done() {
        assert_eq!(bar(0, 4096), "[>                       ]");
        assert_eq!(bar(2048, 4096), "[============>           ]");
        assert_eq!(bar(4095, 4096), "[=======================>]");
        assert_eq!(bar(4096, 4096), "[========================]");
        assert_eq!(bar(0, 0), "[========================]");
    }

    #[test]
    fn shares_are_rounded_to_tenths() {
        assert_eq!(percent(1, 3), "33.3 %");
        assert_eq!(percent(1365, 4096), "33.3 %");
        assert_eq!(percent(0, 0), "0.0 %");
        assert_eq!(percent(4096, 4096), "100.0 %");
    }
}
