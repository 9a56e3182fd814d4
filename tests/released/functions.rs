//! Tests opening what release ecf31804 added to folders and backups: function libraries, cache
//! settings, paged strings, lists with buffers, and the empty key.
//!
//! The release's file `redis-reads` also reads the strings and the list, so the module `types`
//! checks their whole contents.

use std::fs;
use std::path::PathBuf;

use harness::binaries::top;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Launch, Server, eventually};

use super::types::ask;
use super::{RELEASED, cluster_on, copy_of, wait_for_format_level};

/// Requests that depend on what `make.sh` has stored, with their replies.
const REQUESTS: [(&str, &str); 10] = [
    ("FCALL add 1 counter 9", ":50\r\n"),
    // This reads the empty key.
    ("GET ", "$9\r\nempty-key\r\n"),
    ("APPEND long:string !", ":16509\r\n"),
    ("SETRANGE long:string 997 TWO", ":16509\r\n"),
    ("GETRANGE long:string 990 1006", "$17\r\nacross-TWO-chunks\r\n"),
    ("SETBIT long:bits 200000 0", ":1\r\n"),
    // These pops empty the buffer at each end, and continue into the tree.
    ("LPOP long:list 3", "*3\r\n$5\r\nleft2\r\n$5\r\nleft1\r\n$24\r\nelement-of-a-long-list-1\r\n"),
    (
        "RPOP long:list 3",
        "*3\r\n$6\r\nright2\r\n$6\r\nright1\r\n$26\r\nelement-of-a-long-list-100\r\n",
    ),
    ("LPUSH long:list new", ":99\r\n"),
    ("DEL long:string long:bits long:list", ":3\r\n"),
];

/// Returns the folders of the releases that have functions.
fn releases() -> impl Iterator<Item = PathBuf> {
    RELEASED[4..].iter().map(|commit| top().join("tests/released").join(commit))
}

fn assert_functions_and_long_values(server: &Server) {
    let client = &mut Resp::connect(server.address());
    for (request, expected) in REQUESTS {
        assert_eq!(String::from_utf8_lossy(&ask(client, request)), expected, "{request}");
    }
}

/// Waits until `server` shows the limits and policies that `make.sh` sets.
pub(super) fn assert_cache_settings(server: &Server) {
    eventually("the settings of caches are in force", || {
        let shown = kvclient_succeeds(server, &["cache"]).stdout;
        let shown = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        shown.contains("all others volatile-lfu 1.00 GiB")
            && shown.contains(" 1 allkeys-lru 64.00 MiB")
    });
}

#[test]
fn released_folders_open_with_functions_settings_of_caches_and_long_values() {
    let assert_all = |server: &Server| {
        assert_functions_and_long_values(server);
        assert_cache_settings(server);
    };
    for release in releases() {
        for end in ["stopped", "killed"] {
            let copy = copy_of(&release.join(end));
            assert_all(&Launch::new(&[]).on(&copy.path().join("alone/server")).start());
            assert_all(&cluster_on(&copy.path().join("cluster")).servers[0]);
        }
    }
}

#[test]
fn a_released_backup_file_of_version_2_or_later_restores_functions_and_long_values() {
    for (release, version) in releases().zip([2, 2, 3, 4]) {
        let file = release.join("all.backup");
        // The version follows the first line and the length of the head.
        assert_eq!(fs::read(&file).unwrap()[20], version);
        let cluster = Cluster::steady(2);
        wait_for_format_level(&cluster);
        kvclient_succeeds(&cluster.servers[0], &["restore", "--cluster", file.to_str().unwrap()]);
        assert_functions_and_long_values(&cluster.servers[1]);
    }
}
