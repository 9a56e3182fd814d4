//! Tests the manual's commands for remotes, with a local folder as rclone's remote. `remotes/`
//! tests S3.

use harness::binaries::{binary, top};
use harness::resp::Resp;
use harness::{Ended, Server, folder, has_command, run, skip};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};
use tempfile::TempDir;

use super::remotes::shipping::ship;

const BACK_UP: &str = "kvclient backup --remote";
const FETCH: &str = "kvclient fetch";

const OLD_BACKUPS: [&str; 2] =
    ["20010101T000000Z.backup.zst.age", "20020101T000000Z.backup.zst.age"];

/// Returns the manual's command that begins with `start`, adapted to use the folder `remote`.
fn from_guide(start: &str) -> String {
    let pages = ["docs/guide/back-up.md", "docs/reference/backups.md"];
    let guide = pages.map(|page| fs::read_to_string(top().join(page)).unwrap()).concat();
    let line =
        guide.lines().filter_map(|it| it.strip_prefix("$ ")).find(|it| it.starts_with(start));
    let line = line.unwrap().replace("s3:bucket/ringcask", "./remote").replace(" 14", " 2");
    line.replace("s3:bucket/history", "./remote")
}

/// Returns a shell command that runs in `home`, with `home` first in its `PATH`.
fn shell(home: &Path, server: &Server, line: &str) -> Command {
    let programs = binary("kvclient").parent().unwrap().display();
    let mut command = Command::new("bash");
    command.args(["-o", "pipefail", "-c", line]).current_dir(home);
    command.env("PATH", format!("{}:{programs}:{}", home.display(), env::var("PATH").unwrap()));
    command.env("RINGCASK_SERVERS", server.address().to_string());
    command.env("RCLONE_CONFIG", "/dev/null");
    command
}

/// Returns the sorted names in a folder, except hidden ones.
fn names_in(folder: &Path) -> Vec<String> {
    let files = fs::read_dir(folder).unwrap();
    let mut names: Vec<_> =
        files.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    names.retain(|name| !name.starts_with('.'));
    names.sort();
    names
}

fn write_script(path: &Path, lines: &str) {
    fs::write(path, format!("#!/bin/sh\n{lines}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// An empty server, and a folder with a key and a remote.
struct Site {
    server: Server,
    home: TempDir,
}

impl Site {
    /// Returns a site whose remote has backups of these years and sizes, or `None` if the tools are
    /// not installed.
    fn with_backups(backups: &[(u32, u64)]) -> Option<Self> {
        if !["rclone", "age", "zstd"].into_iter().all(has_command) {
            skip("the recipe needs rclone, age and zstd");
            return None;
        }
        let site = Self { server: Server::start(&["--sync", "never"]), home: folder() };
        for (year, len) in backups {
            fs::create_dir_all(site.remote()).unwrap();
            let file = fs::File::create(site.remote().join(name_of(*year))).unwrap();
            file.set_len(*len).unwrap();
        }
        site.run("age-keygen").succeeded();
        Some(site)
    }

    fn remote(&self) -> PathBuf {
        self.home.path().join("remote")
    }

    /// Runs the guide's command that begins with `start`.
    fn run(&self, start: &str) -> Ended {
        run(&mut shell(self.home.path(), &self.server, &from_guide(start)))
    }

    /// Wraps `rclone` in a script that runs `lines` before the real program.
    fn wrap_rclone(&self, lines: &str) {
        let real = "PATH=${PATH#*:} exec rclone \"$@\"";
        write_script(&self.home.path().join("rclone"), &format!("{lines}\n{real}"));
    }
}

fn name_of(year: u32) -> String {
    format!("{year}0101T000000Z.backup.zst.age")
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn pruning_keeps_the_new_backup_and_the_newest_one_that_is_over_twice_as_large() {
    // As adapted for this test, the guide's command keeps two backups.
    for (before, kept, warning) in [
        (&[(2001, 9000), (2002, 9000), (2003, 100), (2004, 100)][..], &[2002, 2004][..], "twice"),
        (&[(2998, 100), (2999, 100)], &[2999], "sorts after the new backup"),
    ] {
        let Some(site) = Site::with_backups(before) else { return };
        let said = site.run(BACK_UP).succeeded().stderr;
        assert!(said.contains(warning), "{said}");
        let is_old = |name: &String| before.iter().any(|(year, _)| name_of(*year) == *name);
        let (old, new): (Vec<_>, Vec<_>) = names_in(&site.remote()).into_iter().partition(is_old);
        assert_eq!((old, new.len()), (kept.iter().copied().map(name_of).collect(), 1));
    }
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn the_servers_learn_of_a_backup_only_once_it_is_stored() {
    let Some(site) = Site::with_backups(&[]) else { return };
    let is_noted = || !site.server.ask("info").contains("last_backup_at_s none");
    for failure in ["[ $1 != rcat ] || { cat >/dev/null; exit 1; }", "[ $1 != moveto ] || exit 1"] {
        site.wrap_rclone(failure);
        assert_eq!(site.run(BACK_UP).code(), 1);
        assert!(!is_noted(), "{failure}");
    }
    site.wrap_rclone("");
    site.run(BACK_UP).succeeded();
    assert!(is_noted());
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn the_chunks_for_s3_hold_625_gib_or_four_times_the_largest_backup() {
    for (backups, chunk) in [(&[][..], "64M\n"), (&[(2001, 1 << 40)], "420M\n")] {
        let Some(site) = Site::with_backups(backups) else { return };
        site.wrap_rclone("[ $1 != rcat ] || echo $RCLONE_S3_CHUNK_SIZE >chunk");
        site.run(BACK_UP).succeeded();
        assert_eq!(fs::read_to_string(site.home.path().join("chunk")).unwrap(), chunk);
    }
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_backup_is_restored_and_one_that_fails_half_way_replaces_and_deletes_nothing() {
    if !["rclone", "age", "zstd"].into_iter().all(has_command) {
        return skip("the recipe needs rclone, age and zstd");
    }
    let [server, empty] = [(); 2].map(|()| Server::start(&["--sync", "never"]));
    Resp::connect(server.address()).last_of("SET secret plain-word,SELECT 3,RPUSH jobs a b");
    let home = folder();
    let (home, remote) = (home.path(), home.path().join("remote"));
    fs::create_dir(&remote).unwrap();
    for name in OLD_BACKUPS.into_iter().chain(["notes.txt"]) {
        fs::write(remote.join(name), "old").unwrap();
    }
    run(&mut shell(home, &server, &from_guide("age-keygen"))).succeeded();
    let back_up = from_guide(BACK_UP);

    let broken = home.join("rclone");
    let real = "PATH=${PATH#*:} exec rclone \"$@\"";
    write_script(&broken, &format!("[ $1 != rcat ] || {{ head -c 60 >$4; exit 1; }}\n{real}"));
    let before = names_in(&remote);
    let failed = run(&mut shell(home, &server, &back_up));
    assert!(failed.code() == 1 && failed.stderr.contains("no backup was saved"), "{failed:?}");
    assert_eq!(names_in(&remote), before);

    fs::remove_file(broken).unwrap();
    run(&mut shell(home, &server, &back_up)).succeeded();
    let [kept, new, other] = &names_in(&remote)[..] else { panic!("{:?}", names_in(&remote)) };
    assert_eq!([kept, other], [OLD_BACKUPS[1], "notes.txt"]);
    assert!(!fs::read(remote.join(new)).unwrap().escape_ascii().to_string().contains("plain-word"));

    run(&mut shell(home, &empty, &from_guide("rclone cat").replace("NAME", new))).succeeded();
    let client = &mut Resp::connect(empty.address());
    assert_eq!(client.last_of("GET secret"), "plain-word");
    assert_eq!(client.last_of("SELECT 3,LRANGE jobs 0 -1"), "a b");
}

/// The time of the first restore point. Later ones follow at one-minute intervals.
const FIRST_MS: u64 = 1_000_000_000_000;

/// Expands a short notation into the names of a history's files. `1-4-b5`, `1-4-m` and `1-4-v` all
/// mean file 4 of chain 1: a base that counts from 5, a restore point, and an incomplete increment.
fn history_names(files: &str) -> Vec<String> {
    let name_of = |file: &str| {
        let [chain, number, kind] = file.split('-').collect::<Vec<_>>()[..] else {
            panic!("{file}")
        };
        let time_ms = FIRST_MS + number.parse::<u64>().unwrap() * 60_000;
        let (last, ending) = match kind.split_at(1) {
            ("b", first) => (first.parse().unwrap(), "base"),
            ("m", _) => (time_ms, "moment"),
            _ => (time_ms, "void"),
        };
        format!("{chain:0>13}-{number:0>13}-{last:013}.{ending}")
    };
    files.split_whitespace().map(name_of).collect()
}

fn encrypted_names(files: &str) -> Vec<String> {
    history_names(files).into_iter().map(|name| name + ".zst.age").collect()
}

impl Site {
    /// Makes these files the only ones in the recorder's folder.
    fn record(&self, files: &str) {
        let past = self.home.path().join("past");
        drop(fs::remove_dir_all(&past));
        fs::create_dir(&past).unwrap();
        for name in history_names(files).into_iter().chain([".base.part".to_owned()]) {
            fs::write(past.join(&name), format!("plain-word {name}")).unwrap();
        }
    }

    /// Ships the recorder's folder until the remote has exactly the `expected` files.
    fn send_history(&self, expected: &[String]) {
        let key = run(&mut shell(self.home.path(), &self.server, "age-keygen -y backup.key"));
        let past = self.home.path().join("past");
        let remote = self.remote().display().to_string();
        let has_arrived = || self.remote().exists() && names_in(&self.remote()) == expected;
        ship(&past, &remote, &key.succeeded().stdout, Duration::from_secs(1), has_arrived);
        assert_eq!(names_in(&self.remote()), expected);
    }
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_remote_history_deletes_files_only_before_a_base_with_an_old_restore_point_r134() {
    const OLD: &str = "1-1-b1 1-1-m";
    for (local, is_old_deleted) in [
        ("", false),
        ("1-2-b3 1-2-m", false),
        ("1-2-b3 1-2-m 1-3-v 1-4-v", false),
        ("1-2-b3 1-3-m 1-4-m", false),
        ("1-2-b2 1-2-m", false),
        ("1-1-b1 1-1-m 1-2-b2 1-2-m 1-3-m", false),
        ("1-2-b3 1-2-m 1-3-v 1-4-m 1-5-m", true),
    ] {
        let Some(site) = Site::with_backups(&[(2001, 1)]) else { return };
        for name in encrypted_names(OLD) {
            fs::write(site.remote().join(name), "old").unwrap();
        }
        site.record(local);
        let kept = if is_old_deleted { "" } else { OLD };
        let mut expected = encrypted_names(&format!("{kept} {local}"));
        expected.sort();
        expected.dedup();
        expected.push(name_of(2001));
        site.send_history(&expected);
    }
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_history_is_sent_encrypted_and_a_damaged_file_is_named() {
    const FILES: &str = "1-1-b1 1-1-m 1-2-v 1-3-m";
    let Some(site) = Site::with_backups(&[]) else { return };
    assert!(site.run(FETCH).stderr.contains("found no history"));
    site.record(FILES);
    fs::create_dir(site.remote()).unwrap();
    let leftover = format!("{}.4711.part", history_names(FILES)[2]);
    fs::write(site.remote().join(leftover), "of a run that was killed").unwrap();
    site.send_history(&encrypted_names(FILES));
    let last = site.remote().join(&encrypted_names(FILES)[3]);
    let whole = fs::read(&last).unwrap();
    assert!(!whole.escape_ascii().to_string().contains("plain-word"));
    fs::write(&last, &whole[..whole.len() - 1]).unwrap();
    let past = site.home.path().join("past");
    fs::remove_dir_all(&past).unwrap();
    let failed = site.run(FETCH);
    assert!(
        failed.code() == 1 && failed.stderr.contains(".moment.zst.age was not fetched"),
        "{failed:?}"
    );
    assert_eq!(names_in(&past), history_names("1-1-b1 1-1-m 1-2-v"));

    fs::write(&last, whole).unwrap();
    site.run(FETCH).succeeded();
    for name in history_names(FILES) {
        assert_eq!(fs::read_to_string(past.join(&name)).unwrap(), format!("plain-word {name}"));
    }
    assert_eq!(fs::metadata(past).unwrap().permissions().mode() & 0o777, 0o700);
}
