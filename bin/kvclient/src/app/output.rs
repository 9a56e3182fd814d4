//! Prints the result of a command about applications.

use std::io::{self, Write as _};

use serde_json::Value;
use terminal::answer::{Answer, printable};
use terminal::exit_status::{Status, complain};
use transfer::admin::connection::Admin;
use transfer::admin::report::Report;

/// Prints a command's result, and only afterwards tells the servers that the command's task (such
/// as a swap) has ended. So an operator who has not seen the result can safely repeat the command:
/// nothing is swapped twice (R160).
pub(crate) fn conclude(
    admin: &mut Admin<'_>,
    outcome: Result<Report, Answer>,
    is_json: bool,
) -> io::Result<Status> {
    let fail = |answer: Answer| {
        complain(&answer.lines.join("\n"));
        answer.status
    };
    let report = match outcome {
        Ok(report) => report,
        Err(answer) => return Ok(fail(answer)),
    };
    let status = write(&report, is_json)?;
    match report.worker.map(|worker| admin.despite_interrupt(|admin| worker.end(admin))) {
        Some(Err(answer)) => Ok(fail(answer)),
        Some(Ok(())) | None => Ok(status),
    }
}

/// Writes the result to standard output, and all else to standard error.
fn write(report: &Report, is_json: bool) -> io::Result<Status> {
    let text = if is_json { escaped(&report.json) } else { report.lines.join("\n") };
    let mut out = io::stdout().lock();
    let written = writeln!(out, "{text}").and_then(|()| out.flush());
    for note in &report.notes {
        complain(&format!("note: {}", printable(note)));
    }
    match &report.failure {
        Some(failure) => {
            complain(&failure.lines.join("\n"));
            Ok(failure.status)
        }
        None => written.map(|()| Status::Done),
    }
}

/// Encodes JSON with all control characters escaped. JSON allows the control characters from 127 up
/// unescaped, but a terminal may interpret them.
fn escaped(json: &Value) -> String {
    let escape = |letter: char| {
        if letter.is_control() { format!("\\u{:04x}", u32::from(letter)) } else { letter.into() }
    };
    json.to_string().chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn escaped_json_has_no_control_characters_and_parses_to_the_same_value() {
        let value = json!("\u{1b}\u{7f}\u{9b}é");
        assert_eq!(escaped(&value), r#""\u001b\u007f\u009bé""#);
        assert_eq!(serde_json::from_str::<Value>(&escaped(&value)).unwrap(), value);
    }
}
