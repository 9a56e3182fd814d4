//! A process's resource usage, as the operating system reports it.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use harness::Server;
use harness::soak::growth::Sample;

/// Ticks of processor time in a second, as `/proc` counts them.
const TICK_RATE: f64 = 100.0;

/// The samples of one process.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    pub(crate) name: String,
    /// Bytes of anonymous memory, whether resident or swapped out.
    pub(crate) memory: Vec<Sample>,
    pub(crate) descriptors: Vec<Sample>,
    pub(crate) threads: Vec<Sample>,
    /// Bytes of the files in its folder.
    pub(crate) disk: Vec<Sample>,
    /// Seconds of processor time since its start.
    pub(crate) processor: Vec<Sample>,
}

impl Usage {
    pub(crate) fn new(name: String) -> Self {
        Self { name, ..Self::default() }
    }

    /// Takes a sample of everything. Fails if the process has ended.
    pub(crate) fn sample(&mut self, process: &Server, at: Duration) -> io::Result<()> {
        let folder = Path::new("/proc").join(process.pid().as_raw_nonzero().to_string());
        let status = fs::read_to_string(folder.join("status"))?;
        let field =
            |name| number(status.split_whitespace().skip_while(|word| *word != name).nth(1));
        let stat = fs::read_to_string(folder.join("stat"))?;
        let ticks = |index| number(stat.rsplit(") ").next().and_then(|s| s.split(' ').nth(index)));
        for (samples, value) in [
            (&mut self.memory, (field("RssAnon:")? + field("VmSwap:")?) * 1024.0),
            (&mut self.descriptors, fs::read_dir(folder.join("fd"))?.count() as f64),
            (&mut self.threads, field("Threads:")?),
            (&mut self.disk, files_len(process.dir()) as f64),
            (&mut self.processor, (ticks(11)? + ticks(12)?) / TICK_RATE),
        ] {
            samples.push(Sample { at, value });
        }
        Ok(())
    }
}

fn number(word: Option<&str>) -> io::Result<f64> {
    word.and_then(|word| word.parse().ok()).ok_or_else(|| io::Error::other("it has no memory"))
}

/// Returns the bytes of all files below `folder`. A file that a merge removes meanwhile counts as empty.
fn files_len(folder: &Path) -> u64 {
    let len = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => files_len(&entry.path()),
        metadata => metadata.map_or(0, |metadata| metadata.len()),
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(len).sum()
}
