//! Asks for confirmation before a command that destroys data. Without a terminal the answer is no.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use crate::answer::Answer;
use crate::exit_status::Status;

/// The answer that accepts the loss of data.
const YES: &str = "yes";

/// Shows the `lines` and the `warning`, and asks the operator whether to continue.
///
/// # Errors
/// Returns the command's failure if the operator does not agree.
pub fn confirm(lines: &[String], warning: &str) -> Result<(), Answer> {
    let shown = lines.join("\n");
    if is_answered_yes(&format!("{shown}\n{warning} Continue? [{YES}/no] ")) {
        return Ok(());
    }
    let message = format!("{shown}\nnothing was done; --yes does it without asking");
    Err(Answer::failed(Status::Refused, message))
}

fn is_answered_yes(question: &str) -> bool {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        return false;
    }
    let mut stderr = io::stderr();
    let mut said = String::new();
    let is_asked = stderr.write_all(question.as_bytes()).and_then(|()| stderr.flush()).is_ok();
    is_asked && stdin.lock().read_line(&mut said).is_ok() && said.trim() == YES
}
