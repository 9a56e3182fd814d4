//! `backup --keep-count`: deletes old backups after a successful one, in a folder or at a remote
//! (R168).

use std::fs::{self, File};
use std::io;
use std::path::Path;

use remote::Listed;
use remote::backups::{Series, retention};
use remote::owners::{Shelf, Writer};
use terminal::exit_status::{Status, complain};
use transfer::backups::local_backups::{folder_of, name_of, shelf_beside};
use transfer::backups::pull::writer_of;
use transfer::formats::backup_file::BackupReader;

/// The options that delete old backups.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(multiple = true, conflicts_with_all = ["cluster", "no_confirm", "confirm", "end_history", "folder", "follow"])]
pub(crate) struct KeepArgs {
    /// After a good backup, keep so many, itself included, and delete the older ones. The newest of those that is over twice as large stays too [default: all stay].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) keep_count: Option<u32>,
    /// With --keep-count: count and delete the backups whose names begin with this and a digit. --to and --name need it [default: those that are named by their time].
    #[arg(long, value_name = "PREFIX", requires = "keep_count")]
    pub(crate) series: Option<String>,
}

impl KeepArgs {
    /// Deletes the obsolete backups in `shelf`, the listing of a backup folder. Returns the labels
    /// (files that name a backup's owner) that are no longer needed. The new backup is already
    /// saved, so a failure is only a warning.
    pub(super) fn apply(
        &self,
        shelf: &Shelf,
        new: &Listed,
        writer: Writer<'_>,
        series: Series<'_>,
        delete: impl FnOnce(&[String]) -> io::Result<()>,
    ) -> Vec<String> {
        let Some(kept_count) = self.keep_count else { return Vec::new() };
        let decided = retention(shelf, new, writer, series, kept_count);
        for warning in &decided.warnings {
            complain(&format!("warning: {warning}"));
        }
        if let Err(error) = delete(&decided.obsolete) {
            complain(&format!("warning: old files stay: {error}"));
            return Vec::new();
        }
        decided.labels
    }

    /// Calls `back_up` to write a backup to `path`, and then deletes the obsolete backups beside
    /// it.
    pub(crate) fn around(
        &self,
        path: &Path,
        named_stores: &[u128],
        back_up: impl FnOnce() -> io::Result<Status>,
    ) -> io::Result<Status> {
        let is_file = path != Path::new("-") && (path.is_file() || !path.exists());
        if self.keep_count.is_some() && (self.series.is_none() || !is_file) {
            complain(
                &"--keep-count with --to needs a file, and --series to say what may be deleted",
            );
            return Ok(Status::Usage);
        }
        let status = back_up()?;
        if status == Status::Done {
            self.apply_beside(path, named_stores)
                .unwrap_or_else(|error| complain(&format!("warning: old files stay: {error}")));
        }
        Ok(status)
    }

    fn apply_beside(&self, path: &Path, named_stores: &[u128]) -> io::Result<()> {
        let Some(prefix) = &self.series else { return Ok(()) };
        let folder = folder_of(path);
        let shelf = shelf_beside(path, prefix)?;
        let new = Listed { name: name_of(path), len: fs::metadata(path)?.len() };
        let contents = BackupReader::open(File::open(path)?)?.contents;
        let writer = writer_of(&contents, named_stores);
        self.apply(&shelf, &new, writer, Series::Prefixed(prefix), |names| {
            names.iter().try_for_each(|name| fs::remove_file(folder.join(name)))
        });
        Ok(())
    }
}
