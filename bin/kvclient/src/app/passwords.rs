//! The command `app password`, and the parsing of password files.
//!
//! A file may contain blank lines, CRLF or a byte-order mark, and may be UTF-16. If the password
//! comes from a file, the printed address shows the placeholder `PASSWORD`.

use std::io;
use std::path::Path;

use access::application_password::{digest, generate, has_shape};
use applications::changes::PASSWORD_COUNT_MAX;
use applications::{Description, Stage};
use client::{Client, Config, Credentials};
use protocol::PASSWORD_LEN_MAX;
use resp::Reply;
use serde_json::json;
use terminal::answer::{Answer, printable, refused};
use terminal::confirmation::confirm;
use terminal::show;
use transfer::admin::addresses::Addresses;
use transfer::admin::connection::Admin;
use transfer::admin::passwords::{Passwords, Stored, add_one};
use transfer::admin::report::Report;
use transfer::connections::redis_connection::RedisConnection;

use super::args::PasswordArgs;

/// Logs in as an application, at the server of `client`.
pub(super) fn log_in(client: &Client, name: &str, password: &str) -> io::Result<()> {
    let credentials = Some(Credentials::new(name, password.as_bytes()));
    let config = Config { credentials, renewed_password: None, ..client.config().clone() };
    RedisConnection::to(client.server().unwrap_or_default(), &config).map(drop)
}

/// Returns the one or two passwords in a file. Error messages never quote the file's lines.
pub(super) fn read_file(path: &Path) -> Result<Vec<String>, Answer> {
    let text = access::read_text_file(path).map_err(|error| refused(error.to_string()))?;
    let file = path.display();
    let mut passwords = Vec::new();
    for (line, number) in text.lines().map(str::trim).zip(1..).filter(|(it, _)| !it.is_empty()) {
        if !has_shape(line.as_bytes()) || line.len() > PASSWORD_LEN_MAX {
            return Err(refused(format!(
                "{file}, line {number}: an application's password is rca_ and at least 26 random letters and digits, and has at most {PASSWORD_LEN_MAX} bytes. \
                 The file with your own password must be named before the word `app`"
            )));
        }
        passwords.push(line.to_owned());
    }
    passwords.dedup();
    match passwords.len() {
        0 => Err(refused(format!("{file} has no password"))),
        1..=PASSWORD_COUNT_MAX => Ok(passwords),
        _ => Err(refused(format!("{file} has more than two passwords"))),
    }
}

/// Runs `app password`.
pub(super) fn run(admin: &mut Admin<'_>, args: &PasswordArgs) -> Result<Report, Answer> {
    let name = args.name.as_str();
    let given = args.password_file.as_deref().map(read_file).transpose()?;
    if args.check {
        return check(admin, name, &given.unwrap_or_default());
    }
    let present = admin.get_ready(name)?;
    if args.read_only {
        return add_read_only(admin, &present, given.as_deref());
    }
    if args.drop_read_only {
        let line = format!("{name} has no password that only reads");
        let report =
            Report::new(vec![line], json!({ "name": name, "has_read_only_password": false }));
        return admin.change(&["READONLY", name])?.map_or(Ok(report), Err);
    }
    let password_count = present.password_count;
    if args.drop_old || args.drop_new {
        return drop_one(admin, args, password_count);
    }

    let addresses = Addresses::ask(admin, &present)?;
    let stored = match given.as_deref() {
        Some([password]) => Stored { new_password: None, failure: add_one(admin, name, password)? },
        Some(_) => {
            return Err(refused("the file must have one password; `app apply` takes one with two"));
        }
        None if password_count >= PASSWORD_COUNT_MAX => {
            return Err(refused(format!(
                "{name} has two passwords already; --drop-old ends the older one, and --drop-new the newer one if that was lost"
            )));
        }
        None => Passwords::New.store(admin, name)?,
    };
    let besides = if password_count > 0 { " besides the old one" } else { "" };
    let first = format!("{name} takes this address{besides}");
    let mut report = Report::new(vec![first], json!({ "name": name }));
    report.add_address(name, &addresses, stored.new_password.as_deref());
    if password_count > 0 {
        report.lines.push(format!(
            "When all clients use it, `kvclient app password {name} --drop-old` ends the old one."
        ));
    }
    if present.is_closed {
        report
            .notes
            .push(format!("{name} is closed; `kvclient app open {name}` lets its clients in"));
    }
    Ok(Report { failure: stored.failure, ..report })
}

/// Runs `app password --check`. The check also passes if the application has not been added yet.
fn check(admin: &mut Admin<'_>, name: &str, passwords: &[String]) -> Result<Report, Answer> {
    let json = json!({ "name": name });
    if admin.find(name)?.is_none_or(|it| it.stage != Stage::Ready) {
        return Ok(Report::new(vec![format!("{name} has no passwords yet")], json));
    }
    for password in passwords {
        log_in(admin.client, name, password).map_err(|error| {
            let why = printable(&error.to_string());
            refused(if why.starts_with("WRONGPASS") {
                format!("{name} refuses this password, so clients that get it would be locked out")
            } else {
                format!("cannot try the password of {name}: {why}")
            })
        })?;
    }
    Ok(Report::new(vec![format!("{name} takes the file's passwords")], json))
}

/// Gives an application a read-only password: the `given` one, or a new one (R161).
fn add_read_only(
    admin: &mut Admin<'_>,
    present: &Description,
    given: Option<&[String]>,
) -> Result<Report, Answer> {
    let name = &present.name;
    if present.is_closed {
        return Err(refused(format!(
            "{name} is closed, so no address can read it; `kvclient app open {name}` opens it, and `kvclient --app {name} keys` reads it as it is"
        )));
    }
    let password = match given {
        Some([password]) => password.clone(),
        Some(_) => return Err(refused("the file must have one password")),
        None => generate().map_err(|error| refused(error.to_string()))?,
    };
    let addresses = Addresses::ask(admin, present)?;
    let failure = admin.change(&["READONLY", name, &digest(password.as_bytes())])?;
    let json = json!({ "name": name, "has_read_only_password": true });
    let mut report = Report::new(vec![format!("this address only reads {name}")], json);
    report.add_address(name, &addresses, given.is_none().then_some(password.as_str()));
    report.lines.push(format!("`kvclient app password {name} --drop-read-only` ends it."));
    Ok(Report { failure, ..report })
}

/// Revokes one of two passwords, if the operator agrees.
fn drop_one(
    admin: &mut Admin<'_>,
    args: &PasswordArgs,
    password_count: usize,
) -> Result<Report, Answer> {
    let name = args.name.as_str();
    let (line, failure) = if password_count < PASSWORD_COUNT_MAX {
        // An earlier attempt may have dropped the password, but ended before all servers confirmed
        // that. So send an empty change, and wait for its confirmation.
        let line = format!("{name} has only one password, and keeps it");
        (line, admin.change(&["SET", name, "{}"])?)
    } else {
        let (age, verb) = if args.drop_old { ("old", "DROPOLD") } else { ("new", "DROPNEW") };
        if !args.yes {
            let warning = format!("The {age} password's connections end, and cannot come back.");
            confirm(&[connections_line(admin, name)?], &warning)?;
        }
        (format!("the {age} password of {name} no longer logs in"), admin.change(&[verb, name])?)
    };
    let report = Report::new(vec![line], json!({ "name": name, "password_count": 1 }));
    // Fail unless all servers have confirmed the revocation. A new password is reported even
    // without that confirmation.
    failure.map_or(Ok(report), Err)
}

fn connections_line(admin: &mut Admin<'_>, name: &str) -> Result<String, Answer> {
    let (old, new) = admin.ask(&["CONNECTIONS", name], |reply| {
        let Reply::Array(counts) = reply else { return None };
        let [Reply::Integer(old), Reply::Integer(new)] = counts[..] else { return None };
        Some((old, new))
    })?;
    Ok(format!(
        "the old password of {name} has {}, and the new one has {}",
        show::count(old, "connection"),
        show::number(new)
    ))
}
