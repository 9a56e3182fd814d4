//! Adds an application, for `app add` and for a restore.
//!
//! The password is stored last, so no client can use a database before its placement is set (R126).

use applications::{Description, Options, Stage};
use client::Client;
use terminal::answer::{Answer, refused};

use super::addresses::Addresses;
use super::connection::{Admin, unfinished};
use super::ecs::is_cluster;
use super::passwords::Passwords;
use super::placements;
use super::report::Report;

const WITHOUT_USERS: &str = "without kvserver --users, anybody can enter any application";

const SHARED_CHANNELS: &str = "the clients of the adopted databases, also those with the old address, no longer share channels with other databases";

/// An application whose password is stored.
#[derive(Debug)]
pub(crate) struct Added {
    /// The application.
    pub(crate) description: Description,
    /// The application's settings and address. They may contain a new password that is shown
    /// nowhere else.
    pub(crate) lines: Vec<String>,
    /// An error that the command must return after it has printed `lines`.
    pub(crate) failure: Option<Answer>,
}

/// Adds an application, or finishes adding it.
///
/// # Errors
/// No password was stored, for example because the application exists.
pub(crate) fn add(
    client: &mut Client,
    name: &str,
    options: &Options,
    passwords: &Passwords,
) -> Result<Added, Answer> {
    let admin = &mut Admin::new(client);
    let present = admin.find(name)?;
    let (description, report) = add_new(admin, name, options, passwords, present.as_ref())?;
    Ok(Added { description, lines: report.lines, failure: report.failure })
}

/// Adds an application, or finishes adding the half-added one in `present`. Returns the
/// application's description and the report to print.
pub fn add_new(
    admin: &mut Admin<'_>,
    name: &str,
    options: &Options,
    passwords: &Passwords,
    present: Option<&Description>,
) -> Result<(Description, Report), Answer> {
    if let Some(present) = present.filter(|it| it.stage != Stage::Adding) {
        return Err(refused(unfinished(present).unwrap_or(format!(
            "{name} exists already; `app set {name}` changes it, and `app password {name}` prints its address with a new password"
        ))));
    }
    let mut steps = || -> Result<_, Answer> {
        placements::prepare(admin, name, options, present)?;
        // Nothing may fail between storing a new password and printing it.
        let description = admin.get(name)?;
        let is_cluster = is_cluster(admin.client)?;
        let addresses = Addresses::ask(admin, &description)?;
        Ok((description, is_cluster, addresses, passwords.store(admin, name)?))
    };
    let (reserved, is_cluster, addresses, stored) = steps().map_err(|mut answer| {
        let left = admin.find(name).ok().flatten();
        answer.lines.extend(left.as_ref().and_then(unfinished));
        answer
    })?;

    let description =
        Description { stage: Stage::Ready, password_count: passwords.count(), ..reserved };
    let mut report = Report::of(
        &description,
        if description.password_count == 0 { "is added" } else { "is ready" },
        is_cluster,
    );
    if description.password_count > 0 {
        report.add_address(name, &addresses, stored.new_password.as_deref());
    }
    let notes = [
        (admin.client.config().credentials.is_none(), WITHOUT_USERS),
        (!description.adopted().is_empty(), SHARED_CHANNELS),
    ];
    report.notes.extend(notes.iter().filter(|(holds, _)| *holds).map(|(_, it)| (*it).to_owned()));
    Ok((description, Report { failure: stored.failure, ..report }))
}
