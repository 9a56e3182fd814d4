//! The guide's recipe for backups to object storage, with a local folder as rclone's remote.

use harness::binaries::{binary, top};
use harness::resp::Resp;
use harness::{Server, folder, has_command, run, skip};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

const OLD_BACKUPS: [&str; 2] =
    ["20010101T000000Z.backup.zst.age", "20020101T000000Z.backup.zst.age"];

/// Returns the guide's command that begins so, for the folder `remote`.
fn from_guide(start: &str) -> String {
    let guide = fs::read_to_string(top().join("docs/guide/back-up.md")).unwrap();
    let line =
        guide.lines().filter_map(|it| it.strip_prefix("$ ")).find(|it| it.starts_with(start));
    let line = line.unwrap().replace("s3:bucket/ringcask", "remote").replace(" 14", " 2");
    line.replace("scripts/", &format!("{}/scripts/", top().display()))
}

/// Returns a shell command that runs in `home`, and prefers the programs there.
fn shell(home: &Path, server: &Server, line: &str) -> Command {
    let programs = binary("kvclient").parent().unwrap().display();
    let mut command = Command::new("bash");
    command.args(["-o", "pipefail", "-c", line]).current_dir(home);
    command.env("PATH", format!("{}:{programs}:{}", home.display(), env::var("PATH").unwrap()));
    command.env("RINGCASK_SERVERS", server.address().to_string());
    command.env("RCLONE_CONFIG", "/dev/null").env("RETRY_SECONDS", "0");
    command
}

fn names_in(folder: &Path) -> Vec<String> {
    let files = fs::read_dir(folder).unwrap();
    let mut names: Vec<_> =
        files.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_backup_comes_back_and_one_that_fails_half_way_replaces_and_deletes_nothing() {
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
    let back_up = from_guide("scripts/back-up.sh");

    let broken = home.join("kvclient");
    let half = format!("#!/bin/sh\n{} \"$@\" | head -c 60\nexit 1\n", binary("kvclient").display());
    fs::write(&broken, half).unwrap();
    fs::set_permissions(&broken, fs::Permissions::from_mode(0o755)).unwrap();
    let before = names_in(&remote);
    let failed = run(&mut shell(home, &server, &back_up));
    assert!(failed.code() == 1 && failed.stderr.contains("no new backup"), "{failed:?}");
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
