//! Tracks the connections of applications at one server, and ensures that a revoked password stops
//! working there (R117).
//!
//! A server passes each revision of the settings that it reads to [`Logins`], and closes the
//! connections that are returned. It confirms a revision only when those connections have ended,
//! along with all their requests. So once every server has confirmed a change, nobody still uses
//! what the change has revoked.
//!
//! A forwarded request can outlive its connection, if its sender gives up or crashes. So the
//! request carries the revision under which it got its databases, and the receiving server checks
//! that revision too (R126).
//!
//! A server that has not confirmed a change in time is *behind the fence* (R177). It admits no new
//! connection until the old ones have ended, because the old ones could receive the new
//! connection's messages.

use std::collections::BTreeMap;

use record_names::Numbering;

use crate::settings::{Application, Settings, Stage};

/// Identifies a connection within its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub i64);

/// A connection's authorization to use an application's databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The application.
    pub name: String,
    /// The id that the application's entry must have.
    pub id: u64,
    /// The digest of the password that the client has presented; `None` for an administrator.
    pub digest: Option<String>,
}

/// The connections of applications at one server.
#[derive(Debug, Default)]
pub struct Logins {
    /// The revision of the settings that the server read most recently; `None` before its first
    /// read.
    revision: Option<u64>,
    /// The highest revision that the server has ever read. The stored revision goes back if the
    /// settings are lost.
    highest_revision: u64,
    fence: u64,
    entries: BTreeMap<String, Application>,
    /// For each stored database, the id of the entry whose requests may use it.
    owner_ids: BTreeMap<u8, u64>,
    open: BTreeMap<ConnectionId, Grant>,
    /// The connections that were told to end, each with the revision that was in force before it
    /// was revoked.
    ending: BTreeMap<ConnectionId, u64>,
}

/// Returns the databases that requests may use under an entry's id, each with that id.
fn owned_databases(entry: &Application) -> impl Iterator<Item = (u8, u64)> {
    // A removal also empties the reserved databases, so its requests may use them too.
    let reserved = entry.reserved.iter().filter(|_| entry.stage == Stage::Removing);
    entry.databases.iter().chain(reserved).map(|database| (*database, entry.id))
}

impl Logins {
    /// Applies the settings that the server has just read. Returns the connections that must be
    /// closed.
    pub fn apply(&mut self, settings: &Settings) -> Vec<ConnectionId> {
        let earlier_revision = self.revision.replace(settings.revision).unwrap_or_default();
        self.highest_revision = self.highest_revision.max(settings.revision);
        self.fence = settings.fence;
        if self.entries == settings.applications {
            return Vec::new();
        }
        let earlier = std::mem::replace(&mut self.entries, settings.applications.clone());
        self.owner_ids = self.entries.values().flat_map(owned_databases).collect();
        let has_lost_database = |name: &str| {
            let pair = earlier.get(name).zip(self.entries.get(name));
            pair.is_some_and(|(old, new)| !new.databases.starts_with(&old.databases))
        };
        let outdated =
            self.open.iter().filter(|(_, it)| !self.admits(it) || has_lost_database(&it.name));
        let outdated: Vec<_> = outdated.map(|(connection, _)| *connection).collect();
        for connection in &outdated {
            self.open.remove(connection);
            self.ending.insert(*connection, earlier_revision);
        }
        outdated
    }

    fn admits(&self, grant: &Grant) -> bool {
        self.entries.get(&grant.name).is_some_and(|entry| {
            let takes = |digest| !entry.is_closed && entry.digests().any(|it| it == digest);
            entry.id == grant.id && grant.digest.iter().all(takes)
        })
    }

    /// Returns the revision of the settings that the server read most recently, if any.
    #[must_use]
    pub fn revision(&self) -> Option<u64> {
        self.revision
    }

    /// Returns the highest revision of the settings that the server has read, or 0.
    #[must_use]
    pub fn highest_revision(&self) -> u64 {
        self.highest_revision
    }

    /// Returns whether this server is behind the fence: a connection is still open although a
    /// revision at or below the fence has revoked it.
    #[must_use]
    pub fn is_behind_fence(&self) -> bool {
        self.ending.values().any(|revision| *revision < self.fence)
    }

    /// Returns whether a stored database belongs to an entry that is newer than `revision`.
    #[must_use]
    pub fn has_newer_owner(&self, database: u8, revision: u64) -> bool {
        self.owner_ids.get(&database).is_some_and(|id| *id > revision)
    }

    /// Returns whether a forwarded request is too late: its sender had these databases at
    /// `revision`, but a later revision has taken one of them away.
    #[must_use]
    pub fn is_outdated(&self, numbering: Numbering, revision: u64) -> bool {
        let Some(home) = numbering.home() else { return false };
        if self.revision <= Some(revision) || mutant!("a late forwarded request executed") {
            return false;
        }
        let Some(id) = self.owner_ids.get(&home).filter(|id| **id <= revision) else { return true };
        numbering.iter().skip(1).any(|database| self.owner_ids.get(&database) != Some(id))
    }

    /// Returns the grant for the password with this digest. The grant is valid only while the
    /// application is open.
    #[must_use]
    pub fn grant_for(&self, digest: &str) -> Option<Grant> {
        let has_digest = |entry: &Application| entry.digests().any(|it| it == digest);
        let (name, entry) = self.entries.iter().find(|(_, entry)| has_digest(entry))?;
        Some(Grant { name: name.clone(), id: entry.id, digest: Some(digest.to_owned()) })
    }

    /// Lets a connection use an application, replacing any earlier grant. Returns `false` if the
    /// grant is no longer valid, if the connection was told to end, or if the server is behind the
    /// fence.
    #[must_use]
    pub fn open(&mut self, connection: ConnectionId, grant: Grant) -> bool {
        let is_admitted = self.admits(&grant)
            && !self.ending.contains_key(&connection)
            && !self.is_behind_fence();
        if is_admitted {
            self.open.insert(connection, grant);
        }
        is_admitted
    }

    /// Records that a connection has left its application, and has no unanswered request.
    pub fn close(&mut self, connection: ConnectionId) {
        self.open.remove(&connection);
        self.ending.remove(&connection);
    }

    /// Returns the newest revision for which all revoked connections are closed; `None` before the
    /// first read.
    #[must_use]
    pub fn confirmed_revision(&self) -> Option<u64> {
        if mutant!("a confirmation while a request is open") {
            return self.revision;
        }
        self.ending.values().copied().chain(self.revision).min()
    }

    /// Returns how many connections have logged in with the password that has this digest.
    #[must_use]
    pub fn count_with(&self, digest: &str) -> usize {
        self.open.values().filter(|grant| grant.digest.as_deref() == Some(digest)).count()
    }
}

#[cfg(test)]
mod tests {
    use crate::settings::Kind;

    use super::*;

    fn settings(revision: u64, id: u64, databases: &[u8], passwords: &[&str]) -> Settings {
        let entry = Application {
            stage: Stage::Ready,
            passwords: passwords.iter().map(|it| (*it).to_owned()).collect(),
            ..Application::new(id, Kind::Store, databases.to_vec())
        };
        Settings { revision, applications: [("shop".into(), entry)].into(), ..Settings::default() }
    }

    /// Returns a server whose connections 1 and 2 have a password each, and 3 is an administrator's.
    fn server() -> Logins {
        let mut logins = Logins::default();
        assert_eq!(logins.confirmed_revision(), None);
        logins.apply(&settings(5, 1, &[16, 17], &["old", "new"]));
        for (number, digest) in [(1, "old"), (2, "new")] {
            assert!(logins.open(ConnectionId(number), logins.grant_for(digest).unwrap()));
        }
        assert!(logins.open(ConnectionId(3), Grant { name: "shop".into(), id: 1, digest: None }));
        logins
    }

    #[test]
    fn a_change_ends_exactly_the_connections_that_lose_a_password_or_database_r117() {
        for (changed, ended) in [
            (settings(6, 1, &[16, 17, 18], &["old", "new"]), &[][..]),
            (settings(6, 1, &[16, 17], &["new"]), &[1]),
            (settings(6, 1, &[16], &["old", "new"]), &[1, 2, 3]),
            (settings(6, 2, &[16, 17], &["old", "new"]), &[1, 2, 3]),
            (Settings { revision: 6, ..Settings::default() }, &[1, 2, 3]),
        ] {
            assert!(server().apply(&changed).iter().map(|it| &it.0).eq(ended), "{changed:?}");
        }
    }

    #[test]
    fn a_closing_ends_the_clients_and_lets_only_administrators_in_r157() {
        let mut closed = settings(6, 1, &[16, 17], &["old", "new"]);
        closed.applications.get_mut("shop").unwrap().is_closed = true;
        let mut logins = server();
        assert_eq!(logins.apply(&closed), [ConnectionId(1), ConnectionId(2)]);
        assert!(!logins.open(ConnectionId(4), logins.grant_for("new").unwrap()));
        assert!(logins.open(ConnectionId(5), Grant { name: "shop".into(), id: 1, digest: None }));
    }

    #[test]
    fn a_forwarded_request_is_outdated_only_if_a_later_revision_has_taken_a_database_r126() {
        let numbering = Numbering::of_application(&[16, 17]).unwrap();
        assert!(!Logins::default().is_outdated(numbering, 5));
        for (known, is_outdated) in [
            (Settings { revision: 4, ..Settings::default() }, false),
            (settings(4, 1, &[16], &["old"]), false),
            (settings(9, 1, &[16, 17, 18], &["new"]), false),
            (settings(6, 1, &[16], &["old"]), true),
            (settings(6, 6, &[16, 17], &[]), true),
            (Settings { revision: 7, ..Settings::default() }, true),
            (settings(9, 8, &[16, 17], &["next"]), true),
        ] {
            let mut logins = Logins::default();
            logins.apply(&known);
            assert_eq!(logins.is_outdated(numbering, 5), is_outdated, "{known:?}");
            assert!(!logins.is_outdated(Numbering::PLAIN, 0));
        }
    }

    #[test]
    fn a_server_behind_the_fence_lets_nobody_in_until_its_old_connections_have_ended_r177() {
        let mut logins = server();
        logins.apply(&Settings { fence: 6, ..settings(7, 1, &[16, 17], &["new"]) });
        assert!(!logins.open(ConnectionId(4), logins.grant_for("new").unwrap()));
        logins.close(ConnectionId(1));
        assert!(logins.open(ConnectionId(4), logins.grant_for("new").unwrap()));
    }

    #[test]
    fn a_revision_is_confirmed_only_when_its_revoked_connections_have_ended_r117() {
        let mut logins = server();
        let old = logins.grant_for("old").unwrap();
        logins.apply(&settings(6, 1, &[16, 17], &["new"]));
        logins.apply(&settings(7, 1, &[16, 17], &["new"]));
        assert_eq!(logins.confirmed_revision(), Some(5));
        assert!(!logins.open(ConnectionId(4), old));
        assert!(!logins.open(ConnectionId(1), logins.grant_for("new").unwrap()));
        logins.close(ConnectionId(1));
        assert_eq!((logins.confirmed_revision(), logins.count_with("new")), (Some(7), 1));
    }
}
