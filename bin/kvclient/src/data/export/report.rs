//! Collects what an export has written and what it has left out, and reports both to the user.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::PathBuf;

use terminal::exit_status::{Status, complain};
use terminal::show;
use transfer::inventory::gaps::{Gap, Kind, option_without};
use transfer::inventory::own::Foreseen;

use super::form::Form;

/// The outcome of an export.
#[derive(Debug, Default)]
pub(crate) struct Exported {
    pub(super) status: Status,
    /// Error messages, and notes for the user.
    pub(super) remarks: Vec<String>,
    /// The report's last line, if something was written.
    pub(super) summary: Option<String>,
}

impl Exported {
    /// Prints the outcome on standard error, because standard output may carry the export itself.
    pub(crate) fn tell(self) -> Status {
        self.remarks.iter().for_each(|remark| complain(remark));
        self.summary.iter().for_each(|summary| drop(writeln!(io::stderr(), "{summary}")));
        self.status
    }

    pub(super) fn failed(status: Status, why: String) -> Self {
        Self { status, remarks: vec![why], summary: None }
    }
}

/// How many keys were written, and what was left out.
#[derive(Debug, Default)]
pub(super) struct Written {
    pub(super) count: u64,
    /// Data that the export cannot hold, and that the user has not asked to leave out.
    pub(super) gaps: Vec<Gap>,
    /// Descriptions of the data that could not be read.
    pub(super) unread: Vec<String>,
    pub(super) notes: Vec<String>,
    pub(super) outcome: Outcome,
}

/// Where the exported keys ended up.
#[derive(Debug, Default)]
pub(super) enum Outcome {
    /// In the file or pipe that the user has named.
    #[default]
    Delivered,
    /// In this separate file, because the export is incomplete.
    SetAside(PathBuf),
    Withheld,
}

impl Written {
    /// Adds the read failures that were known before the export began.
    pub(super) fn after(self, foreseen: &Foreseen) -> Self {
        Self { unread: [foreseen.unread.clone(), self.unread].concat(), ..self }
    }

    /// Returns the report of an export to `name`.
    pub(super) fn report(self, name: &str, form: Form<'_>) -> Exported {
        let omitted = self.gaps.iter().map(|gap| &gap.what);
        let lacking: Vec<_> =
            omitted.chain(&self.unread).map(|what| format!("not exported: {what}")).collect();
        let status = if lacking.is_empty() { Status::Done } else { Status::Refused };
        let mut remarks = [self.notes, lacking].concat();
        remarks.extend(advice(&self.gaps, form.without));
        let records = show::count(self.count, "record");
        let summary = match self.outcome {
            Outcome::Delivered if status == Status::Done => format!("exported {records} to {name}"),
            Outcome::Delivered => format!("exported {records} to {name}, which is not all"),
            Outcome::SetAside(path) => {
                format!("exported {records} to {}, and nothing to {name}", path.display())
            }
            Outcome::Withheld => format!("nothing was written to {name}"),
        };
        Exported { status, remarks, summary: Some(summary) }
    }
}

/// Advises how to export the missing data, or how to leave it out. `asked` lists the parts that
/// `--without` already names.
fn advice(gaps: &[Gap], asked: &[Kind]) -> Option<String> {
    let option = option_without(asked, gaps)?;
    let kinds: BTreeSet<Kind> = gaps.iter().map(|gap| gap.kind).collect();
    let remedies: Vec<&str> = kinds.into_iter().filter_map(remedy).collect();
    Some(format!("{}. To export only the rest, add {option}", remedies.join("; ")))
}

/// Returns advice on how to save data of this kind.
fn remedy(kind: Kind) -> Option<&'static str> {
    Some(match kind {
        Kind::Applications => "--app NAME exports an application, and `backup --to` saves all",
        Kind::Functions => "a file named .rdb holds functions, except for Redis 6",
        Kind::Indexes => "a file named .jsonl holds indexes",
        Kind::OtherKeys => "a file named .jsonl or .rdb holds all keys",
        Kind::Expiry => "a file named .csv, .tsv, .jsonl or .rdb holds expiry times",
        Kind::Hidden => "a user with `admin` and `read`, and without db=, exports everything",
        Kind::Events => "a backup holds the settings",
        Kind::Databases | Kind::Snapshot => return None,
    })
}
