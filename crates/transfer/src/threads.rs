//! Runs work on several threads.

use std::panic::resume_unwind;
use std::thread;

/// Runs `work` on all items in parallel, with one thread for each.
pub fn at_once<I: Send, T: Send>(items: &mut [I], work: impl Fn(&mut I) -> T + Sync) -> Vec<T> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.iter_mut().map(|item| scope.spawn(|| work(item))).collect();
        threads
            .into_iter()
            .map(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}
