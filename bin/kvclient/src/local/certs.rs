//! `certs`: creates certificates for trying TLS. A local cluster uses them if they exist in its
//! folder.
//!
//! | file in `certs/` | for |
//! |---|---|
//! | `ca.pem` | everybody: the CA to trust. Its key is discarded, so it can sign nothing else |
//! | `server.pem`, `server.key` | servers and the ECS, also when they connect to each other |
//! | `client.pem`, `client.key` | clients |

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use client::{Identity, Tls};
use rcgen::KeyPair;

use super::caller::shown;
use super::folder::{Folder, cannot};
use super::process::{find, lock};
use super::{Failure, Local, Result, refused, say};
use crate::certificates::{CertificateAuthority, Holder, LOOPBACK_NAMES, YEAR};
use transfer::formats::part::Part;

/// Returns the folder of the certificates, if it exists.
pub(super) fn folder_of(folder: &Folder) -> Option<PathBuf> {
    Some(folder.root.join("certs")).filter(|certs| certs.exists())
}

/// Returns the flags with which servers and the ECS use the certificates, if there are any.
pub(super) fn server_flags(folder: &Folder) -> Vec<OsString> {
    let Some(certs) = folder_of(folder) else { return Vec::new() };
    let all = [("--tls-ca", "ca.pem"), ("--tls-cert", "server.pem"), ("--tls-key", "server.key")];
    all.into_iter().flat_map(|(flag, file)| [flag.into(), certs.join(file).into()]).collect()
}

/// Returns the TLS settings for a client. Returns `None` for unusable files too, which the servers
/// report when they start.
pub(super) fn client_tls(folder: &Folder) -> Option<Tls> {
    let certs = folder_of(folder)?;
    let own = Identity { certificate: certs.join("client.pem"), key: certs.join("client.key") };
    Tls::new(certs.join("ca.pem"), Some(own)).ok()
}

/// Creates the certificates, valid for this machine and `hosts`.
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
    let names = [&LOOPBACK_NAMES.map(String::from), hosts].concat();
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
    let authority = CertificateAuthority::new("Ringcask test authority", KeyPair::generate()?);
    let mut files = vec![("ca.pem".to_owned(), authority.own_certificate(YEAR)?)];
    for (role, holder) in [("server", Holder::Server(names)), ("client", Holder::Client)] {
        let key = KeyPair::generate()?;
        let certificate = authority.sign(&format!("Ringcask test {role}"), holder, &key)?;
        files.push((format!("{role}.pem"), certificate));
        files.push((format!("{role}.key"), key.serialize_pem()));
    }
    Ok(files)
}

fn save(certs: &Path, files: &[(String, String)]) -> io::Result<()> {
    let (part, ()) = Part::create(certs, |part| fs::create_dir(part))?;
    fs::set_permissions(&part.path, Permissions::from_mode(0o755))?;
    for (name, text) in files {
        let mut file = File::create_new(part.path.join(name))?;
        // Certificates are public, and clients that run as other users need to read the CA's
        // certificate.
        if !name.ends_with(".key") {
            file.set_permissions(Permissions::from_mode(0o644))?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
    }
    part.finish()
}
