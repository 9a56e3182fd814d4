//! Runs commands from a pipe: one per line, each answered with one line, without prompt or colours.
//!
//! Where a person would see a table, a program gets the line that the server sent. Only `help`
//! answers with several lines. Errors are answers too, and begin with `error: `. Each answer is
//! written before the next command is read, so that a program at both ends of the pipes can hold a
//! conversation.

use std::io::{self, BufReader, Read, Write};

use terminal::answer::Answer;
use terminal::exit_status::Status;
use terminal::lines::{self, LINE_LEN_MAX, Line};

use crate::session::Session;
use crate::shell::command::{self, Command};
use crate::shell::help;
use crate::shell::transaction;

/// Runs the commands in `input`. Returns the worst outcome.
pub(crate) fn run(
    mut session: Session,
    input: &mut BufReader<impl Read>,
    output: &mut impl Write,
) -> io::Result<Status> {
    let mut worst = Status::Done;
    match converse(&mut session, input, output, &mut worst) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        // The reader has closed the pipe, so the remaining commands were not executed.
        Err(_) => Ok(worst.max(Status::Refused)),
        Ok(()) if session.transaction.is_some() => Ok(worst.max(Status::Refused)),
        Ok(()) => Ok(worst),
    }
}

fn converse(
    session: &mut Session,
    input: &mut BufReader<impl Read>,
    output: &mut impl Write,
    worst: &mut Status,
) -> io::Result<()> {
    let (mut line, mut is_first) = (Vec::new(), true);
    while let Some(found) = lines::read(input, &mut line, LINE_LEN_MAX)? {
        let is_utf_16 = std::mem::take(&mut is_first) && lines::is_utf_16(&line);
        let answer = match command::parse(&line) {
            _ if found == Line::TooLong => {
                let message = format!("the line is longer than {LINE_LEN_MAX} bytes");
                Answer::failed(Status::Usage, message)
            }
            _ if is_utf_16 => Answer::failed(Status::Usage, lines::UTF_16),
            _ if lines::is_ended_by_cr(&line, |word| help::topic(word).is_some()) => {
                Answer::failed(Status::Usage, lines::ENDED_BY_CR)
            }
            Ok(None) => continue,
            Ok(Some(Command::Quit)) => break,
            Ok(Some(command)) => command.answer(session),
            Err(error) => Answer::failed(Status::Usage, error),
        };
        transaction::note(&line, &answer, session);
        *worst = answer.status.max(*worst);
        answer.write(output, "error:", true)?;
        if !input.buffer().contains(&b'\n') {
            output.flush()?;
        }
    }
    if let Some(answer) = transaction::abandon(session) {
        *worst = answer.status.max(*worst);
        answer.write(output, "error:", true)?;
    }
    output.flush()
}
