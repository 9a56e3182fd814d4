//! Tests that a standalone server reports it when its newest data file has lost synced bytes (R99).

use std::fs;
use std::process::Command;

use harness::binaries::binary;
use harness::{Launch, Server, kvclient, run};

use crate::cluster::cut_files::{
    CUT_LEN, NO_MERGES, accepting, cut, fill, kill_when_sync_is_recorded, refused_loss,
};

#[test]
fn a_truncated_file_stops_a_standalone_server_until_an_operator_accepts_the_loss_r99() {
    for has_flag in [true, false] {
        let mut server = Server::start(&[NO_MERGES]);
        fill(&server);
        server.terminate();
        cut(&server, CUT_LEN);
        let checked = run(Command::new(binary("kvclient")).arg("verify").arg(server.dir()));
        let told = format!("{}{}", checked.stdout, checked.stderr);
        assert!(checked.code() == 1 && told.contains("synced records are missing"), "{checked:?}");

        let id = refused_loss(Launch::new(&[]), &server);
        assert_eq!(refused_loss(Launch::new(&[]), &server), id);
        if has_flag {
            server.start_again_as(accepting(&id));
        } else {
            fs::remove_file(server.dir().join("UNVERIFIED")).unwrap();
            server.start_again();
        }
        kvclient(&server, &["cluster", "health"]).succeeded();
    }
}

#[test]
fn a_standalone_server_does_not_start_on_a_file_that_is_emptied_after_a_kill_r99() {
    for sync in ["--sync=always", "--sync=interval=50"] {
        let mut server = Server::start(&[NO_MERGES, sync]);
        fill(&server);
        kill_when_sync_is_recorded(&mut server);
        cut(&server, u64::MAX);
        refused_loss(Launch::new(&[sync]), &server);
    }
}

#[test]
fn a_server_with_a_missing_data_file_refuses_to_start_r99() {
    let mut server = Server::start(&[NO_MERGES]);
    fill(&server);
    server.terminate();
    let paths = fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().path());
    let newest = paths.filter(|it| it.extension().is_some_and(|it| it == "data")).max().unwrap();
    fs::remove_file(&newest).unwrap();
    let ended = run(Command::new(binary("kvserver")).args(["--port=0", "--dir"]).arg(server.dir()));
    let name = newest.file_name().unwrap().to_str().unwrap();
    assert!(ended.code() != 0 && ended.stderr.contains(name), "{ended:?}");
}
