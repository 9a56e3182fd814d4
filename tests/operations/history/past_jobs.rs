//! Tests that a restore builds only the keys that exist at its restore point, however many keys its
//! files mention.

use std::process::Command;

use harness::resp::Resp;
use harness::{Server, run};

use super::site::{FLAGS, FOLLOW, Site, stop, text};

const JOB_COUNT: usize = 2000;

/// The length of a job's name. All names together take 2 MB.
const NAME_LEN: usize = 1000;

/// Limits the size of a file, in blocks of 512 bytes. A store keeps the names both in one file and
/// in memory, so this also limits how many names the restore's temporary store can hold.
const LIMITED: &str = r#"ulimit -f 1024 && exec "$@""#;

#[test]
fn the_temporary_store_of_a_restore_has_no_deleted_jobs() {
    let site = Site::new();
    let source = Server::start(&FLAGS);
    let mut own = Resp::connect(source.address());
    let names: Vec<_> = (0..JOB_COUNT).map(|job| format!("{{queue}}{job:0NAME_LEN$}")).collect();
    let recorder = site.record(&source, FOLLOW);
    own.last_of("SELECT 1,SET waiting job");
    assert_eq!(own.words(&format!("MSET {} v", names.join(" v "))), "+OK\r\n");
    site.restore_point(&source);
    assert_eq!(own.number(&format!("DEL {}", names.join(" "))), JOB_COUNT.try_into().ok());
    site.restore_point(&source);
    stop(recorder);

    let target = Server::start(&FLAGS);
    let restore = site.command(&target, "restore --cluster past");
    let mut limited = Command::new("sh");
    limited.args(["-c", LIMITED, "sh"]).arg(restore.get_program()).args(restore.get_args());
    let ended = run(limited.current_dir(site.path("."))).succeeded();
    assert!(ended.stdout.contains("stored 2 records"), "{ended:?}");
    assert_eq!(text(&target, "SELECT 1,GET waiting").as_deref(), Some("job"));
}
