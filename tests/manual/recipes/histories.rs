//! Runs the recipes of docs/guide/back-up.md and docs/guide/restore.md that use a history. They
//! undo the flush of Sidekiq's busy queue, and restore a lost site from object storage.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;

use harness::addresses::Address;
use harness::binaries::top;
use harness::resp::Resp;
use harness::{eventually, eventually_some};

use super::backups::assert_restored;
use super::page::Page;
use super::production::{Home, Production};
use super::shell::Shell;
use super::site::Site;
use crate::operations::history::watching::now_ms;
use crate::operations::migrations::Running;

/// Starts a Sidekiq producer or worker for the application at `address`.
fn sidekiq(shell: &Shell<'_>, address: &Address, words: &str) -> Running {
    let jobs = top().join("tests/manual/recipes/sidekiq_jobs.rb");
    shell.start(&format!("env 'REDIS_URL={}' {words} {}", address.url, jobs.display()))
}

/// Returns the numbers in a file that a Sidekiq program appends to.
fn numbers_in(shell: &Shell<'_>, file: &str) -> BTreeSet<usize> {
    let text = fs::read_to_string(shell.path(file)).unwrap_or_default();
    text.lines().map(|line| line.parse().unwrap()).collect()
}

/// Returns the numbers of the waiting jobs, oldest first.
fn waiting_jobs(client: &mut Resp) -> Vec<usize> {
    let jobs = client.words("LRANGE queue:default 0 -1");
    let number_of = |line: &str| {
        let job: serde_json::Value = serde_json::from_str(line).ok()?;
        job["args"][0].as_u64()?.try_into().ok()
    };
    jobs.lines().rev().filter_map(number_of).collect()
}

/// Waits until the history in `folder` has a restore point with all writes so far. Returns the time
/// of the newest restore point.
fn wait_for_restore_point(shell: &Shell<'_>, folder: &str) -> u64 {
    // Add a margin, because a restore point that began a little earlier may get a later time.
    let since_ms = now_ms() + 100;
    eventually_some("there is a new moment", || {
        let entries = fs::read_dir(shell.path(folder)).into_iter().flatten();
        let names: Vec<_> =
            entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
        let mut whole = names.iter().filter(|name| !name.ends_with(".part"));
        let restore_points = whole.clone().filter(|name| name.contains(".moment"));
        let newest_ms = restore_points.map(|name| name[28..41].parse().unwrap()).max()?;
        (newest_ms > since_ms && whole.any(|name| name.contains(".base"))).then_some(newest_ms)
    })
}

pub(super) fn undo_a_flush_and_restore_a_lost_site(site: &mut Site) {
    let page = Page::of_guide("back-up");
    let mut shell = site.production.shell();
    let mut commands = page.section("Keep a history").commands();
    let recorder = shell.start(&format!("{} --every 1s", commands.pop_front().unwrap()));
    let recorder = recorder.says("can be restored");
    shell.run_all(commands);

    shell.run_through(&mut page.section("Back up to object storage").commands(), "age-keygen");
    let mut commands = page.section("Send the history off the site").commands();
    recorder.stop();
    let recorder = shell.start(&format!("{} --every 1s", commands.pop_front().unwrap()));
    let recorder = recorder.says("the remote has");
    let page = Page::of_guide("restore");
    undo_a_flush(site, &mut shell, &page);

    // Restore on another machine, which has only the encryption key and the remote. The old
    // recorder keeps uploading meanwhile.
    let last_jobs = waiting_jobs(&mut site.production.connect_to(Home::Application("mail")));
    wait_for_restore_point(&shell, "bucket/history");
    let new = Production::start();
    let mut new_shell = new.shell();
    for name in ["backup.key", "bucket"] {
        symlink(shell.path(name), new_shell.path(name)).unwrap();
    }
    // `operations::two_sites` and `operations::deploy` run the steps that need a deployment.
    let restore = page.section("Without one").commands().pop_back().unwrap();
    new_shell.run(&restore.replace("prod/", ""));
    drop(recorder);
    assert_restored(site, &new);
    let restored_jobs = waiting_jobs(&mut new.connect_to(Home::Application("mail")));
    // Check only for one job, because the killed producer's last push and the worker's last pop may
    // have come after the queue was read.
    assert!(restored_jobs.contains(last_jobs.last().unwrap()), "{restored_jobs:?} {last_jobs:?}");
}

fn undo_a_flush(site: &Site, shell: &mut Shell<'_>, page: &Page) {
    let live = Address::printed_in(&shell.run("kvclient app add mail --queue"));
    let producer = sidekiq(shell, &live, "ruby");
    let worker = sidekiq(shell, &live, "JOB_LOG=done JOB_SECONDS=0.5 sidekiq -c 2 -r");
    eventually("jobs come and go", || {
        numbers_in(shell, "done").len() > 3 && !numbers_in(shell, "enqueued").is_empty()
    });
    let last_saved = *numbers_in(shell, "enqueued").last().unwrap();
    wait_for_restore_point(shell, "past");
    let time = shell.run("date +%T.%3N");
    let client = &mut site.production.connect_by(&live).unwrap();
    assert_eq!(client.last_of("FLUSHALL"), "+OK");
    wait_for_restore_point(shell, "past");

    // The restore point before the flush must have a backlog without gaps, and none of its jobs may
    // reach the live queue.
    let mut commands = page.section("Somebody flushed a queue").commands();
    let restore = commands.pop_front().unwrap().replace("14:03", time.trim());
    let restore = restore.replace("$HISTORY --identity prod/backup.key", "past");
    let old = Address::printed_in(&shell.run(&restore));
    let backlog = waiting_jobs(&mut site.production.connect_by(&old).unwrap());
    let last = *backlog.last().unwrap();
    assert!(last >= last_saved && (backlog[0]..=last).eq(backlog.iter().copied()), "{backlog:?}");
    assert!(waiting_jobs(client).iter().all(|job| *job > last));
    assert!(!numbers_in(shell, "done").contains(&last), "the flush has lost no job");

    shell.run_until(&mut commands, "app remove");
    let second_worker = sidekiq(shell, &old, "JOB_LOG=done-later JOB_SECONDS=0 sidekiq -r");
    eventually("each job until that moment has run", || {
        let done = &numbers_in(shell, "done") | &numbers_in(shell, "done-later");
        (0..=last).all(|job| done.contains(&job))
    });
    drop(second_worker);
    shell.run_all(commands.into_iter().map(|command| command + " --yes"));
    assert!(site.production.connect_by(&old).is_err(), "the copy is removed");

    // The live programs must have kept working. The producer would exit at its first error.
    let counts = || ["enqueued", "done"].map(|file| numbers_in(shell, file).len());
    let [enqueued_count, done_count] = counts();
    eventually("the live queue works", || {
        let [enqueued, done] = counts();
        enqueued > enqueued_count + 20 && done > done_count
    });
    drop((worker, producer));
    site.wait_for_neighbours();
}
