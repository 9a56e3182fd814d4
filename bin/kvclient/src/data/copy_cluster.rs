//! `backup --cluster`: has every server copy its data at the same time, and writes down what is where.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use client::{Client, Config, Range};
use cluster::Level;
use indicatif::HumanBytes;

use crate::answer::{Answer, explain};
use terminal::exit_status::Status;
use terminal::progress;
use terminal::show;
use transfer::connections::server_info;
use transfer::keys::entry::End;
use transfer::threads::at_once;

use transfer::formats::backup_manifest::{self, Manifest, NAME, ServerCopy, Slots};
use transfer::sources::cluster::cut::{self, Made, Part};

/// A server that is to copy its data.
struct Copier {
    client: Client,
    server: String,
    path: String,
    name: String,
    /// Its reply to `info` before the backup, if there was one.
    info: Vec<(String, String)>,
}

/// Has every server of the client's cluster copy its data to a folder in `folder` on its machine.
pub(crate) fn run(client: &mut Client, folder: &str) -> Result<Answer, Answer> {
    check(folder)?;
    let ranges = client.keyrange_read()?;
    let servers: BTreeSet<String> = ranges.iter().map(|range| range.server.to_string()).collect();
    let copiers = servers.into_iter().map(|server| Copier::new(server, folder, client.config()));
    let mut all = Copying { maps: vec![ranges], ..Copying::default() };
    let mut copiers: Vec<Copier> = copiers.filter_map(|copier| all.reached(copier)).collect();

    let (began_at, began) = (End::after(Duration::ZERO), Instant::now());
    let (outcomes, order_note) = copy_at_once(&mut copiers, all.is_cut).map_err(|why| {
        all.problems.push(why);
        refused(all.problems.join("\n"))
    })?;
    let (ended_at, took) = (End::after(Duration::ZERO), began.elapsed());

    let copies = copiers.into_iter().zip(outcomes);
    let mut copies: Vec<ServerCopy> =
        copies.filter_map(|(copier, outcome)| all.copied(copier, outcome)).collect();
    for copy in copies.iter_mut().filter(|_| !all.is_cut) {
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
    lines.extend(order_note);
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

/// Has all servers copy their data at the same time: by a cut, if the cluster has transactions.
/// Also returns a note on the order of writes.
fn copy_at_once(
    copiers: &mut [Copier],
    is_cut: bool,
) -> Result<(Vec<Made>, Option<String>), String> {
    let sign = progress::bar(progress::WAIT, "the servers are copying their data", None);
    sign.enable_steady_tick(Duration::from_millis(100));
    let outcomes = match is_cut {
        true => cut::run(copiers.iter().map(Copier::part).collect()),
        false => Ok((at_once(copiers, Copier::copy), None)),
    };
    sign.finish_and_clear();
    outcomes
}

/// Returns whether a server's `info` says that its cluster has transactions.
fn has_transactions(info: &[(String, String)]) -> bool {
    server_info::figure(info, "format_level").map(Level) >= Some(Level::TRANSACTIONS)
}

/// What has been learned while servers copy their data.
#[derive(Default)]
struct Copying {
    /// Whether the cluster has transactions, so that the servers say which slots are whole.
    is_cut: bool,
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
        copier.info = copier.client.info().unwrap_or_default();
        self.is_cut |= has_transactions(&copier.info);
        Some(copier)
    }

    /// Asks a server that has copied its data for its map again. Returns the copy if there is one.
    fn copied(&mut self, mut copier: Copier, outcome: Made) -> Option<ServerCopy> {
        let made = outcome.and_then(|(len, slots)| {
            self.made.push(format!("{} on the machine of {}", copier.path, copier.server));
            self.maps.push(copier.client.keyrange_read().map_err(|error| error.to_string())?);
            let info = copier.client.info().map_err(|error| error.to_string())?;
            if has_transactions(&info) && !self.is_cut {
                return Err(format!("{} has begun to use transactions; try again", copier.server));
            }
            let (Copier { server, path, name, .. }, slots) =
                (copier, backup_manifest::runs(&slots));
            let keys = server_info::figure(&info, "keys").unwrap_or_default();
            Ok(ServerCopy { server, path, name, bytes: len, keys, slots })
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
        let client = Client::new(vec![server.clone()], config.clone());
        Self { client, server, path, name, info: Vec::new() }
    }

    /// Makes a copy without a cut. The maps will say which slots are whole in it.
    fn copy(&mut self) -> Made {
        let backup = self.client.backup(self.path.as_bytes(), cut::STEP_TIMEOUT).into_result();
        backup.map(|backup| (backup.len, Slots::new())).map_err(|error| error.to_string())
    }

    fn part(&self) -> Part {
        let prepare = format!("prepare {}", serde_json::Value::from(self.path.as_str()));
        Part::new(&self.server, prepare, self.client.config(), &self.info)
    }
}
