//! Reads a Ringcask server's version and limits from its `info`.

use std::str::FromStr;

use client::{Client, Error, Limits};
use cluster::Level;
use terminal::advice::explain;

/// The longest key and value that any server allows.
pub const CEILINGS: Limits = Limits {
    key_len_max: bitcask::Config::KEY_LEN_CEILING,
    value_len_max: bitcask::Config::VALUE_LEN_CEILING,
};

/// The last release, which is the oldest server version that this program works with.
const OLDEST_VERSION: [u32; 3] = [0, 1, 16];

/// Returns the `info` of the client's server.
///
/// # Errors
/// The request failed, or the server is older than the last release.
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

/// Returns the value of one field of a server's `info`.
pub fn figure<T: FromStr>(info: &[(String, String)], name: &str) -> Option<T> {
    info.iter().find(|(found, _)| found == name)?.1.parse().ok()
}

/// Returns the store's format level, or the lowest level if the server does not report one.
pub(crate) fn format_level(client: &mut Client) -> Level {
    let info = client.info().unwrap_or_default();
    figure(&info, "format_level").map(Level).unwrap_or_default()
}

fn numbers_in(version: &str) -> impl Iterator<Item = u32> {
    version.split(['.', '-']).map_while(|number| number.parse().ok())
}

/// Sets the client's key and value limits to those of its server.
///
/// # Errors
/// The server cannot be asked, or is older than the last release.
pub fn adopt_limits(client: &mut Client) -> Result<(), String> {
    let info = ask_limits(client).map_err(|error| explain(&error))?;
    check_version(&info, client)
}

/// Sets the client's limits from the server's `info`, and returns that `info`. For a user with
/// `deny=info`, the `info` is empty, so the limits become `CEILINGS`. The server itself then
/// refuses keys and values that are too long.
fn ask_limits(client: &mut Client) -> Result<Vec<(String, String)>, Error> {
    let info = match client.info() {
        Err(Error::Complaint { .. }) => Vec::new(),
        info => info?,
    };
    // Use the Redis protocol's key limit. A key that is too long only for the line protocol is
    // refused by the server itself.
    client.set_limits(Limits {
        key_len_max: figure(&info, "max_redis_key_bytes").unwrap_or(CEILINGS.key_len_max),
        value_len_max: figure(&info, "max_value_bytes").unwrap_or(CEILINGS.value_len_max),
    });
    Ok(info)
}

/// Fetches the server's limits only if `key` or `value` exceeds the client's current limits. That
/// saves a round trip for all other requests.
pub fn fit(client: &mut Client, key: &[u8], value: &[u8]) -> Result<(), Error> {
    let Limits { key_len_max, value_len_max } = client.config().limits;
    let fits = key.len() <= key_len_max && value.len() <= value_len_max;
    if fits { Ok(()) } else { ask_limits(client).map(drop) }
}
