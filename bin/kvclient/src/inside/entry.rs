//! Determines whether a command line selects an application, and how `kvclient` enters it.
//!
//! | given | `kvclient` enters with |
//! |---|---|
//! | `--app NAME` | `APP USE`, as an administrator |
//! | an application's address in `-s` or `RINGCASK_SERVERS` | its password |
//! | an application's password, with or without `--user` | that password |

use access::DEFAULT_USER;
use access::application_password::has_shape;
use client::{Config, Credentials};

use terminal::server_address::parse_server;

/// The error for an address that is not a valid application address.
const EXPECTED: &str = "expected <address>:<port>, or an application's address as `kvclient app add` prints it: redis://NAME:rca_…@HOST:PORT";

/// How `kvclient` enters an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// As an administrator, into the application with this name.
    Administrator(String),
    /// With the application's password, which is in the session's settings. Holds the application's
    /// name, if that was given.
    Password(Option<String>),
}

/// The parts of an application's address.
#[derive(Debug)]
struct Address {
    has_tls: bool,
    credentials: Credentials,
    server: String,
}

impl Entry {
    /// Returns how to enter the selected application; `None` if none is selected. Replaces each
    /// application address in `servers` by its server, and puts the password into `config`.
    ///
    /// # Errors
    /// An address is invalid, or the addresses and options contradict each other. The message never
    /// includes a password.
    pub(crate) fn find(
        app: Option<String>,
        servers: &mut [String],
        config: &mut Config,
    ) -> Result<Option<Self>, String> {
        let mut first_password = None;
        for server in servers.iter_mut().filter(|server| is_address(server)) {
            let address = Address::parse(server)?;
            let password = &address.credentials.password;
            if first_password.get_or_insert_with(|| password.clone()) != password {
                return Err("the addresses have different passwords".to_owned());
            }
            if address.has_tls && config.tls.is_none() {
                return Err("rediss:// needs --tls-ca, with the certificate authorities to trust"
                    .to_owned());
            }
            config.credentials = Some(address.credentials);
            config.renewed_password = None;
            *server = address.server;
        }
        let Some(own) = config.credentials.as_mut().filter(|it| has_shape(&it.password)) else {
            return Ok(app.map(Self::Administrator));
        };
        let user = Some(own.user.clone()).filter(|user| !user.is_empty() && user != DEFAULT_USER);
        if let (Some(app), Some(user)) = (&app, &user)
            && app != user
        {
            return Err(format!("--app names {app}, but the login is that of {user}"));
        }
        // Send the name too, so that the server refuses another application's password.
        let name = app.or(user);
        own.user = name.clone().unwrap_or_default();
        Ok(Some(Self::Password(name)))
    }

    /// Returns the application's name, if it was given.
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Administrator(name) => Some(name),
            Self::Password(name) => name.as_deref(),
        }
    }
}

/// Returns whether `text` is meant as an application's address, and not as a server.
pub(crate) fn is_address(text: &str) -> bool {
    text.contains("://")
}

impl Address {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = text.trim().split_once("://").ok_or(EXPECTED)?;
        let has_tls = scheme.eq_ignore_ascii_case("rediss");
        let (login, rest) = rest.rsplit_once('@').ok_or(EXPECTED)?;
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        if !(has_tls || scheme.eq_ignore_ascii_case("redis")) || !has_shape(password.as_bytes()) {
            return Err(EXPECTED);
        }
        let (server, database) = rest.split_once('/').unwrap_or((rest, ""));
        if !matches!(database, "" | "0") {
            return Err("the address must end with its port; `keys` and `show` have --database");
        }
        let server = parse_server(server).or(Err(EXPECTED))?;
        Ok(Self { has_tls, credentials: Credentials::new(user, password), server })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "rca_abcdefghijklmnopqrstuvwxyz";

    fn find(app: Option<&str>, server: &str) -> Result<(Option<Entry>, String), String> {
        let mut servers = [server.replace("PW", SECRET)];
        let entry = Entry::find(app.map(str::to_owned), &mut servers, &mut Config::default())?;
        Ok((entry, servers.concat()))
    }

    #[test]
    fn an_address_determines_the_server_and_how_the_application_is_entered() {
        let shop = || Some("shop".to_owned());
        for (app, address, entry, server) in [
            (None, "a:1", None, "a:1"),
            (Some("shop"), "a:1", Some(Entry::Administrator("shop".into())), "a:1"),
            (None, "redis://shop:PW@a:1", Some(Entry::Password(shop())), "a:1"),
            (None, "REDIS://:PW@[::1]:7/0", Some(Entry::Password(None)), "[::1]:7"),
            (Some("shop"), "redis://default:PW@a:1/", Some(Entry::Password(shop())), "a:1"),
        ] {
            assert_eq!(find(app, address), Ok((entry, server.to_owned())), "{address}");
        }
    }

    #[test]
    fn a_bad_address_is_refused_without_repeating_its_password() {
        for (app, address, reason) in [
            (None, "redis://a:1", "an application's address"),
            (None, "redis://shop:word@a:1", "an application's address"),
            (None, "http://shop:PW@a:1", "an application's address"),
            (None, "redis://shop:PW@a", "an application's address"),
            (None, "redis://shop:PW@a:1/1", "--database"),
            (None, "rediss://shop:PW@a:1", "--tls-ca"),
            (Some("pages"), "redis://shop:PW@a:1", "the login is that of shop"),
        ] {
            let why = find(app, address).unwrap_err();
            assert!(why.contains(reason) && !why.contains(SECRET), "{address}: {why}");
        }
    }
}
