//! What a server's `info` tells the commands: its version and its limits.

use std::str::FromStr;

use client::{Client, Error, Limits};
use cluster::Level;
use terminal::advice::explain;

/// The longest key and value that any server allows.
pub const CEILINGS: Limits = Limits {
    key_len_max: bitcask::Config::KEY_LEN_CEILING,
    value_len_max: bitcask::Config::VALUE_LEN_CEILING,
};

/// The last release. Its servers are the oldest that this program works with.
const OLDEST_VERSION: [u32; 3] = [0, 1, 16];

/// Returns the `info` of the client's server.
///
/// # Errors
/// Why it cannot be had, or that the server is older than the last release.
pub fn fetch(client: &mut Client) -> Result<Vec<(String, String)>, String> {
    let info = client.info().map_err(|error| explain(&error))?;
    check_version(&info, client).map(|()| info)
}

fn check_version(info: &[(String, String)], client: &Client) -> Result<(), String> {
    let Some(version) = figure::<String>(info, "version") else { return Ok(()) };
    if numbers_in(&version).ge(OLDEST_VERSION) {
        return Ok(());
    }
    Err(format!(
        "{} runs version {}, and this needs 0.1.16 or later: use the kvclient of that server",
        client.server().unwrap_or("the server"),
        version.escape_debug()
    ))
}

/// Returns a figure of a server's `info`.
pub fn figure<T: FromStr>(info: &[(String, String)], name: &str) -> Option<T> {
    info.iter().find(|(found, _)| found == name)?.1.parse().ok()
}

/// Returns the store's format level, or the lowest one if the server does not tell it.
pub(crate) fn format_level(client: &mut Client) -> Level {
    let info = client.info().unwrap_or_default();
    figure(&info, "format_level").map(Level).unwrap_or_default()
}

fn numbers_in(version: &str) -> impl Iterator<Item = u32> {
    version.split(['.', '-']).map_while(|number| number.parse().ok())
}

/// Gives the client the limits of its server.
///
/// # Errors
/// The server cannot be asked, or is older than the last release.
pub fn adopt_limits(client: &mut Client) -> Result<(), String> {
    let info = ask_limits(client).map_err(|error| explain(&error))?;
    check_version(&info, client)
}

/// Sets the client's limits, and returns the `info` that has them. It is empty for a user with
/// `deny=info`, and the server then refuses what is too long.
fn ask_limits(client: &mut Client) -> Result<Vec<(String, String)>, Error> {
    let info = match client.info() {
        Err(Error::Complaint { .. }) => Vec::new(),
        info => info?,
    };
    // The server itself refuses a key that is too long only for the line protocol.
    client.set_limits(Limits {
        key_len_max: figure(&info, "max_redis_key_bytes").unwrap_or(CEILINGS.key_len_max),
        value_len_max: figure(&info, "max_value_bytes").unwrap_or(CEILINGS.value_len_max),
    });
    Ok(info)
}

/// Asks for the limits only if a key or value is beyond the present limits, which saves a round trip for all others.
pub fn fit(client: &mut Client, key: &[u8], value: &[u8]) -> Result<(), Error> {
    let Limits { key_len_max, value_len_max } = client.config().limits;
    let fits = key.len() <= key_len_max && value.len() <= value_len_max;
    if fits { Ok(()) } else { ask_limits(client).map(drop) }
}
