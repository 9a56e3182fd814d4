//! Reads and writes the folder of a deployment. Each file gets its name when it is complete.
//!
//! A file that people may have changed, or that a machine depends on, is written only if it is
//! missing. Only certificates, and the files that list all machines, are replaced.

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

use super::plan::{Machine, Plan};
use super::settings;
use crate::certificates::{Authority, Holder, LOOPBACK_NAMES};

const PLAN: &str = "deployment.json";

/// The authority's name. Certificates name their issuer by it, so it must never change.
const AUTHORITY_NAME: &str = "Ringcask authority";

/// Twenty years with their leap days. A new authority would need a change at every client.
const AUTHORITY_LIFETIME: Duration = Duration::from_hours((20 * 365 + 5) * 24);

/// The users of a new cluster, with their permissions.
const USERS: [(&str, &[&str]); 2] =
    [("admin", &["read", "write", "admin"]), ("recorder", &["read", "admin"])];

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
        for (name, rights) in USERS {
            let password = write_password(&root.join(format!("{name}.password")))?;
            let rights: Vec<String> = rights.iter().copied().map(str::to_owned).collect();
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

    pub(super) fn read_plan(&self) -> Result<Plan, String> {
        let path = self.root.join(PLAN);
        serde_json::from_str(&read(&path)?).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Writes the files that list all machines, and then the plan. `home` is the full path under
    /// which the operator will find the folder.
    pub(super) fn write_plan(&self, plan: &Plan, home: &Path) -> Result<(), String> {
        let authority = read(&self.root.join("ca.pem"))?;
        let json = serde_json::to_string_pretty(plan).map_err(|error| error.to_string())? + "\n";
        for (name, text) in [
            ("operator.env", &*settings::operator(plan, home)),
            ("haproxy/haproxy.cfg", &settings::haproxy(plan)),
            ("haproxy/ringcask-ca.pem", &authority),
            ("prometheus/prometheus.yml", &settings::prometheus(plan)),
            ("prometheus/ringcask-alerts.yml", settings::ALERTS),
            ("prometheus/ringcask-ca.pem", &authority),
            (PLAN, &json),
        ] {
            write(&self.root.join(name), text, Readers::All)?;
        }
        Ok(())
    }

    /// Writes the files that a machine's folder lacks, and a new certificate.
    pub(super) fn write_machine(&self, plan: &Plan, machine: &Machine) -> Result<(), String> {
        let copy = |name: &'static str| read(&self.root.join(name)).map(|text| (name, text));
        let key = KeyPair::generate().map_err(cannot_certify)?;
        let mut files = vec![copy("ca.pem")?, copy("secret")?, copy("users")?];
        files.push(("server.key", key.serialize_pem()));
        files.push(("server-main.conf", settings::server(plan, machine)));
        if plan.nodes.contains(&machine.host) {
            files.push(("ecs.conf", settings::node(plan, machine)));
        }
        if plan.recorder == machine.host {
            files.push(copy("recorder.password")?);
            files.push(("recorder.conf", settings::recorder(plan)));
        }
        for (name, text) in files {
            let path = self.file_of(machine, name);
            if !path.try_exists().map_err(cannot("read", &path))? {
                write(&path, &text, Readers::Owner)?;
            }
        }
        self.write_certificate(plan, machine, &self.read_key(machine)?)
    }

    pub(super) fn read_key(&self, machine: &Machine) -> Result<KeyPair, String> {
        read_key(&self.file_of(machine, "server.key")).map_err(|why| {
            format!("{why}; fetch it from the machine, or remove the machine from {PLAN}")
        })
    }

    /// Replaces a machine's certificate.
    pub(super) fn write_certificate(
        &self,
        plan: &Plan,
        machine: &Machine,
        key: &KeyPair,
    ) -> Result<(), String> {
        let mut hosts = vec![machine.host.to_string()];
        hosts.extend(plan.one_address.iter().map(|address| address.host.clone()));
        hosts.extend(LOOPBACK_NAMES.map(str::to_owned));
        let certificate = self.authority.sign("Ringcask server", Holder::Server(&hosts), key);
        let path = self.file_of(machine, "server.pem");
        write(&path, &certificate.map_err(cannot_certify)?, Readers::All)
    }

    /// Returns whether a machine's copy of the users differs from the original.
    pub(super) fn has_other_users(&self, machine: &Machine) -> bool {
        read(&self.file_of(machine, "users")) != read(&self.root.join("users"))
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
