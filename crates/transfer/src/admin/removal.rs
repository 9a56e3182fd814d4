//! Removes an application, and unpins the databases that it gives up.

use applications::Description;
use terminal::answer::Answer;

use super::connection::Admin;
use super::placements;

/// Removes an application without asking for confirmation.
pub fn remove_now(admin: &mut Admin<'_>, present: &Description) -> Result<(), Answer> {
    let name = &present.name;
    if let Some(mut failure) = admin.change(&["REMOVE", name])? {
        failure.lines.push(format!("{name} is not removed yet; `app remove {name}` finishes that"));
        return Err(failure);
    }
    release(admin, present);
    Ok(())
}

/// Unpins the databases that an application has given up.
pub fn release(admin: &mut Admin<'_>, before: &Description) {
    if before.is_pinned() {
        // A standalone server has no ECS, and a database that stays pinned does no harm.
        drop(placements::release(admin, &[&before.databases[..], &before.reserved].concat()));
    }
}
