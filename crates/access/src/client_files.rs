//! Reloads a client's certificates and password file when they change, as servers do with their
//! files. A missing or unusable file leaves the old settings in place.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use tls::Connector;

use crate::error::Error;
use crate::password_input::read_changed_password;
use crate::reload::Watch;

/// The state of a client's files, recorded before they were read.
#[derive(Debug)]
pub struct ClientFiles {
    certificates: Watch,
    password: Watch,
    password_file: Option<PathBuf>,
}

/// Reloads a client's files until it is dropped.
pub struct ClientReloader {
    tls: Option<Connector>,
    password_file: Option<PathBuf>,
    set_password: Box<dyn Fn(Vec<u8>) + Send + Sync>,
}

impl ClientFiles {
    pub(crate) fn new(mut certificates: Vec<PathBuf>, password_file: Option<PathBuf>) -> Self {
        // Watch only regular files: a pipe can be read only once, and may be the program's input.
        if !certificates.iter().all(|path| path.is_file()) {
            certificates.clear();
        }
        let password_file = password_file.filter(|path| path.is_file());
        Self {
            certificates: Watch::new("certificates", certificates.iter()),
            password: Watch::new("password", password_file.iter()),
            password_file,
        }
    }

    /// Starts watching the files. Changed certificates are reloaded into `tls`, and each new
    /// password is passed to `set_password`.
    ///
    /// # Errors
    /// If a thread cannot be started.
    pub fn follow(
        self,
        tls: Option<Connector>,
        set_password: impl Fn(Vec<u8>) + Send + Sync + 'static,
    ) -> Result<Arc<ClientReloader>, Error> {
        let Self { certificates, password, password_file } = self;
        let set_password = Box::new(set_password);
        let reloader = Arc::new(ClientReloader { tls, password_file, set_password });
        certificates.start(
            Arc::downgrade(&reloader),
            ClientReloader::reload_certificates,
            |_| {},
        )?;
        password.start(Arc::downgrade(&reloader), ClientReloader::reload_password, |_| {})?;
        Ok(reloader)
    }
}

impl ClientReloader {
    fn reload_certificates(&self) -> Result<(), Error> {
        Ok(self.tls.as_ref().map_or(Ok(()), Connector::reload)?)
    }

    fn reload_password(&self) -> Result<(), Error> {
        if let Some(path) = &self.password_file {
            (self.set_password)(read_changed_password(path)?);
        }
        Ok(())
    }
}

impl fmt::Debug for ClientReloader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientReloader").finish_non_exhaustive()
    }
}
