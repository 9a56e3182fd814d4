//! `backup --cluster` of a standalone server. Its single copy is a snapshot of all slots.

use client::Client;
use terminal::answer::Answer;
use transfer::connections::server_info;
use transfer::formats::backup_manifest::{self, ServerCopy};
use transfer::sources::cluster::linked_copies::{name_of, path_in};

use super::copy_server::backup;

/// Makes the server copy its data into a subfolder of `folder` on its machine. `info` is the
/// server's reply to `info`.
pub(super) fn copy(
    client: &mut Client,
    folder: &str,
    info: &[(String, String)],
) -> Result<ServerCopy, Answer> {
    let server =
        client.keyrange_read()?.first().map(|range| range.server.to_string()).unwrap_or_default();
    let path = path_in(folder, &server);
    let backup = backup(client, &path)?;
    Ok(ServerCopy {
        name: name_of(&server),
        server,
        path,
        bytes: backup.len,
        keys: server_info::figure(info, "keys").unwrap_or_default(),
        slots: backup_manifest::runs(&backup_manifest::all_slots()),
    })
}
