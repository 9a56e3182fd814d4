//! The page that the ECS shows to people (`--page-port`).
//!
//! It is one page with its style and script, and loads nothing from elsewhere. The script asks for `/status.json` every two seconds: the
//! reply to `status`, with each server's free disk, rate of requests, keys and last backup. A follower shows only the group.
//! Nothing can be changed through this port. It has no login, so it shows no key and no argument of a command (R124).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use cluster::coordinator::Status;
use net::{HttpReply, Site};
use serde::Serialize;

use crate::host::Host;
use crate::monitoring::reply_with_status;

/// The site for browsers.
#[derive(Debug)]
pub(crate) struct Page(pub(crate) Arc<Host>);

/// What the script shows.
#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    status: Status,
    /// By the server's id. A server that was not asked yet is missing.
    free_disk_bytes: BTreeMap<String, u64>,
    requests_a_second: BTreeMap<String, u64>,
    /// The keys of each database in the slots that the server leads.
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
