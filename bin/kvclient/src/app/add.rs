//! `app add` and `app apply`: create an application, or with `apply` update one that exists.

use applications::{Description, Stage};
use client::Client;
use terminal::answer::Answer;
use terminal::exit_status::Status;
use transfer::admin::adding::add_new;
use transfer::admin::addresses::Addresses;
use transfer::admin::connection::Admin;
use transfer::admin::ecs::is_cluster;
use transfer::admin::passwords::{Passwords, add_one};
use transfer::admin::placements;
use transfer::admin::report::Report;

use super::args::{AddArgs, Copying, Keeping};
use super::{change, passwords, serving};

/// Runs `app add`.
pub(super) fn run_add(admin: &mut Admin<'_>, args: &AddArgs) -> Result<Report, Answer> {
    let given = args.password_file.as_deref().map(passwords::read_file).transpose()?;
    let present = admin.find(&args.name)?;
    let options = args.options();
    // An earlier run of the same command may have stored the password before it was killed. If the
    // application exists with the same settings and passwords, finish that run instead of failing.
    if let Some((present, given)) = present.as_ref().zip(given.as_ref())
        && present.agrees_with(&options)
        && has_passwords(admin.client, present, given)
    {
        return apply(admin, args, Some(given.as_slice()), Copying::default(), Keeping::default());
    }
    let passwords = Passwords::of(given.as_deref());
    let options = placements::with_first_placement(admin, options, present.as_ref())?;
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
            let options = placements::with_first_placement(admin, options, other.as_ref())?;
            return Ok(add_new(admin, &args.name, &options, &passwords, other.as_ref())?.1);
        }
    };

    let notes = if keeping.keep_serving {
        serving::drop_harmful_changes(admin, &present, &mut options)?
    } else {
        Vec::new()
    };
    let mut failure = change::apply(admin, &present, &options, copying)?;
    if keeping.keep_passwords {
        for password in given.unwrap_or_default() {
            failure = add_one(admin, &args.name, password)?.or(failure);
        }
    } else if given.is_some() {
        failure = passwords.store(admin, &args.name)?.failure.or(failure);
    }
    let description = admin.get(&args.name)?;
    let mut report = Report::of(&description, "is ready", is_cluster(admin.client)?);
    report.add_address(&args.name, &Addresses::ask(admin, &description)?, None);
    report.notes.extend(notes);
    Ok(Report { failure, ..report })
}

/// Returns whether an application has exactly these passwords. The only way to check a password is
/// to log in with it.
fn has_passwords(client: &Client, present: &Description, passwords: &[String]) -> bool {
    let logs_in = |password: &String| passwords::log_in(client, &present.name, password).is_ok();
    present.password_count == passwords.len() && passwords.iter().all(logs_in)
}
