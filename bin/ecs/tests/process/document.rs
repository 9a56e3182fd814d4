//! Tests that the opening comment of `verbs/mod.rs` names every command and every field.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::played::{FakeServer, start};

const DOCUMENT: &str = include_str!("../../src/verbs/mod.rs");

/// Adds the names of all fields in `value` to `found`, recursively.
fn names(value: &Value, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                found.insert(name.clone());
                names(value, found);
            }
        }
        Value::Array(values) => values.iter().for_each(|value| names(value, found)),
        _ => {}
    }
}

#[test]
fn every_command_and_every_json_field_is_documented() {
    let folder = tempfile::tempdir().unwrap();
    let ecs = start(folder.path());
    let _servers: Vec<_> = (1..=3).map(|name| FakeServer::start(&ecs, name)).collect();
    let unknown = ecs.ask("nonsense");
    let (_, verbs) = unknown.rsplit_once(": ").unwrap();
    for verb in verbs.split(", ") {
        assert!(DOCUMENT.contains(&format!("`{verb}")), "{verb}");
    }
    let leave = format!("plan leave {:032x}", 1);
    for request in ["status", "ring", "plan", leave.as_str()] {
        let reply = ecs.ask(request);
        let (_, json) = reply.split_once(' ').unwrap();
        let mut found = BTreeSet::new();
        names(&serde_json::from_str(json).unwrap(), &mut found);
        assert!(found.len() > 3, "{reply}");
        for name in found {
            assert!(DOCUMENT.contains(&format!("`{name}`")), "{name} of {request}");
        }
    }
}
