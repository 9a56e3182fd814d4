//! What a server's `info` tells the commands: its limits, and whether values have a time to live.

use std::collections::BTreeSet;
use std::str::FromStr;

use client::{Client, Config, Error, Limits};

/// The longest key and value that any server allows.
pub const CEILINGS: Limits = Limits {
    key_len_max: bitcask::Config::KEY_LEN_CEILING,
    value_len_max: bitcask::Config::VALUE_LEN_CEILING,
};

/// Returns whether a server's `info` is that of a version with collections and databases.
pub fn knows_collections(info: &[(String, String)]) -> bool {
    is_at_least(info, [0, 1, 6])
}

/// Returns whether a server's `info` is that of this version or a later one.
pub(crate) fn is_at_least(info: &[(String, String)], least: [u32; 3]) -> bool {
    let version: String = figure(info, "version").unwrap_or_default();
    version.split(['.', '-']).map_while(|number| number.parse::<u32>().ok()).ge(least)
}

/// Returns a figure of a server's `info`.
pub fn figure<T: FromStr>(info: &[(String, String)], name: &str) -> Option<T> {
    info.iter().find(|(found, _)| found == name)?.1.parse().ok()
}

/// Gives the client the limits of its server. One that does not tell them, before version 0.1.2, gets anything and refuses by itself.
/// Returns whether the server knows collections.
pub fn adopt_limits(client: &mut Client) -> Result<bool, Error> {
    let info = match client.info() {
        Err(Error::Complaint { .. }) => Vec::new(),
        info => info?,
    };
    // The server itself refuses a key that is too long only for the line protocol.
    let key_len_max = figure(&info, "max_redis_key_bytes").or(figure(&info, "max_key_bytes"));
    client.set_limits(Limits {
        key_len_max: key_len_max.unwrap_or(CEILINGS.key_len_max),
        value_len_max: figure(&info, "max_value_bytes").unwrap_or(CEILINGS.value_len_max),
    });
    Ok(knows_collections(&info))
}

/// Does so only if a key or value is beyond the present limits, which saves a round trip for all others.
pub fn fit(client: &mut Client, key: &[u8], value: &[u8]) -> Result<(), Error> {
    let Limits { key_len_max, value_len_max } = client.config().limits;
    let fits = key.len() <= key_len_max && value.len() <= value_len_max;
    if fits { Ok(()) } else { adopt_limits(client).map(drop) }
}

/// Returns whether any server has values with a time to live; `None` if one does not tell.
pub fn has_expiring_values(client: &mut Client) -> Option<bool> {
    let has_some =
        |client: &mut Client| Some(figure::<u64>(&client.info().ok()?, "keys_expiring")? > 0);
    let own = has_some(client)?;
    if own || client.ecs().is_err() {
        return Some(own);
    }
    let servers: BTreeSet<_> = client.keyrange().ok()?.iter().map(|range| range.server).collect();
    let config = Config { timeout: client.config().attempt_timeout, ..client.config().clone() };
    let mut others =
        servers.iter().map(|server| Client::new(vec![server.to_string()], config.clone()));
    others.try_fold(false, |found, mut other| Some(found || has_some(&mut other)?))
}
