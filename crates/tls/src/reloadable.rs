//! TLS settings that can be replaced while connections use them.

use std::sync::{Arc, PoisonError, RwLock};

use crate::error::Error;
use crate::files::Identity;
use crate::terms::Terms;

/// Settings as they were read from files, with the `Terms` of their own certificate if they have
/// one.
pub(crate) type Loaded<C> = (Arc<C>, Option<Terms>);

/// The settings in use. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct Reloadable<C>(Arc<RwLock<Loaded<C>>>);

impl<C> Reloadable<C> {
    pub(crate) fn new(loaded: Loaded<C>) -> Self {
        Self(Arc::new(RwLock::new(loaded)))
    }

    pub(crate) fn get(&self) -> Loaded<C> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the settings, unless peers would refuse the new certificate.
    pub(crate) fn replace(&self, new: Loaded<C>, identity: Option<&Identity>) -> Result<(), Error> {
        let mut old = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let objection = new.1.zip(old.1).and_then(|(new, old)| new.objection(&old));
        if let Some((why, identity)) = objection.zip(identity) {
            return Err(Error::file(&identity.certificate, format!("the certificate {why}")));
        }
        *old = new;
        Ok(())
    }
}
