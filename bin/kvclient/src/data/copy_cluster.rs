//! `backup --cluster`: makes every server copy its part of one snapshot, and writes a manifest of
//! the copies.

use std::path::Path;
use std::time::{Duration, Instant};

use client::Client;
use indicatif::HumanBytes;
use terminal::answer::Answer;
use terminal::exit_status::Status;
use terminal::progress;
use transfer::connections::server_info;
use transfer::formats::backup_manifest::{Manifest, NAME, ServerCopy};
use transfer::keys::entry::End;
use transfer::sources::cluster::linked_copies::LinkedCopies;

use super::copy_standalone;

/// When a backup began.
#[derive(Clone, Copy)]
struct Beginning {
    time: End,
    instant: Instant,
}

/// Makes every server of the client's cluster copy its data into a subfolder of `folder` on its own
/// machine.
pub(crate) fn run(client: &mut Client, folder: &str) -> Result<Answer, Answer> {
    check(folder)?;
    let sign = progress::bar(progress::WAIT, "the servers are copying their data", None);
    sign.enable_steady_tick(Duration::from_millis(100));
    let began = Beginning { time: End::after(Duration::ZERO), instant: Instant::now() };
    let info = server_info::fetch(client).map_err(refused)?;
    // Only a cluster has a format level, so a server without one is standalone.
    if server_info::figure::<u8>(&info, "format_level").is_none() {
        return finish(folder, began, vec![copy_standalone::copy(client, folder, &info)?], &[]);
    }

    let mut copies = LinkedCopies::of_all(client, folder).map_err(|why| no_backup(folder, &why))?;
    let answer = finish(folder, began, copies.list(), &copies.problems)?;
    copies.confirm();
    Ok(answer)
}

/// Checks that `folder` is an absolute path, and holds no backup yet.
fn check(folder: &str) -> Result<(), Answer> {
    if !Path::new(folder).is_absolute() {
        let what = "is no full path; each server needs one, beginning with /";
        return Err(refused(format!("{folder} {what}")));
    }
    if Path::new(folder).join(NAME).exists() {
        return Err(refused(format!("{folder} has a backup already; choose a new folder")));
    }
    Ok(())
}

/// Writes the manifest of a complete backup, and returns its report.
fn finish(
    folder: &str,
    began: Beginning,
    copies: Vec<ServerCopy>,
    problems: &[String],
) -> Result<Answer, Answer> {
    let lines = copies.iter().map(|copy| {
        let ServerCopy { server, path, bytes, .. } = copy;
        format!("{server}  {path}  {}", HumanBytes(*bytes))
    });
    let mut lines: Vec<String> = lines.collect();
    let ended_at = End::after(Duration::ZERO);
    let manifest = Manifest::new(began.time.to_string(), ended_at.to_string(), copies);
    manifest.write(Path::new(folder)).map_err(|error| {
        refused(format!(
            "the servers have made their copies, but {folder}/{NAME} cannot be written on this machine: {error}. The copies can be restored without it"
        ))
    })?;
    let ms = began.instant.elapsed().as_millis();
    lines.push(format!("all slots were copied within {ms} ms; {folder}/{NAME} says what is where"));
    let problems = problems.join("; ");
    let complaint = (!problems.is_empty())
        .then(|| format!("{problems}; other servers have copies of all its slots"));
    Ok(Answer { complaint, ..Answer::table(lines, None) })
}

pub(super) fn no_backup(folder: &str, why: &str) -> Answer {
    refused(format!("no backup was saved to {folder}: {why}"))
}

fn refused(message: String) -> Answer {
    Answer::failed(Status::Refused, message)
}
