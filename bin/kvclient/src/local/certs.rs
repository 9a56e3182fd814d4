//! `certs`: makes certificates for trying TLS. The cluster of a folder that has them uses them.
//!
//! | file in `certs/` | for |
//! |---|---|
//! | `ca.pem` | everybody: the authority to trust. Its key is thrown away, so it can sign nothing else |
//! | `server.pem`, `server.key` | servers and the ECS, also when they connect to each other |
//! | `client.pem`, `client.key` | clients |

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use client::{Identity, Tls};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
};

use super::caller::shown;
use super::folder::{Folder, cannot};
use super::process::{find, lock};
use super::{Failure, Local, Result, refused, say};
use transfer::formats::part::Part;

/// Certificates hold for a year, and from yesterday, because clocks differ.
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The names of this machine.
const OWN_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Returns the folder of the certificates, if there is one.
pub(super) fn folder_of(folder: &Folder) -> Option<PathBuf> {
    Some(folder.root.join("certs")).filter(|certs| certs.exists())
}

/// Returns the flags with which servers and the ECS use the certificates, if there are any.
pub(super) fn server_flags(folder: &Folder) -> Vec<OsString> {
    let Some(certs) = folder_of(folder) else { return Vec::new() };
    let all = [("--tls-ca", "ca.pem"), ("--tls-cert", "server.pem"), ("--tls-key", "server.key")];
    all.into_iter().flat_map(|(flag, file)| [flag.into(), certs.join(file).into()]).collect()
}

/// Returns what encrypts a client's connections. If the files are unusable, the servers say so when they start.
pub(super) fn client_tls(folder: &Folder) -> Option<Tls> {
    let certs = folder_of(folder)?;
    let own = Identity { certificate: certs.join("client.pem"), key: certs.join("client.key") };
    Tls::new(certs.join("ca.pem"), Some(own)).ok()
}

/// Makes the certificates, for this machine and `hosts`.
pub(super) fn make(local: &Local, hosts: &[String]) -> Result<()> {
    let (_lock, certs) = (lock(local)?, local.folder.root.join("certs"));
    if certs.exists() {
        return refused(format!(
            "{} exists; move it away to make new certificates, and keep it while anything uses its keys",
            shown(&certs)
        ));
    }
    if local
        .all_servers()
        .iter()
        .chain(&local.folder.ecs_nodes())
        .any(|name| find(&local.folder, name).is_some())
    {
        return refused(format!("the cluster runs; stop it with {}", local.caller.command("down")));
    }
    let names = [&OWN_NAMES.map(String::from), hosts].concat();
    let files = generate(&names)
        .map_err(|why| Failure::Refused(format!("cannot make certificates: {why}")))?;
    save(&certs, &files).map_err(|error| cannot("write", &certs, &error))?;
    say(&format!(
        "Made certificates for {} in {}; they hold for a year.",
        names.join(", "),
        shown(&certs)
    ));
    say(&format!(
        "While they are there, {} starts the cluster with TLS.",
        local.caller.command("up")
    ));
    Ok(())
}

/// Returns the name and the text of each file.
fn generate(names: &[String]) -> std::result::Result<Vec<(String, String)>, rcgen::Error> {
    let mut authority = params("authority", &[])?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;
    let mut files = vec![("ca.pem".to_owned(), authority.pem())];
    for (role, names, uses) in
        [("server", names, vec![ServerAuth, ClientAuth]), ("client", &[], vec![ClientAuth])]
    {
        let (mut own, key) = (params(role, names)?, KeyPair::generate()?);
        own.extended_key_usages = uses;
        files.push((format!("{role}.pem"), own.signed_by(&key, &authority)?.pem()));
        files.push((format!("{role}.key"), key.serialize_pem()));
    }
    Ok(files)
}

fn params(role: &str, names: &[String]) -> std::result::Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, format!("Ringcask test {role}"));
    let now =
        rcgen::date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    (params.not_before, params.not_after) = (now - DAY, now + 365 * DAY);
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

fn save(certs: &Path, files: &[(String, String)]) -> io::Result<()> {
    let (part, ()) = Part::create(certs, |part| fs::create_dir(part))?;
    fs::set_permissions(&part.path, Permissions::from_mode(0o755))?;
    for (name, text) in files {
        let mut file = File::create_new(part.path.join(name))?;
        // Certificates are public, and clients of other users need the authority's.
        if !name.ends_with(".key") {
            file.set_permissions(Permissions::from_mode(0o644))?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
    }
    part.finish()
}
