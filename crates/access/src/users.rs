//! The current set of users of a process, loaded from the users file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use crate::checker::Checker;
use crate::error::Error;
use crate::password::Password;
use crate::permissions::Permissions;
use crate::text_file;
use crate::users_file::{self, DEFAULT_USER, User};

/// The user name with which the ECS logs in at servers, using the cluster's secret as its password.
/// This user has no permissions, and no users file can define it.
pub const CLUSTER_USER: &str = "@cluster";

/// The users from a users file.
#[derive(Debug)]
pub(crate) struct Users {
    path: PathBuf,
    by_name: RwLock<BTreeMap<String, Arc<User>>>,
    cluster: Arc<User>,
    pub(crate) checker: Checker,
    /// Increases with each reload, so that connections can detect a reload without a lock.
    version: AtomicU64,
    refused_count: AtomicU64,
}

impl Users {
    /// Reads the users file. `secret` is the cluster's secret, if there is one.
    pub(crate) fn load(path: &Path, secret: Option<&[u8]>) -> Result<Self, Error> {
        let password = Some(Arc::new(Password::exactly(secret)));
        let cluster =
            User { name: CLUSTER_USER.to_owned(), password, permissions: Permissions::default() };
        let users = Self {
            path: path.to_owned(),
            by_name: RwLock::default(),
            cluster: Arc::new(cluster),
            checker: Checker::new(),
            version: AtomicU64::new(0),
            refused_count: AtomicU64::new(0),
        };
        users.reload().map(|()| users)
    }

    /// Reads the file again. After an error the old users stay in effect.
    pub(crate) fn reload(&self) -> Result<(), Error> {
        let mut by_name = BTreeMap::from([(CLUSTER_USER.to_owned(), Arc::clone(&self.cluster))]);
        for mut user in users_file::parse(&self.path, &text_file::read(&self.path)?)? {
            if let Some(why) = user.permissions.warning() {
                log::warn!(
                    "{}: check the permissions of {}: {why}",
                    self.path.display(),
                    user.name
                );
            }
            // Keep the old `Password`, which has cached the digest of the correct password.
            if let Some(old) = self.find_same(&user) {
                user.password.clone_from(&old.password);
            }
            by_name.insert(user.name.clone(), Arc::new(user));
        }
        *self.by_name.write().unwrap_or_else(PoisonError::into_inner) = by_name;
        self.version.fetch_add(1, Ordering::Release);
        Ok(())
    }

    pub(crate) fn count_refusal(&self) {
        self.refused_count.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn refused_count(&self) -> u64 {
        self.refused_count.load(Ordering::Relaxed)
    }

    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    pub(crate) fn find(&self, name: &str) -> Option<Arc<User>> {
        self.by_name.read().unwrap_or_else(PoisonError::into_inner).get(name).cloned()
    }

    /// Returns the users of the file, in the order of their names.
    pub(crate) fn all(&self) -> Vec<Arc<User>> {
        let by_name = self.by_name.read().unwrap_or_else(PoisonError::into_inner);
        by_name.values().filter(|user| user.name != CLUSTER_USER).cloned().collect()
    }

    /// Returns the current user that has the same name and password as `user`, if there is one.
    pub(crate) fn find_same(&self, user: &User) -> Option<Arc<User>> {
        self.find(&user.name).filter(|found| found.password == user.password)
    }

    /// Returns the user of connections that have not logged in, if such connections are allowed.
    pub(crate) fn anonymous(&self) -> Option<Arc<User>> {
        self.find(DEFAULT_USER).filter(|user| user.password.is_none())
    }
}
