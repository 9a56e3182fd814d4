//! `backup --cluster` of a standalone server, and at format level 0, where servers may not know cuts.
//!
//! Each server copies its data by itself. A slot is complete in a copy if its server held it before
//! and after, according to every server. Only a copy that has all slots is of one moment.

use std::collections::BTreeSet;

use client::{Client, Range};
use cluster::{Feature, Level};

use super::copy_cluster::{Beginning, failure, finish, has_transactions};
use super::copy_server::BACKUP_TIMEOUT;
use crate::answer::{Answer, explain};
use transfer::connections::server_info;
use transfer::formats::backup_manifest::{self, ServerCopy, Slots};
use transfer::sources::cluster::flaw::{Flaw, NoMoment};
use transfer::sources::cluster::linked_copies::{name_of, path_in};
use transfer::sources::cluster::pulled_copy::confirm_backup;
use transfer::threads::at_once;

/// A server that is to copy its data.
struct Copier {
    client: Client,
    server: String,
}

/// What has been learned while servers copy their data.
#[derive(Default)]
struct Copying {
    /// Every server's map, before and after.
    maps: Vec<Vec<Range>>,
    problems: Vec<String>,
    /// The folders that this run has made, each with its server.
    made: Vec<String>,
}

/// Has every server copy its data to a folder in `folder` on its machine.
pub(super) fn run(client: &mut Client, folder: &str, began: Beginning) -> Result<Answer, Answer> {
    let ranges = client.keyrange_read()?;
    let servers: BTreeSet<String> = ranges.iter().map(|range| range.server.to_string()).collect();
    let copiers = servers.into_iter().map(|server| Copier {
        client: Client::new(vec![server.clone()], client.config().clone()),
        server,
    });
    let mut all = Copying { maps: vec![ranges], ..Copying::default() };
    let mut copiers: Vec<Copier> = copiers.filter_map(|copier| all.reached(copier)).collect();

    // These servers cannot rename a copy, so the maps choose the name beforehand.
    let expected = flaw_of(copiers.iter().map(|copier| all.complete(&copier.server)));
    let folder = &expected.map_or(folder.to_owned(), |flaw| flaw.folder_for(folder));
    let lens = at_once(&mut copiers, |copier| {
        let path = path_in(folder, &copier.server);
        let backup = copier.client.backup(path.as_bytes(), BACKUP_TIMEOUT).into_result();
        backup.map(|backup| backup.len).map_err(|error| error.to_string())
    });

    let copies = copiers.into_iter().zip(lens);
    let mut copies: Vec<ServerCopy> =
        copies.filter_map(|(copier, len)| all.copied(copier, folder, len)).collect();
    for copy in &mut copies {
        copy.slots = backup_manifest::runs(&all.complete(&copy.server));
    }
    if let Some(flaw) = flaw_of(copies.iter().map(ServerCopy::slots)).or(expected) {
        return Err(failure(all.problems, flaw, &all.made));
    }
    let answer = finish(folder, began, copies, &all.problems)?;
    // Standalone servers have noted their own copies, and so have those too old for this step.
    drop(confirm_backup(client));
    Ok(answer)
}

/// Returns the flaw of a backup whose copies have these slots.
fn flaw_of(copies: impl Iterator<Item = Slots>) -> Option<Flaw> {
    let no_moment = NoMoment::LowLevel(Level::needed_for(Feature::CopiesAtMoments));
    Flaw::of(Vec::from_iter(copies).iter(), Some(no_moment))
}

impl Copying {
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

    /// Asks a server that has copied `len` bytes for its map again. Returns the copy if there is one.
    fn copied(
        &mut self,
        Copier { mut client, server }: Copier,
        folder: &str,
        len: Result<u64, String>,
    ) -> Option<ServerCopy> {
        let made = len.and_then(|bytes| {
            let path = path_in(folder, &server);
            self.made.push(format!("{path} on the machine of {server}"));
            self.maps.push(client.keyrange_read().map_err(|error| error.to_string())?);
            let info = client.info().map_err(|error| error.to_string())?;
            if has_transactions(&info) {
                return Err(format!("{server} has begun to use transactions; try again"));
            }
            let keys = server_info::figure(&info, "keys").unwrap_or_default();
            Ok(ServerCopy { name: name_of(&server), server, path, bytes, keys, slots: Vec::new() })
        });
        made.map_err(|why| self.problems.push(why)).ok()
    }

    /// Returns the slots that `server` has held according to all maps.
    fn complete(&self, server: &str) -> Slots {
        let mut slots = backup_manifest::all_slots();
        for ranges in &self.maps {
            let held = backup_manifest::held(ranges, server);
            slots.retain(|slot| held.contains(slot));
        }
        slots
    }
}
