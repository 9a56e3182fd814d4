//! Clients for the demonstrations: one writes while the cluster changes, and one reads everything
//! back.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use client::Client;

use super::super::{Local, Result, refused, say};

/// The time between two writes.
const PAUSE: Duration = Duration::from_millis(10);

/// Returns a client of the cluster.
pub(super) fn client(local: &Local) -> Client {
    Client::new(local.folder.addresses(), local.client_config())
}

/// Runs `work` while a client writes `live-0`, `live-1` and so on. Returns how many keys were
/// written.
pub(super) fn while_writing(local: &Local, work: impl FnOnce() -> Result<()>) -> Result<usize> {
    let (mut client, has_ended) = (client(local), AtomicBool::new(false));
    let (mut count, mut failed, mut longest) = (0, 0, Duration::ZERO);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !has_ended.load(Ordering::SeqCst) {
                let began_at = Instant::now();
                failed += usize::from(!put(&mut client, "live", count));
                longest = longest.max(began_at.elapsed());
                count += 1;
                thread::sleep(PAUSE);
            }
        });
        let worked = work();
        has_ended.store(true, Ordering::SeqCst);
        worked
    })?;
    let longest = longest.as_millis();
    say(&format!(
        "meanwhile {count} writes, one after the other: {failed} failed, the longest took {longest} ms"
    ));
    Ok(count)
}

/// Stores `value-N` under the key `PREFIX-N`, where N is `number`. Returns whether the put
/// succeeded.
pub(super) fn put(client: &mut Client, prefix: &str, number: usize) -> bool {
    let (key, value) = (format!("{prefix}-{number}"), format!("value-{number}"));
    client.put(key.as_bytes(), value.as_bytes()).is_done()
}

/// Reads `count` keys back. Fails unless all hold the values that were written.
pub(super) fn read_back(local: &Local, prefix: &str, count: usize) -> Result<()> {
    let mut client = client(local);
    let mut is_right = |number: &usize| {
        let found = client.get(format!("{prefix}-{number}").as_bytes());
        found.is_ok_and(|value| value == Some(format!("value-{number}").into_bytes()))
    };
    let right = (0..count).filter(&mut is_right).count();
    let summary =
        format!("{right} of {count} keys {prefix}-… are there, with the values that were written");
    if right < count {
        return refused(summary);
    }
    say(&summary);
    Ok(())
}
