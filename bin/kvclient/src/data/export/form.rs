//! The options of an export: which data it writes, and in which format.

use std::os::unix::ffi::OsStrExt as _;

use transfer::connections::scope::Scope;
use transfer::formats::format::Format;
use transfer::inventory::gaps::Kind;
use transfer::inventory::own::Selection;
use transfer::keys::entry::Found;
use transfer::sinks::rdb_sink::Loader;

use super::ExportArgs;

/// The data and the format that the user has selected for an export.
#[derive(Clone, Copy, Debug)]
pub(super) struct Form<'a> {
    pub(super) scope: &'a Scope,
    pub(super) prefix: &'a [u8],
    pub(super) loader: Option<Loader>,
    pub(super) format: Format,
    pub(super) has_versions: bool,
    /// The parts that the user has asked to leave out.
    pub(super) without: &'a [Kind],
    /// Whether the user explicitly gave `--format put`. That asks only for the data that this
    /// format can hold.
    is_put_named: bool,
}

impl<'a> Form<'a> {
    pub(super) fn of(args: &'a ExportArgs, scope: &'a Scope) -> Self {
        Self {
            scope,
            prefix: args.prefix.as_bytes(),
            loader: args.load_into,
            format: args.format.unwrap_or(Format::of(&args.file)),
            has_versions: args.with_version,
            without: &args.without,
            is_put_named: args.format == Some(Format::Put),
        }
    }

    pub(super) fn wants(self, kind: Kind) -> bool {
        // With a prefix, the user wants only keys, and no functions, indexes or event settings.
        if !self.prefix.is_empty() && matches!(kind, Kind::Functions | Kind::Indexes | Kind::Events)
        {
            return false;
        }
        let is_content = !matches!(kind, Kind::Hidden | Kind::Snapshot);
        !(self.without.contains(&kind) || self.is_put_named && is_content)
    }

    /// Returns the selection of data that is checked before the export, to find what the format
    /// cannot hold.
    pub(super) fn selection(self) -> Selection<'a> {
        Selection {
            scope: self.scope,
            prefix: self.prefix,
            wanted: Kind::OF_EXPORTS.iter().copied().filter(|kind| self.wants(*kind)).collect(),
            held: match self.format {
                Format::Rdb => &[Kind::Functions],
                Format::Jsonl => &[Kind::Indexes],
                Format::Put | Format::Csv | Format::Tsv => &[],
            },
        }
    }

    /// Strips from a key the parts that the user has asked to leave out.
    pub(super) fn wanted_part(self, mut found: Found) -> Found {
        let (is_other_key, end) = match &mut found {
            Found::Piece(piece) => (true, &mut piece.end),
            Found::Entry(entry) => (entry.key.is_empty(), &mut entry.end),
            _ => return found,
        };
        if is_other_key && !self.wants(Kind::OtherKeys) {
            return Found::Nothing;
        }
        if !self.wants(Kind::Expiry) {
            *end = None;
        }
        found
    }
}
