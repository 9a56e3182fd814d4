//! `backup --keep-count`: deletes old backups after a good one, in a folder or at a remote (R168).

use std::path::Path;
use std::{fs, io};

use remote::Listed;
use remote::backups::{Series, retention};

use terminal::exit_status::{Status, complain};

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
    /// Deletes what is obsolete among `files`. The new backup is saved, so a failure is a warning.
    pub(super) fn apply(
        &self,
        files: &[Listed],
        new: &Listed,
        series: Series<'_>,
        delete: impl FnOnce(&[String]) -> io::Result<()>,
    ) {
        let Some(kept_count) = self.keep_count else { return };
        let decided = retention(files, new, series, kept_count);
        for warning in &decided.warnings {
            complain(&format!("warning: {warning}"));
        }
        if let Err(error) = delete(&decided.obsolete) {
            complain(&format!("warning: old files stay: {error}"));
        }
    }

    /// Has `back_up` write a backup to `path`, and then deletes the obsolete ones beside it.
    pub(crate) fn around(
        &self,
        path: &Path,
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
            self.apply_beside(path);
        }
        Ok(status)
    }

    fn apply_beside(&self, path: &Path) {
        let Some(prefix) = &self.series else { return };
        let folder =
            path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let files = match files_in(folder) {
            Ok(files) => files,
            Err(error) => return complain(&format!("warning: old files stay: {error}")),
        };
        let Some(new) = files.iter().find(|it| path.ends_with(&it.name)) else { return };
        self.apply(&files, new, Series::Prefixed(prefix), |names| {
            names.iter().try_for_each(|name| fs::remove_file(folder.join(name)))
        });
    }
}

fn files_in(folder: &Path) -> io::Result<Vec<Listed>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = fs::metadata(entry.path()).ok().filter(fs::Metadata::is_file);
        if let (Ok(name), Some(metadata)) = (entry.file_name().into_string(), metadata) {
            files.push(Listed { name, len: metadata.len() });
        }
    }
    Ok(files)
}
