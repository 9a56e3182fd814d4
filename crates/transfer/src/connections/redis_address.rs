//! Parses the address of a Redis, `redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]`, and
//! connects to that Redis.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::{Credentials, Identity, Tls};
use percent_encoding::percent_decode_str;

use terminal::server_address::{join, parse_server};

use super::redis_connection::RedisConnection;
use super::redis_databases::DatabaseMap;
use super::scope::Scope;

/// Redis's default port.
const PORT: u16 = 6379;

/// The environment variable that holds the password. `redis-cli` uses the same one.
const PASSWORD: &str = "REDISCLI_AUTH";

/// The files in which Debian and Red Hat keep the system's trusted CA certificates.
const SYSTEM_CA_FILES: [&str; 2] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

/// The options for a Redis. The certificates of `--tls-ca` are for the Ringcask servers.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct RedisOptions {
    /// For a Redis or its dump: read only these databases, and give them these numbers, such as 0:0,20:1.
    #[arg(long, value_name = "FROM:TO[,FROM:TO...]")]
    pub(crate) map_db: Option<DatabaseMap>,
    /// For rediss://: PEM file with the certificate authorities to trust [default: SSL_CERT_FILE, or those of the system].
    #[arg(long, value_name = "FILE")]
    redis_tls_ca: Option<PathBuf>,
    /// For rediss://: PEM file with a client certificate.
    #[arg(long, value_name = "FILE", requires = "redis_tls_key")]
    redis_tls_cert: Option<PathBuf>,
    /// For rediss://: PEM file with its private key.
    #[arg(long, value_name = "FILE", requires = "redis_tls_cert")]
    redis_tls_key: Option<PathBuf>,
    /// Whose databases get the keys, by the global option `--app`.
    #[arg(skip)]
    pub scope: Scope,
}

impl RedisOptions {
    /// Returns whether all of a file [goes into an application](DatabaseMap::fills_application).
    pub fn fills_application(&self) -> bool {
        self.scope.application().is_some() && self.map_db.is_none()
    }

    fn load_tls(&self) -> io::Result<Tls> {
        let of_system = || SYSTEM_CA_FILES.iter().map(PathBuf::from).find(|path| path.exists());
        let named =
            self.redis_tls_ca.clone().or_else(|| std::env::var_os("SSL_CERT_FILE").map(Into::into));
        let missing =
            || io::Error::other("name the certificate authorities to trust with --redis-tls-ca");
        let files = self.redis_tls_cert.clone().zip(self.redis_tls_key.clone());
        let identity = files.map(|(certificate, key)| Identity { certificate, key });
        Tls::new(named.or_else(of_system).ok_or_else(missing)?, identity).map_err(io::Error::other)
    }
}

/// A Redis, as specified on the command line.
#[derive(Clone, Debug)]
pub struct Redis {
    address: RedisAddress,
    options: RedisOptions,
    /// The databases that are read, with their numbers in Ringcask.
    pub databases: DatabaseMap,
    /// The timeout for each reply.
    pub timeout: Duration,
}

impl Redis {
    /// Parses the address of a Redis. An error never quotes any part of the address.
    pub fn parse(path: &Path, options: &RedisOptions, timeout: Duration) -> Result<Self, String> {
        let address = RedisAddress::parse(path)
            .ok_or("this needs the address of a Redis: redis://HOST:PORT")??;
        let databases = match (address.database, options.map_db.clone()) {
            (Some(_), Some(_)) => {
                return Err("with --map-db, the address has no database".to_owned());
            }
            (Some(number), None) => DatabaseMap::only(number),
            (None, map) => map.unwrap_or_default(),
        };
        let databases = databases.within(&options.scope)?;
        Ok(Self { address, options: options.clone(), databases, timeout })
    }

    /// Returns another node of the same Redis Cluster. An empty `host` means this node's host.
    pub fn at(&self, host: &str, port: u16) -> Self {
        let own_host = self.address.server.rsplit_once(':').map_or("", |(host, _)| host);
        let mut node = self.clone();
        node.address.server = join(if host.is_empty() { own_host } else { host }, port);
        node.address.named_host.get_or_insert_with(|| own_host.trim_matches(['[', ']']).to_owned());
        node
    }

    /// Returns the scope whose databases receive the keys of this Redis.
    pub fn scope(&self) -> &Scope {
        &self.databases.scope
    }

    /// Returns whether the password has the format of a Ringcask application's password.
    pub(crate) fn has_password_of_application(&self) -> bool {
        self.address.password().is_some_and(|it| access::application_password::has_shape(&it))
    }

    /// Returns the host and port of this Redis.
    pub fn server(&self) -> &str {
        &self.address.server
    }

    /// Connects, and logs in.
    pub fn connect(&self) -> io::Result<RedisConnection> {
        self.address.connect(&self.options, self.timeout)
    }
}

/// A parsed address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RedisAddress {
    server: String,
    has_tls: bool,
    /// The host that the user named, which is tried for the TLS handshake if this address's own
    /// host fails. Set only for a node that a Redis Cluster announced.
    named_host: Option<String>,
    user: String,
    password: Option<Vec<u8>>,
    /// The database, if the address names one.
    database: Option<u32>,
}

impl RedisAddress {
    /// Parses `path`. Returns `None` if it is not a Redis address. An error never quotes any part
    /// of `path`.
    pub(crate) fn parse(path: &Path) -> Option<Result<Self, String>> {
        let (scheme, rest) = path.to_str()?.split_once("://")?;
        let has_tls = scheme.eq_ignore_ascii_case("rediss");
        (has_tls || scheme.eq_ignore_ascii_case("redis")).then(|| Self::parse_rest(rest, has_tls))
    }

    fn parse_rest(rest: &str, has_tls: bool) -> Result<Self, String> {
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        // As for `redis-cli`, a single word is the password.
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        if rest.contains('?') {
            return Err(
                "options after `?` are not read; write redis://USER:PASSWORD@HOST:PORT/DATABASE"
                    .to_owned(),
            );
        }
        let (server, database) = rest.split_once('/').unwrap_or((rest, ""));
        let has_port = server.rsplit(']').next().is_some_and(|end| end.contains(':'));
        let server = if has_port { server.to_owned() } else { format!("{server}:{PORT}") };
        let database = (!database.is_empty()).then(|| database.parse()).transpose();
        Ok(Self {
            server: parse_server(&server)?,
            has_tls,
            named_host: None,
            user: percent_decode_str(user).decode_utf8_lossy().into_owned(),
            password: (!password.is_empty()).then(|| percent_decode_str(password).collect()),
            database: database.or(Err("after the `/` comes the number of a database"))?,
        })
    }

    fn password(&self) -> Option<Vec<u8>> {
        self.password.clone().or_else(|| Some(std::env::var_os(PASSWORD)?.into_encoded_bytes()))
    }

    /// Connects, logs in and selects the database.
    fn connect(&self, options: &RedisOptions, timeout: Duration) -> io::Result<RedisConnection> {
        let tls = self.has_tls.then(|| options.load_tls()).transpose()?;
        let password = self.password();
        let credentials =
            password.map(|password| Credentials { user: self.user.clone(), password });
        let open = |tls: Option<&Tls>| {
            RedisConnection::open(&self.server, timeout, tls, credentials.as_ref())
        };
        let opened = match (open(tls.as_ref()), tls.zip(self.named_host.as_ref())) {
            // Retry with the host that the user named: some providers announce IP addresses, but
            // give all nodes a certificate for the cluster's name.
            (Err(error), Some((tls, host))) if error.kind() == io::ErrorKind::InvalidData => {
                open(Some(&tls.for_host(host))).or(Err(error))
            }
            (opened, _) => opened,
        };
        let mut connection = opened.map_err(|error| self.advise(error))?;
        let selected = connection.select(self.database.unwrap_or(0));
        selected.and_then(|()| connection.key_count()).map_err(|error| self.advise(error))?;
        Ok(connection)
    }

    fn advise(&self, error: io::Error) -> io::Error {
        use io::ErrorKind::{ConnectionReset, InvalidData, UnexpectedEof};
        let advice = match error.kind() {
            InvalidData if self.has_tls => "see --redis-tls-ca and --redis-tls-cert",
            ConnectionReset | UnexpectedEof if !self.has_tls => {
                "if it requires TLS, write rediss://"
            }
            io::ErrorKind::ConnectionRefused => "is the Redis running?",
            _ if error.to_string().starts_with("NOAUTH") => {
                &format!("put the password into {PASSWORD}")
            }
            _ => return error,
        };
        io::Error::new(error.kind(), format!("{error}; {advice}"))
    }
}

/// Returns whether `path` is meant as a Redis address, even if it is not a valid one.
pub fn is_address(path: &Path) -> bool {
    RedisAddress::parse(path).is_some()
}

/// Returns the name of a source for use in messages. Anything in an address that may be a password
/// is removed.
pub fn shown(path: &Path) -> String {
    let text = path.display().to_string();
    let Some((scheme, rest)) = text.split_once("://") else { return text };
    let (login, rest) = rest.rsplit_once('@').map_or(("", rest), |(_, rest)| ("***@", rest));
    format!("{scheme}://{login}{}", rest.split('?').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_have_a_user_a_password_a_port_and_a_database() {
        for (url, server, user, password, database) in [
            ("redis://a", "a:6379", "", None, None),
            ("REDISS://a/", "a:6379", "", None, None),
            ("redis://[::1]/0", "[::1]:6379", "", None, Some(0)),
            ("redis://word@[::1]:7", "[::1]:7", "", Some("word"), None),
            ("redis://ann:@a", "a:6379", "ann", None, None),
            ("redis://a%20n:p%2F:/@x@a:7/2", "a:7", "a n", Some("p/:/@x"), Some(2)),
        ] {
            let (server, user, has_tls) =
                (server.to_owned(), user.to_owned(), url.starts_with("REDISS"));
            let expected = RedisAddress {
                server,
                has_tls,
                named_host: None,
                user,
                password: password.map(Into::into),
                database,
            };
            assert_eq!(RedisAddress::parse(url.as_ref()), Some(Ok(expected)));
        }
        for url in
            ["redis://", "redis://:secret@a:x", "redis://u:secret@a/b", "redis://a?password=secret"]
        {
            let why = RedisAddress::parse(url.as_ref()).unwrap().unwrap_err();
            assert!(!(why + &shown(url.as_ref())).contains("secret"), "{url}");
        }
    }
}
