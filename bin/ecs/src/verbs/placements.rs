//! The commands `pin` and `unpin`. They ask the coordinator to change a database's placement, and
//! wait for the outcome (R106).

use std::thread;
use std::time::{Duration, Instant};

use cluster::coordinator::{Answer, Command, PlacementRefusal};
use record_names::{DATABASE_COUNT, Placement, STORED_DATABASE_COUNT};

use super::decide;
use crate::host::{Host, Unanswered};
use crate::reply::{Reply, WAIT_MAX, printable};

/// Interval for polling a database that is closed to clients during its change of placement. The
/// coordinator reopens the database within seconds.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// How long the rough key count waits for one server. It asks no further server after that time
/// either. The count is only a shortcut, and must not use up the timeout of the operator's client.
const ROUGH_COUNT_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the reply to a command that sets the placement of the database numbered `word`.
pub(super) fn answer(host: &Host, verb: &str, word: &str, placement: Placement) -> Reply {
    let Some(database) = word.parse().ok().filter(|number| *number < STORED_DATABASE_COUNT) else {
        let last = STORED_DATABASE_COUNT - 1;
        return Ok(format!("{verb}_error {} the databases are 0 to {last}", printable(word)));
    };
    Ok(match change(host, database, placement)? {
        None => format!("{verb}_success {database}"),
        Some(why) => format!("{verb}_error {database} {why}"),
    })
}

/// Changes a database's placement. Returns `Some` reason if the change is refused.
fn change(host: &Host, database: u8, placement: Placement) -> Result<Option<String>, Unanswered> {
    let (placements, servers) =
        host.look(WAIT_MAX, |_, it, now| (it.map().placements(), it.witnesses(now)))?;
    if placements.closed.is_none() && placements.pinned.placement_of(database) == placement {
        return Ok(None);
    }

    // The change closes the database to clients, which would stall an application that uses it. So
    // first take a rough key count, and refuse early if there are keys.
    let queries = host.queries.with_timeout(ROUGH_COUNT_TIMEOUT);
    let count_at = |(_, address): &(_, String)| {
        let counts: Vec<u64> = queries.json(address, "keycounts").ok()?;
        counts.get(usize::from(database)).copied()
    };
    let deadline = Instant::now() + ROUGH_COUNT_TIMEOUT;
    let asked = servers.iter().take_while(|_| Instant::now() < deadline);
    if let key_count @ 1.. = asked.filter_map(count_at).sum() {
        return Ok(Some(refusal_text(database, PlacementRefusal::HasKeys(key_count))));
    }

    // The coordinator closes the database, and has the servers count its keys exactly.
    if decide(host, Command::SetPlacement(database, placement))? == Answer::NotNow {
        let why = "a server is not seen, or another database is changing: try again when `kvclient cluster health` passes";
        return Ok(Some(why.to_owned()));
    }
    loop {
        let (placements, refusal) =
            host.look(WAIT_MAX, |_, it, _| (it.map().placements(), it.placement_refusal()))?;
        if placements.pinned.placement_of(database) == placement {
            return Ok(None);
        }
        if placements.closed != Some(database) {
            return Ok(Some(refusal_text(
                database,
                refusal.unwrap_or(PlacementRefusal::Uncounted),
            )));
        }
        thread::sleep(CHECK_INTERVAL);
    }
}

fn refusal_text(database: u8, refusal: PlacementRefusal) -> String {
    match refusal {
        // The advice below does not apply to an application's databases: the commands that move
        // keys take the application's name, not its stored database numbers.
        PlacementRefusal::HasKeys(count) if database >= DATABASE_COUNT => {
            format!("only an empty database changes its placement, and this one has keys ({count})")
        }
        PlacementRefusal::HasKeys(count) => format!(
            "only an empty database changes its placement, and this one has keys ({count}): save them with `kvclient backup --to FILE`, \
             flush it, repeat this command, and run `kvclient restore --database {database} FILE`. \
             Or move them into another database with `kvclient import --follow`"
        ),
        _ => "not all servers have counted its keys in time: try again when `kvclient cluster health --settled` passes".to_owned(),
    }
}
