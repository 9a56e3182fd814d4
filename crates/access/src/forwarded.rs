//! The users of requests that other servers forward. Each forwarded request carries its user's
//! permissions as text, because only the client's own server knows who has logged in (R107).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use crate::permissions::Permissions;
use crate::users_file::User;

/// Maximum number of texts whose parsed permissions are cached. A users file rarely has more
/// distinct ones.
const KEPT_COUNT_MAX: usize = 256;

static PARSED: Mutex<BTreeMap<String, Arc<User>>> = Mutex::new(BTreeMap::new());

/// Returns a nameless user with the permissions in `text`, or the reason why they are invalid.
pub(crate) fn user_with(text: &str) -> Result<Arc<User>, String> {
    let mut parsed = PARSED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(user) = parsed.get(text) {
        return Ok(Arc::clone(user));
    }
    let permissions = Permissions::parse_stored(text)?;
    let user = Arc::new(User { name: String::new(), password: None, permissions });
    if parsed.len() >= KEPT_COUNT_MAX {
        parsed.clear();
    }
    parsed.insert(text.to_owned(), Arc::clone(&user));
    Ok(user)
}
