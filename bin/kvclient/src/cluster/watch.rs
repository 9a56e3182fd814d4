//! `cluster watch`: keeps refreshing the status until the user presses Ctrl-C or q.
//!
//! On a terminal it uses the alternate screen, and restores the old screen at the end. Otherwise it
//! prints one status after another, and ends when the reader closes the pipe. If the ECS does not
//! answer, it shows the error, asks the servers for the ECS's address again, and retries.

use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::time::Duration;

use client::{Config, Coordinator};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetwinsize, tcsetattr,
};
use terminal::answer::Answer;
use terminal::exit_status::Status;

use super::{ClusterArgs, find, status_or_nodes};
use crate::session::Session;

/// The refresh interval. It is short enough to show progress, and puts negligible load on the ECS.
const PERIOD: Duration = Duration::from_millis(500);

/// The byte that Ctrl-C produces when the terminal does not turn it into a signal.
const CTRL_C: u8 = 3;

/// Switches to the alternate screen, and hides the cursor.
const SCREEN_ON: &str = "\x1b[?1049h\x1b[?25l";

/// Shows the cursor, and restores the old screen.
const SCREEN_OFF: &str = "\x1b[?25h\x1b[?1049l";

/// Moves the cursor to the top. Clearing the screen instead would flicker.
const TOP: &str = "\x1b[H";

/// Clears the rest of a line, and of the screen.
const WIPE_LINE: &str = "\x1b[K";
const WIPE_BELOW: &str = "\x1b[J";

/// Shows the status until the user ends it.
pub(crate) fn run(args: &ClusterArgs, session: &mut Session) -> io::Result<Status> {
    let screen = Screen::take()?;
    let mut coordinator = None;
    loop {
        let lines = status_lines(args, session, &mut coordinator);
        let lines = lines.unwrap_or_else(|answer| answer.lines);
        match &screen {
            Some(screen) => screen.draw(&lines)?,
            None => write(&format!("{}\n\n", lines.join("\n")))?,
        }
        if wait_for_quit(screen.is_some())? {
            return Ok(Status::Done);
        }
    }
}

/// Returns the lines to show now. After a failure, the next call looks up the ECS again.
fn status_lines(
    args: &ClusterArgs,
    session: &mut Session,
    coordinator: &mut Option<Coordinator>,
) -> Result<Vec<String>, Answer> {
    let mut asked = match coordinator.take() {
        Some(known) => known,
        None => {
            let address = find(args, session)?.nodes().join(",");
            // Use a short timeout, because a person is watching.
            let timeout = session.config().timeout.min(PERIOD * 4);
            Coordinator::new(address, Config { timeout, ..session.config().clone() })
        }
    };
    let found = status_or_nodes(&mut asked, session.config())?;
    *coordinator = Some(asked);
    Ok(found.lines.into_iter().chain(found.complaint).collect())
}

/// Waits until the next status is due. Returns whether the user wants to quit.
fn wait_for_quit(has_keys: bool) -> io::Result<bool> {
    if !has_keys {
        std::thread::sleep(PERIOD);
        return Ok(false);
    }
    let stdin = io::stdin();
    let period = Timespec::try_from(PERIOD).map_err(io::Error::other)?;
    let mut fds = [PollFd::new(&stdin, PollFlags::IN)];
    match poll(&mut fds, Some(&period)) {
        Ok(0) | Err(rustix::io::Errno::INTR) => return Ok(false),
        Ok(_) => {}
        Err(errno) => return Err(errno.into()),
    }
    let mut keys = [0; 64];
    let len = stdin.lock().read(&mut keys)?;
    let typed = keys.get(..len).unwrap_or_default();
    Ok(len == 0 || typed.iter().any(|key| matches!(key, b'q' | b'Q' | &CTRL_C)))
}

/// A terminal in raw mode, which reports each key press at once. Dropping this value restores the
/// old screen.
struct Screen {
    before: Termios,
}

impl Screen {
    /// Takes over the terminal. Returns `None` if standard input or output is not a terminal.
    fn take() -> io::Result<Option<Self>> {
        let stdin = io::stdin();
        if !(stdin.is_terminal() && io::stdout().is_terminal()) {
            return Ok(None);
        }
        let before = tcgetattr(&stdin)?;
        let mut raw = before.clone();
        // Turn off `ISIG` too, so that Ctrl-C cannot end the process before the old screen is
        // restored.
        raw.local_modes &= !(LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG);
        raw.special_codes[SpecialCodeIndex::VMIN] = 0;
        raw.special_codes[SpecialCodeIndex::VTIME] = 0;
        let screen = Self { before };
        tcsetattr(&stdin, OptionalActions::Now, &raw)?;
        write(SCREEN_ON)?;
        Ok(Some(screen))
    }

    /// Draws as many of the `lines` as fit.
    fn draw(&self, lines: &[String]) -> io::Result<()> {
        let size = tcgetwinsize(io::stdout())?;
        let (width, height) = (usize::from(size.ws_col), usize::from(size.ws_row));
        write(&render_screen(lines, width, height))
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // If the terminal is gone, there is nothing to restore.
        drop(write(SCREEN_OFF));
        tcsetattr(io::stdin(), OptionalActions::Now, &self.before).unwrap_or_default();
    }
}

/// Writes text to standard output at once.
fn write(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// Returns the output that shows `lines` on a screen of this size. An unknown size counts as 80 by 24. The last line is the
/// summary, and is always shown.
fn render_screen(lines: &[String], width: usize, height: usize) -> String {
    let (width, height) = if width == 0 || height == 0 { (80, 24) } else { (width, height.max(3)) };
    let foot = ["", "q leaves"].map(str::to_owned);
    let room = height.saturating_sub(foot.len());
    let mut shown: Vec<&String> = lines.iter().collect();
    if shown.len() > room {
        let last = shown.pop();
        shown.truncate(room.saturating_sub(1));
        shown.extend(last);
    }
    let mut text = TOP.to_owned();
    let cut = |line: &String| line.chars().take(width).collect::<String>();
    let all: Vec<String> = shown.into_iter().chain(&foot).map(cut).collect();
    text += &all.join(&format!("{WIPE_LINE}\r\n"));
    text + WIPE_LINE + WIPE_BELOW
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_fits_the_screen_and_keeps_the_summary_line() {
        let lines: Vec<String> = (0..50).map(|number| format!("line number {number}")).collect();
        let text = render_screen(&lines, 8, 10);
        let shown: Vec<&str> = text.trim_start_matches(TOP).split("\r\n").collect();
        assert_eq!(shown.len(), 10);
        assert!(shown.iter().all(|line| line.split('\x1b').next().unwrap().chars().count() <= 8));
        let whole = render_screen(&lines, 80, 10);
        assert!(whole.contains("line number 49") && !whole.contains("line number 40"));
        assert!(
            render_screen(&lines[..3], 0, 0).contains("line number 2\x1b[K\r\n\x1b[K\r\nq leaves")
        );
    }
}
