//! Lists the folders `aside-<seconds>` in the data folder, so that the ECS's status can name them.
//!
//! Only an operator deletes such a folder, and may do so at any time. So the list is never cached.

use std::fs;
use std::path::Path;

/// The maximum number of folders in a list; the oldest are listed. Each incident creates one
/// folder.
const FOLDER_COUNT_MAX: usize = 1000;

/// Returns `name:bytes` for each `aside-<seconds>` folder in `dir`, separated by commas. Returns
/// `-` if there is none, and `unknown` if `dir` cannot be read.
#[must_use]
pub fn list(dir: &Path) -> String {
    let Ok(entries) = fs::read_dir(dir) else { return "unknown".to_owned() };
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<String> = names.filter(|name| is_aside(name)).collect();
    names.sort_unstable();
    let described = names.iter().filter_map(|name| {
        let len = files_len(&dir.join(name))?;
        Some(format!("{name}:{len}"))
    });
    let described: Vec<String> = described.take(FOLDER_COUNT_MAX).collect();
    if described.is_empty() { "-".to_owned() } else { described.join(",") }
}

/// Returns whether `name` has the form `aside-<seconds>`.
pub(crate) fn is_aside(name: &str) -> bool {
    name.strip_prefix("aside-").is_some_and(|seconds| seconds.parse::<u64>().is_ok())
}

/// Returns the total size of the files in a folder, or `None` if `folder` is not a folder.
fn files_len(folder: &Path) -> Option<u64> {
    let files = fs::read_dir(folder).ok()?.flatten().filter_map(|entry| entry.metadata().ok());
    Some(files.filter(fs::Metadata::is_file).map(|file| file.len()).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_aside_folders_are_listed_oldest_first_and_up_to_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        assert_eq!(list(dir.path()), "-");
        assert_eq!(list(&path("missing")), "unknown");

        for name in ["aside-20", "aside-10", "aside-x", "cluster"] {
            fs::create_dir(path(name)).unwrap();
        }
        for (name, len) in [("aside-10/a", 3), ("aside-10/b", 4), ("aside-30", 5)] {
            fs::write(path(name), vec![0; len]).unwrap();
        }
        assert_eq!(list(dir.path()), "aside-10:7,aside-20:0");

        for number in 1..FOLDER_COUNT_MAX {
            fs::create_dir(path(&format!("aside-3{number}"))).unwrap();
        }
        assert_eq!(list(dir.path()).split(',').count(), FOLDER_COUNT_MAX);
    }
}
