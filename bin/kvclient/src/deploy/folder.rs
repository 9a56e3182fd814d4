//! Reads and writes the folder of a deployment. Each file gets its final name only when it is
//! complete.
//!
//! All other files are derived from the plan (`deployment.json`) and from the original files at the
//! top of the folder. A machine's key and its copy of the secret are never replaced.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use access::{NewPassword, random_password};
use rcgen::KeyPair;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use transfer::formats::part::Part;

use super::history::{History, RemoteName};
use super::plan::{Host, Machine, Plan};
use super::{flags, settings};
use crate::certificates::{CertificateAuthority, Holder, LOOPBACK_NAMES};

const PLAN: &str = "deployment.json";
const OPERATOR: &str = "operator.env";

/// The CA's name. Certificates identify their issuer by this name, so it must never change.
const AUTHORITY_NAME: &str = "Ringcask authority";

/// How long the CA's certificate is valid: twenty years, including leap days. It is long because
/// replacing the CA would require a change at every client.
const AUTHORITY_LIFETIME: Duration = Duration::from_hours((20 * 365 + 5) * 24);

/// The users of a new cluster. Both get all permissions: restores run on the machine that holds the
/// history, so the recorder's user must be able to write too.
const USERS: [&str; 2] = ["admin", "recorder"];
const RIGHTS: [&str; 3] = ["read", "write", "admin"];

/// The rclone configuration, which describes the remotes. If the folder has this file, it is copied
/// to the recorder's machine.
const RCLONE: &str = "rclone.conf";

/// The file with the history's secret key. Only one machine gets a copy: the one at the standby
/// site that follows the history (R216).
const HISTORY_KEY: &str = "backup.key";

/// The files that a machine has only while its site is a standby.
const STANDBY_FILES: [&str; 3] = ["standby.conf", "promote.sh", HISTORY_KEY];

/// A list of files, each with its name and content.
type Files = Vec<(&'static str, String)>;

/// Who may read a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Readers {
    Owner,
    All,
}

/// The folder of a deployment, locked so that no other command changes it meanwhile.
pub(super) struct Folder {
    root: PathBuf,
    authority: CertificateAuthority,
    _lock: File,
}

impl Folder {
    /// Fills an empty folder with a CA, a cluster secret and users.
    pub(super) fn create(root: &Path) -> Result<Self, String> {
        let key = KeyPair::generate().map_err(cannot_certify)?;
        write(&root.join("authority.key"), &key.serialize_pem(), Readers::Owner)?;
        let certificate =
            CertificateAuthority::new(AUTHORITY_NAME, key).own_certificate(AUTHORITY_LIFETIME);
        write(&root.join("ca.pem"), &certificate.map_err(cannot_certify)?, Readers::All)?;

        write_password(&root.join("secret"))?;
        let users = root.join("users");
        let rights = RIGHTS.map(str::to_owned);
        for name in USERS {
            let password = write_password(&root.join(format!("{name}.password")))?;
            let text =
                NewPassword::new(name, &rights, &password).and_then(|new| new.apply_to(&users));
            write(&users, &text.map_err(|error| error.to_string())?, Readers::Owner)?;
        }
        Self::open(root)
    }

    /// Opens and locks a folder that already has a CA.
    pub(super) fn open(root: &Path) -> Result<Self, String> {
        let lock = File::open(root).map_err(cannot("open", root))?;
        lock.lock().map_err(cannot("lock", root))?;
        let key = read_key(&root.join("authority.key"))
            .map_err(|why| format!("{why}; give the folder that `deploy new` has made"))?;

        // Check that the key matches the CA's certificate. Servers would load certificates signed
        // with another key, but nobody would trust them.
        let path = root.join("ca.pem");
        let certificate = CertificateDer::from_pem_file(&path)
            .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        let public_key = key.public_key_raw();
        if !certificate.windows(public_key.len()).any(|part| part == public_key) {
            return Err(format!("authority.key is not the key of {}", path.display()));
        }
        let authority = CertificateAuthority::new(AUTHORITY_NAME, key);
        Ok(Self { root: root.to_owned(), authority, _lock: lock })
    }

    /// Reads the plan, and checks that the services would start with it.
    pub(super) fn read_plan(&self) -> Result<Plan, String> {
        let path = self.root.join(PLAN);
        let plan = serde_json::from_str(&read(&path)?).map_err(|error| error.to_string());
        let with_good_flags = |plan| flags::check(&plan).map(|()| plan);
        let plan = plan.and_then(Plan::checked).and_then(with_good_flags);
        plan.map_err(|why| format!("{}: {why}", path.display()))
    }

    /// Returns the settings for a history at `remote`, and the files that must be stored at the top
    /// of the folder for it. The history is encrypted for the key in `plan`, or else for the key in
    /// the folder, or else for a new key. `rclone_config` replaces the folder's rclone
    /// configuration.
    pub(super) fn provide_history(
        &self,
        plan: &Plan,
        remote: &RemoteName,
        rclone_config: Option<&Path>,
    ) -> Result<(History, Files), String> {
        let path = rclone_config.map_or_else(|| self.root.join(RCLONE), Path::to_owned);
        let remotes = read(&path).map_err(|why| {
            format!("{why}; --rclone-config names the file that describes {remote}")
        })?;
        let heading = format!("[{}]", remote.section());
        if !remotes.lines().any(|line| line.trim() == heading) {
            return Err(format!(
                "{} has no section {heading}, which {remote} needs",
                path.display()
            ));
        }
        let mut originals = vec![(RCLONE, remotes)];
        let key_path = self.root.join(HISTORY_KEY);
        let recipient = match &plan.history {
            Some(history) => history.recipient.clone(),
            None => {
                let key = if key_path.exists() { read(&key_path)? } else { remote::new_key_file() };
                let recipient = public_keys_in(&key, &key_path)?.pop().unwrap_or_default();
                originals.push((HISTORY_KEY, key));
                recipient
            }
        };
        Ok((History { remote: remote.clone(), recipient }, originals))
    }

    /// Writes secret files at the top of the folder.
    pub(super) fn write_originals(&self, files: &[(&'static str, String)]) -> Result<(), String> {
        files.iter().try_for_each(|(name, text)| write(&self.root.join(name), text, Readers::Owner))
    }

    /// Returns the history's secret key, after checking that it can decrypt what the recorder
    /// uploads.
    fn read_history_key(&self, plan: &Plan) -> Result<String, String> {
        let path = self.root.join(HISTORY_KEY);
        let key =
            read(&path).map_err(|why| format!("{why}; a standby site needs the history's key"))?;
        let public_keys = public_keys_in(&key, &path)?;
        if !plan.history.iter().all(|history| public_keys.contains(&history.recipient)) {
            return Err(format!("{} is not the key of the recipient in {PLAN}", path.display()));
        }
        Ok(key)
    }

    /// Writes the files that list all machines, and then the plan. `home` is the absolute path at
    /// which the operator will find the folder.
    pub(super) fn write_plan(&self, plan: &Plan, home: &Path) -> Result<(), String> {
        let authority = read(&self.root.join("ca.pem"))?;
        let json = serde_json::to_string_pretty(plan).map_err(|error| error.to_string())? + "\n";
        let standby = plan.standby_site()?;
        let mut files = vec![
            ("prometheus/prometheus.yml".to_owned(), settings::prometheus(plan, standby.as_ref())),
            ("prometheus/ringcask-alerts.yml".to_owned(), settings::ALERTS.to_owned()),
            ("prometheus/ringcask-ca.pem".to_owned(), authority.clone()),
        ];
        for (prefix, site) in [("", Some(plan)), ("standby/", standby.as_ref())] {
            let Some(site) = site else { continue };
            files.push((format!("{prefix}{OPERATOR}"), settings::operator(site, home)));
            files.push((format!("{prefix}haproxy/haproxy.cfg"), settings::haproxy(site)));
            files.push((format!("{prefix}haproxy/ringcask-ca.pem"), authority.clone()));
        }
        files.push((PLAN.to_owned(), json));
        files.iter().try_for_each(|(name, text)| write(&self.root.join(name), text, Readers::All))
    }

    /// Checks that the servers would accept the users file, and that the operator and the recorder
    /// could log in. A server with an invalid users file keeps running, but cannot restart.
    pub(super) fn check_users(&self) -> Result<(), String> {
        for name in USERS {
            let file = format!("{name}.password");
            let password = read(&self.root.join(&file))?;
            access::check_login(&self.root.join("users"), name, password.trim_end())
                .map_err(|error| format!("{error}; {name} must log in with {file}"))?;
        }
        Ok(())
    }

    /// Returns whether `operator.env` is up to date for a folder with the absolute path `home`.
    pub(super) fn has_operator_file(&self, plan: &Plan, home: &Path) -> bool {
        read(&self.root.join(OPERATOR)).is_ok_and(|text| text == settings::operator(plan, home))
    }

    /// Reads the key of a machine that may already be running. It is never regenerated, because a
    /// new key would not match the machine's certificate.
    pub(super) fn read_key(&self, machine: &Machine) -> Result<KeyPair, String> {
        read_key(&self.file_of(machine, "server.key")).map_err(|why| {
            format!("{why}; fetch it from the machine, or remove the machine from {PLAN}")
        })
    }

    /// Returns the key of a new machine, first generating one if the machine's folder has none.
    pub(super) fn provide_key(&self, machine: &Machine) -> Result<KeyPair, String> {
        let path = self.file_of(machine, "server.key");
        if !path.try_exists().map_err(cannot("read", &path))? {
            let key = KeyPair::generate().map_err(cannot_certify)?;
            write(&path, &key.serialize_pem(), Readers::Owner)?;
        }
        read_key(&path)
    }

    /// Returns the files that a machine's folder should contain, apart from its key and its
    /// certificate.
    pub(super) fn files_for(&self, plan: &Plan, machine: &Machine) -> Result<Files, String> {
        let copy = |name: &'static str| read(&self.root.join(name)).map(|text| (name, text));
        let (_, secret) = copy("secret")?;
        let own_secret = self.file_of(machine, "secret");
        if own_secret.exists() && read(&own_secret)? != secret {
            return Err(format!(
                "{} differs from the original; a cluster has one secret",
                own_secret.display()
            ));
        }
        let mut files = vec![copy("ca.pem")?, ("secret", secret), copy("users")?];
        files.push(("install.sh", include_str!("install.sh").to_owned()));
        files.push(("server-main.conf", settings::server(plan, machine)));
        if plan.nodes.contains(&machine.host) {
            files.push(("ecs.conf", settings::node(plan, machine)));
        }
        if plan.recorder == machine.host {
            files.push(("recorder.conf", settings::recorder(plan)));
            files.push(copy("recorder.password")?);
            if self.root.join(RCLONE).exists() {
                files.push(copy(RCLONE)?);
            }
        }
        if let Some(following) = &plan.following {
            files.push(("standby.conf", settings::standby(plan, following)));
        }
        if plan.is_follower(&machine.host) {
            files.push(("promote.sh", include_str!("promote.sh").to_owned()));
            files.push((HISTORY_KEY, self.read_history_key(plan)?));
        }
        Ok(files)
    }

    /// Returns whether a machine's folder contains all these `files` with exactly this content.
    pub(super) fn has(&self, machine: &Machine, files: &[(&'static str, String)]) -> bool {
        files
            .iter()
            .all(|(name, text)| read(&self.file_of(machine, name)).is_ok_and(|it| it == *text))
    }

    /// Writes `files` into a machine's folder, and deletes the standby files that the machine no
    /// longer needs.
    pub(super) fn update(
        &self,
        machine: &Machine,
        files: &[(&'static str, String)],
    ) -> Result<(), String> {
        for name in STANDBY_FILES {
            let path = self.file_of(machine, name);
            if files.iter().all(|(kept, _)| *kept != name) && path.exists() {
                fs::remove_file(&path).map_err(cannot("delete", &path))?;
            }
        }
        files
            .iter()
            .try_for_each(|(name, text)| write(&self.file_of(machine, name), text, Readers::Owner))
    }

    /// Returns a new certificate for a machine with this key.
    pub(super) fn certify(
        &self,
        plan: &Plan,
        machine: &Machine,
        key: &KeyPair,
    ) -> Result<String, String> {
        let hosts = [&machine.host].into_iter().chain(&plan.certified_hosts).map(Host::to_string);
        let hosts: Vec<String> = hosts.chain(LOOPBACK_NAMES.map(str::to_owned)).collect();
        self.authority.sign("Ringcask server", Holder::Server(&hosts), key).map_err(cannot_certify)
    }

    fn file_of(&self, machine: &Machine, name: &str) -> PathBuf {
        self.root.join("machines").join(machine.host.to_string()).join(name)
    }
}

/// Returns a function that formats an I/O error as "cannot `verb` `path`", followed by the cause.
pub(super) fn cannot(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> String {
    move |error| format!("cannot {verb} {}: {error}", path.display())
}

fn cannot_certify(error: rcgen::Error) -> String {
    format!("cannot make a certificate: {error}")
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(cannot("read", path))
}

fn read_key(path: &Path) -> Result<KeyPair, String> {
    KeyPair::from_pem(&read(path)?).map_err(|error| format!("{}: {error}", path.display()))
}

fn public_keys_in(key_file: &str, path: &Path) -> Result<Vec<String>, String> {
    remote::public_keys_in(key_file).map_err(cannot("read the key in", path))
}

/// Writes a new random password, and returns it.
fn write_password(path: &Path) -> Result<String, String> {
    let password = random_password::draw().map_err(|error| error.to_string())?;
    write(path, &format!("{password}\n"), Readers::Owner)?;
    Ok(password)
}

fn write(path: &Path, text: &str, readers: Readers) -> Result<(), String> {
    let save = || {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let (part, mut file) = Part::create_file(path, 0o600)?;
        if readers == Readers::All {
            file.set_permissions(Permissions::from_mode(0o644))?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        part.finish()
    };
    save().map_err(cannot("write", path))
}
