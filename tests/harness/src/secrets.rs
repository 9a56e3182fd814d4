//! A folder with certificates, users and a cluster's secret, created with the same commands that
//! operators use.

use super::binaries::{binary, scratch};
use super::{Server, eventually, run, run_fed};
use client::{Config, Credentials, Identity, Tls};
use std::fs;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};
use tempfile::TempDir;

/// A folder with `certs/`, `secret` and `users`. The user `root` has all permissions, and each
/// password is the user's name followed by `-word`.
#[derive(Debug)]
pub struct Secrets(TempDir);

impl Secrets {
    /// Creates the folder. Each of `users` is a name followed by permissions.
    pub fn new(users: &[&str]) -> Self {
        let secrets = Self(TempDir::new_in(scratch()).expect("a folder can be made"));
        run(&mut secrets.command("kvclient local certs --dir . ring.test")).succeeded();
        fs::write(secrets.path("secret"), "ours\n").expect("a file can be written");
        ["root read write admin"].iter().chain(users).for_each(|user| secrets.set_user(user));
        secrets
    }

    /// Returns the path of a file in the folder.
    pub fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Returns a command that runs `line`, split at spaces, in the folder. If it contains `--user`,
    /// the password of `root` is set in its environment.
    pub fn command(&self, line: &str) -> Command {
        let (program, words) = line.split_once(' ').expect("it has arguments");
        let is_ours = program.starts_with("kv") || program == "ecs";
        let mut command = Command::new(if is_ours { binary(program) } else { program.as_ref() });
        command.args(words.split_whitespace()).current_dir(&self.0);
        if words.contains("--user") {
            command.env("RINGCASK_PASSWORD", "root-word");
        }
        command
    }

    /// Runs `kvclient passwd`.
    pub fn set_user(&self, user: &str) {
        let password = format!("{}-word\r\n", user.split(' ').next().unwrap_or_default());
        let mut passwd = self.command(&format!("kvclient passwd users {user}"));
        run_fed(&mut passwd, password.as_bytes()).succeeded();
    }

    /// Edits the text of the user file.
    pub fn edit_users(&self, change: impl FnOnce(String) -> String) {
        let text = fs::read_to_string(self.path("users")).expect("there are users");
        fs::write(self.path("users"), change(text)).expect("a file can be written");
    }

    /// Returns `words` as flags of a server. `TLS`, `USERS` and `SECRET` stand for the flags that name these files.
    pub fn flags(&self, words: &str) -> Vec<String> {
        let file = |(flag, name)| format!("--{flag}={}", self.path(name));
        let tls = [
            ("tls-ca", "certs/ca.pem"),
            ("tls-cert", "certs/server.pem"),
            ("tls-key", "certs/server.key"),
        ];
        let flags = |word: &str| match word {
            "TLS" => tls.map(file).to_vec(),
            "USERS" => vec![file(("users", "users"))],
            "SECRET" => vec![file(("secret-file", "secret"))],
            _ => vec![word.to_owned()],
        };
        words.split_whitespace().flat_map(flags).collect()
    }

    /// Starts a single server with these [`flags`](Self::flags).
    pub fn server(&self, words: &str) -> Server {
        super::Launch::new(&["--sync", "never"]).with_flags(self.flags(words)).start()
    }

    /// Replaces the server's certificate and the CA with a self-signed certificate. `days` gives
    /// the start and the end of its validity, in days from now.
    pub fn self_sign(&self, days: (i32, i32), is_authority: bool) {
        self.self_sign_as("127.0.0.1", days, is_authority);
    }

    /// Like `self_sign`, for another host name.
    pub fn self_sign_as(&self, host: &str, (from_day, to_day): (i32, i32), is_authority: bool) {
        let mut params = rcgen::CertificateParams::new([host.to_owned()]).expect("it is a name");
        let now = rcgen::date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().expect("it is later");
        let at = |day: i32| {
            let span = Duration::from_secs(86_400 * u64::from(day.unsigned_abs()));
            if day < 0 { now - span } else { now + span }
        };
        (params.not_before, params.not_after) = (at(from_day), at(to_day));
        if is_authority {
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        }
        let key = rcgen::KeyPair::generate().expect("a key can be made");
        let certificate = params.self_signed(&key).expect("it can be signed").pem();
        for (name, text) in [
            ("server.key", &key.serialize_pem()),
            ("server.pem", &certificate),
            ("ca.pem", &certificate),
        ] {
            fs::write(self.path(&format!("certs/{name}")), text).expect("a file can be written");
        }
    }

    /// Returns the client settings of `root`, with TLS and a client certificate.
    pub fn config(&self) -> Config {
        let [certificate, key] =
            ["certs/client.pem", "certs/client.key"].map(|f| self.path(f).into());
        let tls = Tls::new(self.path("certs/ca.pem"), Some(Identity { certificate, key }));
        let credentials = Some(Credentials::new("root", "root-word"));
        Config { tls: Some(tls.expect("the files are good")), credentials, ..Config::default() }
    }
}

/// Calls `change`, and waits until `server` has logged `line` once more.
pub fn until_logged(server: &Server, line: &str, change: impl FnOnce()) {
    let count = server.log().matches(line).count();
    change();
    eventually(line, || server.log().matches(line).count() > count);
}
