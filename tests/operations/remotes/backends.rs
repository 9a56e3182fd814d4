//! Tests backups to SFTP, WebDAV and an S3 archive storage class, each of which rclone treats
//! differently.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use harness::cluster::free_address;
use harness::resp::Resp;
use harness::{eventually, run};

use super::bucket::{Machine, start_server};
use crate::operations::migrations::Running;

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn a_second_backup_of_one_name_replaces_the_first_at_sftp_and_webdav_and_saves_no_settings() {
    let Some(machine) = Machine::new() else { return };
    let server = start_server();
    let password = machine.shell("rclone obscure secret");
    for kind in ["sftp", "webdav"] {
        let address = free_address();
        fs::create_dir(machine.path(kind)).unwrap();
        let mut serve = Command::new("rclone");
        serve.args(["serve", kind, kind, "--user=test", "--pass=secret", "--config=/dev/null"]);
        serve.arg(format!("--addr={address}")).env("HOME", machine.path("."));
        let _serving = Running::start(serve.current_dir(machine.path(".")));
        eventually("it is served", || TcpStream::connect(address).is_ok());
        let port = address.port();
        let settings = format!(
            "[away]\ntype = {kind}\nhost = 127.0.0.1\nport = {port}\nurl = http://{address}\nuser = test\npass = {password}"
        );
        fs::write(machine.path("rclone.conf"), &settings).unwrap();

        // Both backups have the same size.
        for word in ["old", "new"] {
            Resp::connect(server.address()).last_of(&format!("SET word {word}"));
            let words = "backup --remote away:all --no-encryption --name daily";
            run(machine.command(&server, words).env("RCLONE_CONFIG", "rclone.conf")).succeeded();
        }
        assert_eq!(machine.names_in(&format!("{kind}/all")), ["daily.backup"]);
        let empty = start_server();
        machine.run(&empty, &format!("restore --cluster {kind}/all/daily.backup")).succeeded();
        assert_eq!(Resp::connect(empty.address()).last_of("GET word"), "new", "{kind}");
        // The config file must be unchanged. A service may only read it, and rclone would spend
        // seconds trying to write it.
        assert_eq!(fs::read_to_string(machine.path("rclone.conf")).unwrap(), settings);
    }
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn only_the_finished_backup_goes_to_the_archive_whose_objects_cannot_be_copied() {
    let Some(machine) = Machine::new() else { return };
    let server = start_server();
    let words = "backup --remote s3:bucket/all --no-encryption --name daily";
    let mut command = machine.command(&server, words);
    run(command.env("RCLONE_CONFIG_S3_STORAGE_CLASS", "DEEP_ARCHIVE")).succeeded();
    let archived = machine.archived();
    assert!(archived.iter().any(|it| it.ends_with("/daily.backup")), "{archived:?}");
    assert!(archived.iter().all(|it| !it.ends_with(".part")), "{archived:?}");
}
