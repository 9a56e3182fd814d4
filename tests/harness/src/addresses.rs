//! Adds applications with `kvclient app`, and connects to them by the address that it prints, as
//! users do.

use std::net::SocketAddr;

use super::resp::Resp;
use super::server::Server;
use super::tool::kvclient_succeeds;

/// Two kinds of application: the first has pinned databases, and the second has spread ones.
pub const KINDS: [&str; 2] = ["--queue", "--store"];

/// The highest number of a stored database.
const LAST_DATABASE: u64 = 63;

/// The parsed address of an application.
#[derive(Clone, Debug)]
pub struct Address {
    /// The whole address, as it was printed.
    pub url: String,
    pub has_tls: bool,
    pub name: String,
    pub password: String,
    pub server: SocketAddr,
}

impl Address {
    /// Returns the address in the output of `kvclient app add` or `password`.
    pub fn printed_in(output: &str) -> Self {
        let parse = |url: &str| {
            let (scheme, rest) = url.split_once("://")?;
            let (login, server) = rest.split_once('@')?;
            let (name, password) = login.split_once(':')?;
            Some(Self {
                url: url.to_owned(),
                has_tls: scheme == "rediss",
                name: name.to_owned(),
                password: password.to_owned(),
                server: server.parse().ok()?,
            })
        };
        output.split_whitespace().find_map(parse).unwrap_or_else(|| panic!("no address: {output}"))
    }

    /// Runs `kvclient app add` with these arguments, and returns the printed address.
    pub fn add(server: &Server, words: &[&str]) -> Self {
        Self::printed_in(&kvclient_succeeds(server, &[&["app", "add"], words].concat()).stdout)
    }

    /// Adds the first application of a cluster, in such a way that its database 0 is stored as
    /// database 63. A bug that fails to translate a number, or uses too short a mask, then misses
    /// its keys.
    pub fn add_fresh(server: &Server, flags: &[&str]) -> Self {
        let admin = &mut Resp::connect(server.address());
        // Database numbers are assigned in turn from 16, so these fillers take all but the last.
        let fillers = [("first", 16), ("second", 16), ("third", 15)];
        for (name, count) in fillers {
            let options = format!(r#"{{"kind":"store","database_count":{count}}}"#);
            let reply = admin.ask(&["APP", "RESERVE", name, &options]);
            assert!(reply.starts_with(b"$"), "{}", reply.escape_ascii());
        }
        // Remove one filler, so that its numbers are free for the application's further databases.
        assert_eq!(admin.last_of("APP REMOVE first"), "+OK");
        let address = Self::add(server, &[&["fresh"], flags].concat());

        let list: Vec<serde_json::Value> =
            serde_json::from_str(&admin.last_of("APP LIST")).expect("the list is JSON");
        let entry = list.iter().find(|it| it["name"] == "fresh").expect("it is listed");
        assert_eq!(entry["databases"][0], LAST_DATABASE, "{entry}");
        address
    }

    /// Returns the part of the address before the host: `NAME:PASSWORD@`.
    pub fn login(&self) -> String {
        format!("{}:{}@", self.name, self.password)
    }

    /// Logs a connection in.
    ///
    /// # Errors
    /// The server's refusal.
    pub fn log_in(&self, mut client: Resp) -> Result<Resp, String> {
        match client.try_ask(&["AUTH", &self.name, &self.password]) {
            Ok(reply) if reply == b"+OK\r\n" => Ok(client),
            Ok(reply) => Err(reply.escape_ascii().to_string()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Connects to `server` without TLS, and logs in to the application.
    pub fn connect_at(&self, server: SocketAddr) -> Resp {
        self.log_in(Resp::connect(server)).expect("the application lets its client in")
    }
}
