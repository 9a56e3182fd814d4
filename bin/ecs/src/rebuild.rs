//! `ecs rebuild`: replaces a lost ECS folder with a new one, built from the newest map that any
//! server has received.
//!
//! The command `map` ([`WholeMap`]) is sent to each server. A server returns the newest map that it
//! has *received*, even if it has not stored that map yet. A map contains durable decisions in
//! order, so the newest map includes all older ones.
//!
//! A decision that no server received had no effect, and can safely be lost. But if a decision is
//! known only to a server that was not queried, the new ECS would make it again, differently. So
//! every server in the newest map must answer, unless the operator declares it permanently gone
//! (`--accept-loss`). A server that refuses the request does not count as gone.
//!
//! The old ECS's last messages may still be unread in a server's socket. A server reads a
//! connection to its end before it reports the connection as closed. So a server that is still
//! connected to an ECS is polled until it disconnects. After that, it cannot receive a newer map.
//! If a server is still connected after [`END_WAIT_MAX`], the old ECS is alive, and no folder is
//! created.
//!
//! The old ECS may also be alive but partitioned from the servers. So each server then promises to
//! ignore the old ECS (R39), and is asked for its map once more. The servers see the new ECS as the
//! same cluster's next generation, which starts with a map that they already know.

use std::io::Write;
use std::time::{Duration, Instant};

use cluster::coordinator::WholeMap;
use cluster::lines::REPLICA_COUNT_MAX;
use cluster::lines::Secret;
use cluster::{Map, Version};
use process::read_secret;

use crate::args::Rebuild;
use crate::error::Error;
use crate::folder::Folder;
use crate::server_queries::{Cause, QueryError, ServerQueries};

/// How long a server may need to notice that its ECS is gone. A server sends a message every
/// second, and drops a connection after 10 s without an acknowledgement.
const END_WAIT_MAX: Duration = Duration::from_secs(20);

/// Interval for polling a server that is still connected to an ECS.
const END_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Builds the new folder, and reports progress to `out`.
///
/// # Errors
/// [`Error::Rebuild`] gives the reason. A failure never leaves a folder behind on which an ECS
/// would found a new cluster.
pub(crate) fn rebuild(args: &Rebuild, out: &mut dyn Write) -> Result<(), Error> {
    let is_there = args.dir.exists();
    if ["snapshot", "log"].iter().any(|name| args.dir.join(name).exists()) {
        return Err(Error::Exists { dir: args.dir.clone() });
    }
    let secret =
        args.secret_file.as_deref().map(|path| read_secret(path, Secret::new)).transpose()?;
    let queries = ServerQueries::new(args.tls.connector().map_err(Error::Access)?, secret);
    let mut maps = Vec::new();
    for address in &args.from {
        match query_when_disconnected(&queries, address, out) {
            Ok(map) if map.has_ecs => {
                return Err(Error::Rebuild {
                    why: format!(
                        "{address} is still connected to an ECS; end that one for good first"
                    ),
                });
            }
            Ok(map) => {
                report(out, &format!("{address}: map {}", map.delta.to));
                maps.push((address.as_str(), map));
            }
            Err(why) if args.accept_loss && may_be_gone(why.cause) => {
                report(out, &format!("{address}: {why}; skipped"));
            }
            Err(why) => {
                return Err(Error::Rebuild {
                    why: format!("{address}: {why}; {}", advice(why.cause)),
                });
            }
        }
    }
    // A server's promise to ignore the old ECS cannot be revoked. So first run every check that
    // works without the promises.
    check_all_queried(&newest(&maps)?.1, &maps, args.accept_loss)?;
    let folder = Folder::take(&args.dir)?;
    if folder.is_founded() {
        return Err(Error::Exists { dir: args.dir.clone() });
    }
    let made = collect_promises(&queries, &mut maps, out).and_then(|generation| {
        let (cluster, map) = newest(&maps)?;
        check_all_queried(&map, &maps, args.accept_loss)?;
        folder.found(Some((cluster, generation, map.clone()))).map(|()| (cluster, map))
    });
    if made.is_err() && !is_there {
        // Ignore a failed removal, so that the caller gets the error of the rebuild itself.
        std::fs::remove_dir_all(&args.dir).unwrap_or_default();
    }
    let (cluster, map) = made?;
    report(
        out,
        &format!(
            "made {} of cluster {cluster:032x}: map {}, {} servers; start `ecs --dir {}` at the address that the servers know",
            args.dir.display(),
            map.version(),
            map.servers().count(),
            args.dir.display()
        ),
    );
    Ok(())
}

/// Returns whether this failure could come from a server that is gone. An unexpected answer could,
/// because another program may now use the server's address.
fn may_be_gone(cause: Cause) -> bool {
    matches!(cause, Cause::Unreachable | Cause::Answer)
}

/// Returns what the operator should do about a server that did not send its map.
fn advice(cause: Cause) -> &'static str {
    match cause {
        Cause::Address => "give --from each server as HOST:PORT",
        Cause::Unreachable => "start that server, or add --accept-loss if it is gone for good",
        Cause::Tls => {
            "that server runs: use the same --tls-ca, --tls-cert, --tls-key and --tls-name as the ECS, or none if it had none"
        }
        Cause::Login => "that server runs: use the same --secret-file as the ECS",
        Cause::Busy => "that server runs: close some of its clients, and try again",
        Cause::Answer => {
            "something listens there: check the address, the flags --tls-ca, --tls-cert and --tls-key, and that server's log"
        }
    }
}

/// Asks every server that supports promises to ignore the old group, and then fetches that server's
/// map again. Returns the new group's generation.
fn collect_promises(
    queries: &ServerQueries,
    maps: &mut [(&str, WholeMap)],
    out: &mut dyn Write,
) -> Result<u64, Error> {
    let generation =
        maps.iter().filter_map(|(_, map)| map.generation).max().unwrap_or(0).saturating_add(1);
    for (address, map) in maps.iter_mut().filter(|(_, map)| map.generation.is_some()) {
        let promised = queries.promise(address, generation);
        if promised == Ok(false) {
            report(
                out,
                &format!(
                    "{address} cannot store its promise: make sure that no old node of the ECS runs again"
                ),
            );
        }
        let promised = promised.and_then(|_| queries.json(address, "map"));
        *map = promised.map_err(|why| Error::Rebuild {
            why: format!(
                "{address}: {why}; some servers now ignore the old ECS, so run `ecs rebuild` again"
            ),
        })?;
    }
    Ok(generation)
}

/// Reports progress. Errors are ignored, because only the folder matters.
fn report(out: &mut dyn Write, line: &str) {
    writeln!(out, "{line}").unwrap_or_default();
}

/// Waits until the server at `address` is disconnected from its ECS, and returns the newest map
/// that the server received. After a timeout, returns the map with `has_ecs` set.
fn query_when_disconnected(
    queries: &ServerQueries,
    address: &str,
    out: &mut dyn Write,
) -> Result<WholeMap, QueryError> {
    let (until, mut was_reported) = (Instant::now() + END_WAIT_MAX, false);
    loop {
        match queries.json::<WholeMap>(address, "map") {
            Ok(map) if map.has_ecs && Instant::now() < until => {
                if !std::mem::replace(&mut was_reported, true) {
                    let seconds = END_WAIT_MAX.as_secs();
                    let what = "is still connected to an ECS; waiting for that ECS to end";
                    report(out, &format!("{address} {what}, at most {seconds} s ..."));
                }
                std::thread::sleep(END_POLL_INTERVAL);
            }
            outcome => return outcome,
        }
    }
}

/// Returns the cluster id and the newest of the maps. All maps must belong to the same cluster.
fn newest(maps: &[(&str, WholeMap)]) -> Result<(u128, Map), Error> {
    let refused = |why: String| Error::Rebuild { why };
    let by_version = |(_, whole): &&(&str, WholeMap)| whole.delta.to;
    let Some((address, whole)) = maps.iter().max_by_key(by_version) else {
        return Err(refused("no server answered".to_owned()));
    };
    if let Some((other, _)) = maps.iter().find(|(_, other)| other.cluster != whole.cluster) {
        return Err(refused(format!(
            "{other} and {address} are of different clusters; name the servers of one"
        )));
    }
    let cluster = u128::from_str_radix(&whole.cluster, 16);
    let cluster =
        cluster.map_err(|error| refused(format!("{address}: invalid cluster number: {error}")))?;
    let Some((_, ring)) = &whole.delta.ring else {
        return Err(refused("no server has received a ring yet; start a new cluster".to_owned()));
    };
    if whole.delta.from != Version(0)
        || !(1..=REPLICA_COUNT_MAX).contains(&(whole.replica_count as u64))
    {
        return Err(refused(format!("{address} sent an incomplete map")));
    }
    let mut map = Map::new(ring.slot_count(), whole.replica_count);
    let taken = map.apply(&whole.delta);
    taken.map_err(|error| refused(format!("{address} sent an invalid map: {error:?}")))?;
    Ok((cluster, map))
}

/// Checks that every server in the map was queried. Servers that have left are exempt, because they
/// received no later decisions.
fn check_all_queried(
    map: &Map,
    maps: &[(&str, WholeMap)],
    is_loss_accepted: bool,
) -> Result<(), Error> {
    let is_asked = |address: &str| maps.iter().any(|(asked, _)| *asked == address);
    let left_out: Vec<_> = map
        .servers()
        .filter(|(_, server)| !is_asked(&server.address))
        .map(|(id, server)| format!("{id} ({})", server.address))
        .collect();
    if left_out.is_empty() || is_loss_accepted {
        return Ok(());
    }
    Err(Error::Rebuild {
        why: format!(
            "these servers of the cluster were not asked: {}; name all with --from, by exactly these addresses. Add --accept-loss only if they are gone for good",
            left_out.join(", ")
        ),
    })
}
