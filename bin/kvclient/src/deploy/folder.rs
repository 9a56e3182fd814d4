//! Reads and writes the folder of a deployment. Each file gets its name when it is complete.
//!
//! The plan and the originals at the top decide all other files. A machine's key and its copy of the
//! secret are never replaced.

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
use crate::certificates::{Authority, Holder, LOOPBACK_NAMES};

const PLAN: &str = "deployment.json";
const OPERATOR: &str = "operator.env";

/// The authority's name. Certificates name their issuer by it, so it must never change.
const AUTHORITY_NAME: &str = "Ringcask authority";

/// Twenty years with their leap days. A new authority would need a change at every client.
const AUTHORITY_LIFETIME: Duration = Duration::from_hours((20 * 365 + 5) * 24);

/// The users of a new cluster. Restores run where the history is, so the recorder's user writes too.
const USERS: [&str; 2] = ["admin", "recorder"];
const RIGHTS: [&str; 3] = ["read", "write", "admin"];

/// The description of remotes. If the operator has one, the recorder's machine gets it.
const RCLONE: &str = "rclone.conf";

/// The secret key of the history. Of all machines, only the standby site's follower gets it (R216).
const HISTORY_KEY: &str = "backup.key";

/// The files that a machine has only while its site is a standby.
const STANDBY_FILES: [&str; 3] = ["standby.conf", "promote.sh", HISTORY_KEY];

/// The names of some files, with their texts.
type Files = Vec<(&'static str, String)>;

/// Who may read a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Readers {
    Owner,
    All,
}

/// The folder of a deployment, which no other command changes meanwhile.
pub(super) struct Folder {
    root: PathBuf,
    authority: Authority,
    _lock: File,
}

impl Folder {
    /// Fills an empty folder with an authority, a secret and users.
    pub(super) fn create(root: &Path) -> Result<Self, String> {
        let key = KeyPair::generate().map_err(cannot_certify)?;
        write(&root.join("authority.key"), &key.serialize_pem(), Readers::Owner)?;
        let certificate = Authority::new(AUTHORITY_NAME, key).own_certificate(AUTHORITY_LIFETIME);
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

    /// Opens a folder that has an authority.
    pub(super) fn open(root: &Path) -> Result<Self, String> {
        let lock = File::open(root).map_err(cannot("open", root))?;
        lock.lock().map_err(cannot("lock", root))?;
        let key = read_key(&root.join("authority.key"))
            .map_err(|why| format!("{why}; give the folder that `deploy new` has made"))?;

        // Servers would take certificates from another key, and then nobody would trust them.
        let path = root.join("ca.pem");
        let certificate = CertificateDer::from_pem_file(&path)
            .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        let public_key = key.public_key_raw();
        if !certificate.windows(public_key.len()).any(|part| part == public_key) {
            return Err(format!("authority.key is not the key of {}", path.display()));
        }
        let authority = Authority::new(AUTHORITY_NAME, key);
        Ok(Self { root: root.to_owned(), authority, _lock: lock })
    }

    /// Returns the plan, if the services would start with it.
    pub(super) fn read_plan(&self) -> Result<Plan, String> {
        let path = self.root.join(PLAN);
        let plan = serde_json::from_str(&read(&path)?).map_err(|error| error.to_string());
        let with_good_flags = |plan| flags::check(&plan).map(|()| plan);
        let plan = plan.and_then(Plan::checked).and_then(with_good_flags);
        plan.map_err(|why| format!("{}: {why}", path.display()))
    }

    /// Returns the history at `remote`, for the key that the `plan` or the folder has, or else for
    /// a new one. `rclone_config` replaces the folder's description of remotes.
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

    /// Returns the history's secret key, if it opens what the recorder sends.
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

    /// Writes the files that list all machines, and then the plan. `home` is the full path under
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

    /// Checks that the servers would take the file of users, and let the operator and the recorder
    /// in. A server with an invalid file runs on, but does not start again.
    pub(super) fn check_users(&self) -> Result<(), String> {
        for name in USERS {
            let file = format!("{name}.password");
            let password = read(&self.root.join(&file))?;
            access::check_login(&self.root.join("users"), name, password.trim_end())
                .map_err(|error| format!("{error}; {name} must log in with {file}"))?;
        }
        Ok(())
    }

    /// Returns whether `operator.env` is as it should be for a folder with the full path `home`.
    pub(super) fn has_operator_file(&self, plan: &Plan, home: &Path) -> bool {
        read(&self.root.join(OPERATOR)).is_ok_and(|text| text == settings::operator(plan, home))
    }

    /// Returns the key of a machine that may run already. A new key would not fit its certificate.
    pub(super) fn read_key(&self, machine: &Machine) -> Result<KeyPair, String> {
        read_key(&self.file_of(machine, "server.key")).map_err(|why| {
            format!("{why}; fetch it from the machine, or remove the machine from {PLAN}")
        })
    }

    /// Returns the key of a new machine, which gets one unless its folder has it.
    pub(super) fn provide_key(&self, machine: &Machine) -> Result<KeyPair, String> {
        let path = self.file_of(machine, "server.key");
        if !path.try_exists().map_err(cannot("read", &path))? {
            let key = KeyPair::generate().map_err(cannot_certify)?;
            write(&path, &key.serialize_pem(), Readers::Owner)?;
        }
        read_key(&path)
    }

    /// Returns what a machine's folder should have, besides its key and its certificate.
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

    /// Returns whether a machine's folder has these `files` as they are.
    pub(super) fn has(&self, machine: &Machine, files: &[(&'static str, String)]) -> bool {
        files
            .iter()
            .all(|(name, text)| read(&self.file_of(machine, name)).is_ok_and(|it| it == *text))
    }

    /// Writes `files` into a machine's folder, and deletes those of a standby that it is no more.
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

/// Returns a function that puts the failure of `verb` at `path` into words.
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
