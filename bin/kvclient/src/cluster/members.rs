//! `cluster members`: shows what one server knows about the others from gossip. It works even while
//! the ECS is unreachable.

use serde::Deserialize;

use super::printable;
use super::table::{bytes, table};
use terminal::show::number;

/// What one server knows about another.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Member {
    server: String,
    address: String,
    seen: String,
    incarnation: u64,
    version: u64,
    keys: Option<u64>,
    bytes: Option<u64>,
    operations_a_second: Option<u64>,
    told_ms_ago: u64,
}

/// Returns a table of `members`. The first line names `by`, the server whose view the table shows.
pub(super) fn lines(by: &str, members: &[Member]) -> Vec<String> {
    let heads =
        ["<server", "<address", "<seen", ">map", ">life", ">keys", ">data", ">ops/s", "<told"];
    let rows = members.iter().map(|member| {
        let count = |count: Option<u64>| count.map_or("-".to_owned(), number);
        vec![
            printable(&format!("{:.8}", member.server)),
            printable(&member.address),
            printable(&member.seen),
            member.version.to_string(),
            member.incarnation.to_string(),
            count(member.keys),
            member.bytes.map_or("-".to_owned(), bytes),
            count(member.operations_a_second),
            format!("{} s ago", member.told_ms_ago / 1000),
        ]
    });
    let head = format!("as {} sees the servers, by gossip:", printable(by));
    [head, String::new()].into_iter().chain(table(&heads, rows)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_was_not_reported_yet_is_shown_as_a_dash() {
        let text = r#"[{"server":"f00b08d532e82e118b7f9b8eaa3b18f5","address":"127.0.0.1:7001","seen":"alive","incarnation":2,
            "version":13,"keys":1200,"bytes":2048,"operations_a_second":7,"told_ms_ago":1500},
            {"server":"0123456789","address":"127.0.0.1:7002","seen":"dead","incarnation":1,"version":0,"keys":null,
            "bytes":null,"operations_a_second":null,"told_ms_ago":0}]"#;
        let members: Vec<Member> = serde_json::from_str(text).unwrap();
        let lines = lines("127.0.0.1:7001", &members);
        assert_eq!(lines[0], "as 127.0.0.1:7001 sees the servers, by gossip:");
        assert!(lines[3].contains("alive") && lines[3].contains("2.00 KiB"), "{}", lines[3]);
        assert!(lines[4].contains("dead") && lines[4].contains('-'), "{}", lines[4]);
    }
}
