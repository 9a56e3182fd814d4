//! The ECS's read-only web page (`--page-port`).
//!
//! It is a single page with its own stylesheet and script, and loads nothing from other hosts. The
//! script fetches `/status.json` every two seconds. That file holds the reply to `status`, plus
//! each server's free disk space, request rate, key counts and last backup. A Raft follower shows
//! only the state of the Raft group.
//!
//! Nothing can be changed through this port. It requires no login, so it never shows a key or a
//! command's arguments (R124).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use cluster::coordinator::Status;
use net::{HttpReply, Site};
use serde::Serialize;

use crate::host::Host;
use crate::monitoring::reply_with_status;

/// The HTTP handler for browsers.
#[derive(Debug)]
pub(crate) struct Page(pub(crate) Arc<Host>);

/// The content of `/status.json`, which the page's script displays.
#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    status: Status,
    /// Free disk space by server id. A server that has not been queried yet is missing.
    free_disk_bytes: BTreeMap<String, u64>,
    requests_a_second: BTreeMap<String, u64>,
    /// For each server, the key count of each database in the slots of which it is the primary.
    key_counts: BTreeMap<String, Vec<u64>>,
    last_backup_at_s: BTreeMap<String, Option<u64>>,
}

impl Page {
    fn status(&self) -> HttpReply {
        *self.0.page_seen_at() = Some(Instant::now());
        reply_with_status(&self.0, |group, status| {
            let Some(status) = status else {
                let json = serde_json::json!({ "group": group }).to_string();
                return HttpReply::new("application/json", json);
            };
            let all = self.0.server_facts();
            let facts = all.iter().map(|(id, facts)| (id.to_string(), facts));
            let free = facts.clone().filter_map(|(id, facts)| Some((id, facts.free_len?)));
            let keys =
                facts.clone().filter_map(|(id, facts)| Some((id, facts.key_counts.clone()?)));
            let backups = facts.clone().map(|(id, facts)| (id, facts.last_backup_at_s));
            let rates = facts.map(|(id, facts)| (id, facts.request_rate));
            let shown = Shown {
                status,
                free_disk_bytes: free.collect(),
                requests_a_second: rates.collect(),
                key_counts: keys.collect(),
                last_backup_at_s: backups.collect(),
            };
            // Our own types can always be written as JSON.
            let json = serde_json::to_vec(&shown).unwrap_or_default();
            HttpReply::new("application/json", json)
        })
    }
}

impl Site for Page {
    fn is_for_browsers(&self) -> bool {
        true
    }

    fn get(&self, path: &str) -> Option<HttpReply> {
        Some(match path {
            "/" => HttpReply::new("text/html; charset=utf-8", include_str!("page/page.html")),
            "/page.css" => HttpReply::new("text/css; charset=utf-8", include_str!("page/page.css")),
            "/page.js" => {
                HttpReply::new("text/javascript; charset=utf-8", include_str!("page/page.js"))
            }
            "/status.json" => self.status(),
            _ => return None,
        })
    }
}
