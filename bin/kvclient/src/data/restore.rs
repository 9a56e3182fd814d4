//! `restore`: restores a backup into running servers, or with `--rewind` returns an application to
//! an earlier time. The crate `transfer` does the work.

use std::ffi::OsString;
use std::io;

use client::Client;
use terminal::exit_status::{Status, complain};
use terminal::signals::Signals;
use transfer::admin::connection::Admin;
use transfer::connections::server_info;
use transfer::restores::request::Request;
use transfer::restores::{rewind, steps};

use crate::announcement::announce;
use crate::app::output::conclude;
use crate::cluster::history_note;

/// Joins the date and the time of day after `--at` into one argument, because people type them
/// without quotes.
pub(crate) fn join_time(words: &mut Vec<OsString>) {
    let is_split = |words: &[OsString]| {
        let [option, day, clock] = words else { return false };
        let (Some(day), Some(clock)) = (day.to_str(), clock.to_str()) else { return false };
        let hour = clock.split_once(':').map(|(hour, _)| hour.parse::<u8>());
        option == "--at" && !day.contains(':') && matches!(hour, Some(Ok(_)))
    };
    let is_restore = words.iter().any(|word| word == "restore");
    if let Some(index) = words.windows(3).position(is_split).filter(|_| is_restore) {
        let clock = words.remove(index + 2);
        words
            .get_mut(index + 1)
            .into_iter()
            .for_each(|day| day.extend([" ".into(), clock.clone()]));
    }
}

/// Runs a restore or a rewind, and prints its result.
pub(crate) fn run(client: &mut Client, request: &Request<'_>) -> io::Result<Status> {
    // A restore adds applications and changes the settings of shared databases. Print a note if a
    // running history omits more databases as a result.
    history_note::around(client, |client| restore(client, request))
}

fn restore(client: &mut Client, request: &Request<'_>) -> io::Result<Status> {
    if let Err(why) = server_info::adopt_limits(client) {
        complain(&why);
        return Ok(Status::Refused);
    }
    announce(client, "restore", request.application);
    let signals = &Signals::take_all(client.config().interrupt.clone().unwrap_or_default())?;
    if !request.selection.rewind {
        return steps::run(client, request, signals, &mut io::stdout());
    }
    let admin = &mut Admin::new(client);
    let outcome = rewind::run(admin, request, signals);
    conclude(admin, outcome, request.selection.json)
}
