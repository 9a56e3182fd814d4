//! `app add` and `app apply`. A restore adds applications in the same way.
//!
//! The password is stored last, so no client can use a database before its placement is set (R126).

use applications::{Description, Options, Stage};
use client::Client;

use super::addresses::Addresses;
use super::admin::{Admin, unfinished};
use super::args::{AddArgs, Copying, Keeping};
use super::passwords::{self, Passwords};
use super::report::Report;
use super::{change, forms, serving};
use terminal::answer::{Answer, refused};
use terminal::exit_status::Status;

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
    /// Why the command must fail after it has printed the lines.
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

/// Runs `app add`.
pub(super) fn run_add(admin: &mut Admin<'_>, args: &AddArgs) -> Result<Report, Answer> {
    let given = args.password_file.as_deref().map(passwords::read_file).transpose()?;
    let present = admin.find(&args.name)?;
    let options = args.options();
    // The same command may have stored its password before it was killed.
    if let Some((present, given)) = present.as_ref().zip(given.as_ref())
        && agrees(present, &options)
        && has_passwords(admin.client, present, given)
    {
        return apply(admin, args, Some(given.as_slice()), Copying::default(), Keeping::default());
    }
    let passwords = Passwords::of(given.as_deref());
    let options = forms::with_first_form(admin, options, present.as_ref())?;
    Ok(add_new(admin, &args.name, &options, &passwords, present.as_ref())?.1)
}

/// Runs `app apply`.
pub(super) fn run_apply(
    admin: &mut Admin<'_>,
    args: &AddArgs,
    copying: Copying,
    keeping: Keeping,
) -> Result<Report, Answer> {
    let given = args.password_file.as_deref().map(passwords::read_file).transpose()?;
    apply(admin, args, given.as_deref(), copying, keeping)
}

/// Adds or changes an application. `given` holds the passwords from `--password-file`.
fn apply(
    admin: &mut Admin<'_>,
    args: &AddArgs,
    given: Option<&[String]>,
    copying: Copying,
    keeping: Keeping,
) -> Result<Report, Answer> {
    let passwords = Passwords::of(given);
    let mut options = args.options();
    let present = match admin.find(&args.name)? {
        Some(present) if present.stage == Stage::Ready => present,
        None if options.kind.is_none() && options.adopted.is_none() => {
            let message = format!("{} is new, so it needs --queue, --store or --cache", args.name);
            return Err(Answer::failed(Status::Usage, message));
        }
        other => {
            let options = forms::with_first_form(admin, options, other.as_ref())?;
            return Ok(add_new(admin, &args.name, &options, &passwords, other.as_ref())?.1);
        }
    };

    let notes = if keeping.keep_serving {
        serving::leave_out_harm(admin, &present, &mut options)?
    } else {
        Vec::new()
    };
    let mut failure = change::apply(admin, &present, &options, copying)?;
    if keeping.keep_passwords {
        for password in given.unwrap_or_default() {
            failure = passwords::add_one(admin, &args.name, password)?.or(failure);
        }
    } else if given.is_some() {
        failure = passwords.store(admin, &args.name)?.failure.or(failure);
    }
    let description = admin.get(&args.name)?;
    let mut report = Report::of(&description, "is ready", forms::is_cluster(admin.client)?);
    report.add_address(&args.name, &Addresses::ask(admin, &description)?, None);
    report.notes.extend(notes);
    Ok(Report { failure, ..report })
}

fn add_new(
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
        forms::prepare(admin, name, options, present)?;
        // Nothing may fail between storing a new password and printing it.
        let description = admin.get(name)?;
        let is_cluster = forms::is_cluster(admin.client)?;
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

/// Returns whether an application matches every setting in `options`.
fn agrees(present: &Description, options: &Options) -> bool {
    options.kind.is_none_or(|kind| kind == present.kind)
        && options.len_max.is_none_or(|len| len == present.rule.len_max)
        && options.policy.is_none_or(|policy| policy == present.rule.policy)
        && options.durability.is_none_or(|it| it == present.durability)
        && options.database_count.is_none_or(|it| usize::from(it) == present.databases.len())
        && options.has_cluster_clients.is_none_or(|it| it == present.has_cluster_clients)
        && options.is_pinned.is_none_or(|it| it == present.is_pinned())
        && options.denied.as_ref().is_none_or(|it| *it == present.denied)
}

/// Returns whether an application has exactly these passwords. Only a login can tell.
fn has_passwords(client: &Client, present: &Description, passwords: &[String]) -> bool {
    let logs_in = |password: &String| passwords::log_in(client, &present.name, password).is_ok();
    present.password_count == passwords.len() && passwords.iter().all(logs_in)
}
