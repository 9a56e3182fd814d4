//! `backup --cluster`: has every server copy its data at the same time, and writes down what is where.

use std::collections::BTreeSet;
use std::panic::resume_unwind;
use std::path::Path;
use std::thread::ScopedJoinHandle;
use std::time::{Duration, Instant};

use client::{Backup, Client, Config, Error, Outcome, Range};
use indicatif::HumanBytes;

use crate::answer::{Answer, explain};
use crate::data::entry::End;
use crate::exit_status::Status;
use crate::{progress, server_info, show};

use super::backup_manifest::{self, Manifest, NAME, ServerCopy, Slots};

/// How long a server may take. It links files, which is quick, but may have to wait for a merge to end.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// A server that is to copy its data.
struct Copier {
    client: Client,
    server: String,
    path: String,
    name: String,
}

/// Has every server of the client's cluster copy its data to a folder in `folder` on its machine.
pub(crate) fn run(client: &mut Client, folder: &str) -> Result<Answer, Answer> {
    check(folder)?;
    let ranges = client.keyrange_read()?;
    let servers: BTreeSet<String> = ranges.iter().map(|range| range.server.to_string()).collect();
    let copiers = servers.into_iter().map(|server| Copier::new(server, folder, client.config()));
    let mut all = Copying { maps: vec![ranges], problems: Vec::new(), made: Vec::new() };
    let mut copiers: Vec<Copier> = copiers.filter_map(|copier| all.reached(copier)).collect();

    let (began_at, began) = (End::after(Duration::ZERO), Instant::now());
    let outcomes = copy_at_once(&mut copiers);
    let (ended_at, took) = (End::after(Duration::ZERO), began.elapsed());

    let copies = copiers.into_iter().zip(outcomes);
    let mut copies: Vec<ServerCopy> =
        copies.filter_map(|(copier, outcome)| all.copied(copier, outcome)).collect();
    for copy in &mut copies {
        copy.slots = backup_manifest::runs(&complete(&all.maps, &copy.server));
    }
    let slots: Vec<Slots> = copies.iter().map(ServerCopy::slots).collect();
    let missing = backup_manifest::missing(slots.iter());
    if !missing.is_empty() {
        return Err(all.failure(missing.len()));
    }
    let lines = copies.iter().map(|copy| {
        let ServerCopy { server, path, bytes, .. } = copy;
        format!("{server}  {path}  {}", HumanBytes(*bytes))
    });
    let mut lines: Vec<String> = lines.collect();
    let manifest = Manifest::new(began_at.to_string(), ended_at.to_string(), copies);
    manifest.write(Path::new(folder)).map_err(|error| {
        refused(format!(
            "the servers have made their copies, but {folder}/{NAME} cannot be written on this machine: {error}. Only copies of version 0.1.2 or later can be restored without it"
        ))
    })?;
    let ms = took.as_millis();
    lines.push(format!("all slots were copied within {ms} ms; {folder}/{NAME} says what is where"));
    let problems = all.problems.join("; ");
    let complaint = (!problems.is_empty())
        .then(|| format!("{problems}; other servers have copies of all its slots"));
    Ok(Answer { complaint, ..Answer::table(lines, None) })
}

/// Checks that `folder` can be that of a new backup.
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

/// Has all servers copy their data at the same time.
fn copy_at_once(copiers: &mut [Copier]) -> Vec<Outcome<Backup>> {
    let sign = progress::bar(progress::WAIT, "the servers are copying their data", None);
    sign.enable_steady_tick(Duration::from_millis(100));
    let outcomes = std::thread::scope(|scope| {
        let threads: Vec<_> =
            copiers.iter_mut().map(|copier| scope.spawn(|| copier.copy())).collect();
        let join = |thread: ScopedJoinHandle<'_, _>| {
            thread.join().unwrap_or_else(|panic| resume_unwind(panic))
        };
        threads.into_iter().map(join).collect()
    });
    sign.finish_and_clear();
    outcomes
}

/// What has been learned while servers copy their data.
struct Copying {
    /// Every server's map, before and after.
    maps: Vec<Vec<Range>>,
    problems: Vec<String>,
    /// The folders that this run has made, each with its server.
    made: Vec<String>,
}

impl Copying {
    /// Returns why there is no backup, and what is left of the try. It names no folder that was there before.
    fn failure(mut self, missing_count: usize) -> Answer {
        let slots = show::count(missing_count, "slot");
        let is_steady = self.maps.iter().all(|map| Some(map) == self.maps.first());
        let cause = match self.problems.is_empty() {
            false => "because of these errors",
            true if is_steady => "because no server has them; `kvclient cluster status` says more",
            true => {
                "because they moved meanwhile; try again after `kvclient cluster health --settled --wait 600`"
            }
        };
        self.problems
            .push(format!("there is no backup: no complete copy was made of {slots}, {cause}"));
        self.problems.push(match self.made.as_slice() {
            [] => "no server has reported a copy".to_owned(),
            made => format!(
                "this run made only these folders, which you can delete: {}",
                made.join(", ")
            ),
        });
        refused(self.problems.join("\n"))
    }

    /// Asks a server for its map. Returns the server if it answers.
    fn reached(&mut self, mut copier: Copier) -> Option<Copier> {
        match copier.client.keyrange_read() {
            Ok(ranges) => self.maps.push(ranges),
            Err(error) => {
                self.problems.push(explain(&error));
                return None;
            }
        }
        Some(copier)
    }

    /// Asks a server that has copied its data for its map again. Returns the copy if there is one.
    fn copied(&mut self, mut copier: Copier, outcome: Outcome<Backup>) -> Option<ServerCopy> {
        let made = outcome.into_result().map_err(|error| error.to_string()).and_then(|backup| {
            self.made.push(format!("{} on the machine of {}", copier.path, copier.server));
            self.maps.push(copier.client.keyrange_read().map_err(|error| error.to_string())?);
            copier.copied(&backup).map_err(|error| error.to_string())
        });
        made.map_err(|why| self.problems.push(why)).ok()
    }
}

/// Returns the slots that `server` held according to all of `maps`.
fn complete(maps: &[Vec<Range>], server: &str) -> Slots {
    let mut slots = backup_manifest::all_slots();
    for ranges in maps {
        let held = backup_manifest::held(ranges, server);
        slots.retain(|slot| held.contains(slot));
    }
    slots
}

fn refused(message: String) -> Answer {
    Answer::failed(Status::Refused, message)
}

impl Copier {
    fn new(server: String, folder: &str, config: &Config) -> Self {
        let name = server.replace(['[', ']'], "").replace(':', "-");
        let path = format!("{}/{name}", folder.trim_end_matches('/'));
        Self { client: Client::new(vec![server.clone()], config.clone()), server, path, name }
    }

    fn copy(&mut self) -> Outcome<Backup> {
        self.client.backup(self.path.as_bytes(), BACKUP_TIMEOUT)
    }

    fn copied(&mut self, backup: &Backup) -> Result<ServerCopy, Error> {
        let info = self.client.info()?;
        let keys = server_info::figure(&info, "keys");
        Ok(ServerCopy {
            server: self.server.clone(),
            path: self.path.clone(),
            name: self.name.clone(),
            bytes: backup.len,
            keys: keys.unwrap_or_default(),
            slots: Vec::new(),
        })
    }
}
