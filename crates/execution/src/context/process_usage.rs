//! This process's memory and CPU usage, read from `/proc`. Client libraries send `INFO` whenever
//! they connect, so these reads must be cheap.

use std::fs::File;
use std::io::Read as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The needed fields of a one-line file lie within this many bytes.
const LINE_LEN_MAX: usize = 512;

/// How often the peak is read from the kernel, which formats about sixty lines for each read.
const PEAK_READ_EVERY: Duration = Duration::from_secs(1);

/// The highest resident memory observed here or reported by the kernel, and when the kernel was
/// last asked.
static PEAK_LEN: AtomicU64 = AtomicU64::new(0);
static PEAK_READ_AT: Mutex<Option<Instant>> = Mutex::new(None);

/// Reads a file of one line. `read_to_string` would take two to five more system calls.
fn read_line(path: &str) -> Option<String> {
    let mut bytes = [0; LINE_LEN_MAX];
    let len = File::open(path).ok()?.read(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(bytes.get(..len)?).into_owned())
}

/// Returns the resident memory of the process in bytes, on Linux.
pub(crate) fn resident_len() -> Option<u64> {
    let text = read_line("/proc/self/statm")?;
    let pages: u64 = text.split(' ').nth(1)?.parse().ok()?;
    let len = pages * rustix::param::page_size() as u64;
    PEAK_LEN.fetch_max(len, Ordering::Relaxed);
    Some(len)
}

/// Returns the processor time that the process has used, on Linux.
pub(crate) fn processor_times() -> Option<redis::ProcessorTimes> {
    let text = read_line("/proc/self/stat")?;
    // The program's name may contain spaces. The times are the 12th and 13th field after the name.
    let mut fields = text.rsplit_once(')')?.1.split_whitespace().skip(11);
    let tick_rate = u32::try_from(rustix::param::clock_ticks_per_second()).ok()?;
    let mut next = || Duration::from_secs(fields.next()?.parse().ok()?).checked_div(tick_rate);
    Some(redis::ProcessorTimes { user: next()?, system: next()? })
}

/// Returns the peak resident memory of the process, in bytes.
pub(crate) fn peak_resident_len() -> Option<u64> {
    let mut read_at = PEAK_READ_AT.lock().unwrap_or_else(PoisonError::into_inner);
    if read_at.is_none_or(|at| at.elapsed() >= PEAK_READ_EVERY) {
        let text = std::fs::read_to_string("/proc/self/status").ok()?;
        let kibibytes: u64 =
            text.split_once("VmHWM:")?.1.split_whitespace().next()?.parse().ok()?;
        PEAK_LEN.fetch_max(kibibytes * 1024, Ordering::Relaxed);
        *read_at = Some(Instant::now());
    }
    Some(PEAK_LEN.load(Ordering::Relaxed))
}
