//! Finds the memory limit of the process's control group (cgroup), in version 1 or 2.
//!
//! `/proc/self/cgroup` names the group, and `/proc/self/mountinfo` says where its hierarchy is
//! mounted. The limits of the group's parents apply too, but in a container the mount shows only a
//! part of the hierarchy. So the limits of all visible parents are read. Version 1 also reports the
//! lowest limit of the hidden parents, such as that of a task with several containers.

use std::fs;
use std::path::{Path, PathBuf};

/// The files that hold limits. `memory.high` counts as a limit, because above it the kernel slows a
/// process down until it is useless.
const LIMIT_FILES: [&str; 3] = ["memory.limit_in_bytes", "memory.max", "memory.high"];

/// Returns the lowest limit of this process's groups, in bytes.
#[must_use]
pub fn own_limit() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    lowest_limit(&groups, &mounts)
}

fn lowest_limit(groups: &str, mounts: &str) -> Option<u64> {
    let folders = mounts.lines().filter_map(|mount| group_folder(groups, mount));
    folders.filter_map(|(top, folder)| lowest_between(&top, &folder)).min()
}

/// Returns where a hierarchy with memory limits is mounted, and the process's folder in it.
fn group_folder(groups: &str, mount: &str) -> Option<(PathBuf, PathBuf)> {
    let (place, file_system) = mount.split_once(" - ")?;
    let mut place = place.split(' ').skip(3);
    let shown_group = place.next()?;
    let top = PathBuf::from(place.next()?.replace("\\040", " "));
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let is_version_2 = match file_system.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => true,
        ["cgroup", _, options] if has_memory(options) => false,
        _ => return None,
    };
    let group = groups.lines().find_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let is_wanted = if is_version_2 { controllers.is_empty() } else { has_memory(controllers) };
        is_wanted.then_some(Path::new(group))
    })?;
    let folder = top.join(group.strip_prefix(shown_group).ok()?);
    Some((top, folder))
}

/// Returns the lowest limit of a folder and its parents up to `top`. The word `max` means no limit.
fn lowest_between(top: &Path, folder: &Path) -> Option<u64> {
    let folders = folder.ancestors().take_while(|folder| folder.starts_with(top));
    let files = folders.flat_map(|folder| LIMIT_FILES.map(|name| folder.join(name)));
    let limits = files.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    limits.chain(hierarchical_limit(folder)).min()
}

fn hierarchical_limit(folder: &Path) -> Option<u64> {
    let figures = fs::read_to_string(folder.join("memory.stat")).ok()?;
    figures.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_the_own_group_and_its_parents_is_found_in_both_versions() {
        let top = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("v1/memory.limit_in_bytes", "9223372036854771712"),
            ("v1/a/memory.limit_in_bytes", "100"),
            ("v1/a/b/memory.limit_in_bytes", "200"),
            ("v1/task/c/memory.stat", "rss 1\nhierarchical_memory_limit 150\ntotal_rss 1"),
            ("v2/a/memory.max", "400"),
            ("v2/a/b/memory.max", "max"),
            ("v2/a/c/memory.high", "300"),
            ("v2/free/memory.max", "max"),
        ] {
            let path = top.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        }
        for (groups, shown, folder, file_system, expected) in [
            ("5:cpu:/x\n4:memory:/a/b\n0::/", "/", "v1", "cgroup cgroup rw,memory", Some(100)),
            ("4:memory:/a/b", "/a/b", "v1/a/b", "cgroup cgroup rw,memory", Some(200)),
            ("4:memory:/task/c", "/task/c", "v1/task/c", "cgroup cgroup rw,memory", Some(150)),
            ("4:memory:/a/b", "/", "v1", "cgroup cgroup rw,cpu", None),
            ("0::/a/b", "/", "v2", "cgroup2 cgroup2 rw", Some(400)),
            ("0::/a/c", "/", "v2", "cgroup2 cgroup2 rw", Some(300)),
            ("0::/", "/", "v2/a", "cgroup2 cgroup2 rw", Some(400)),
            ("0::/free", "/", "v2", "cgroup2 cgroup2 rw", None),
        ] {
            let folder = top.path().join(folder);
            let mount =
                format!("40 36 0:36 {shown} {} rw shared:9 - {file_system}", folder.display());
            assert_eq!(lowest_limit(groups, &mount), expected, "{groups}");
        }
    }
}
