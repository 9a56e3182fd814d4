//! Tests of `cluster …` against a fake ECS of several nodes with scripted replies.

use crate::cluster::status;
use crate::support::ecs::FakeEcs;
use crate::support::fake::nobody;
use crate::support::run;
use crate::support::terminal::Terminal;

const NODES: [&str; 3] = [
    r#"{"id":"aaaaaaaa00000001","address":"h:1","role":"leader","is_seen":true,"lag":0,"program":"0.1.4"}"#,
    r#"{"id":"bbbbbbbb00000002","address":"h:2","role":"follower","is_seen":true,"lag":1200,"program":"0.1.4"}"#,
    r#"{"id":"cccccccc00000003","address":"h:3","role":"follower","is_seen":false,"silent_ms":7100}"#,
];

/// Returns the JSON of a group of `count` nodes. `leader` is JSON too.
fn group(leader: &str, count: usize) -> String {
    let nodes = NODES[..count].join(",");
    format!(
        r#"{{"node":"bbbbbbbb00000002","leader":{leader},"generation":0,"term":4,"commit_index":9,"election_count":1,"sync_us":0,"nodes":[{nodes}],"spare_count":0,"differing_flags":[],"hints":["start h:3"]}}"#
    )
}

fn status_with(group: &str) -> String {
    status(4096).replace("\"hints\":[]", &format!("\"hints\":[],\"group\":{group}"))
}

/// Returns the status of a cluster whose slots have the one copy that they should have.
fn status_with_one_copy(group: &str) -> String {
    let status = status_with(group).replace(r#""replica_count":3"#, r#""replica_count":1"#);
    status.replace(r#""short_of_copies":4096"#, r#""short_of_copies":0"#)
}

#[test]
fn the_status_comes_from_the_leader_and_shows_the_nodes_if_there_are_several() {
    let (dead, leader) = (nobody(), FakeEcs::start(&[("status", &status(4096))]));
    let redirect = format!("error not the leader; ask {0}; the nodes are {0}", leader.address);
    let follower = FakeEcs::start(&[("status", &redirect)]);
    let list = format!("{},{}", dead.address, follower.address);
    let shown = || run(&["cluster", "--ecs", &list, "status"]).stdout;
    let without_group = shown();
    leader.set("status", &status_with(&group("\"h:1\"", 1)));
    assert_eq!(shown(), without_group);

    leader.set("status", &status_with(&group("\"h:1\"", 3)));
    let (shown, expected) = (
        shown(),
        "
ECS node  address  role        lag  version  seen
aaaaaaaa  h:1      leader        0  0.1.4    now
bbbbbbbb  h:2      follower  1,200  0.1.4    now
cccccccc  h:3      follower      -  -        7 s ago
h:1 leads 3 voters; one more loss stops decisions
",
    );
    assert_eq!(shown.replace(expected, ""), without_group, "{shown}");
    assert_ne!(shown, without_group);
    assert_eq!(run(&["cluster", "--ecs", "h:1,h", "status"]).code, 2);
}

#[test]
fn health_fails_for_an_absent_ecs_voter_but_not_for_an_absent_learner() {
    let ecs = FakeEcs::start(&[]);
    let voter_away = group("\"h:1\"", 3);
    let learner_away =
        voter_away.replace(r#"follower","is_seen":false"#, r#"learner","is_seen":false"#);
    for (group, code) in [(group("\"h:1\"", 1), 0), (learner_away, 0), (voter_away, 1)] {
        ecs.set("status", &status_with_one_copy(&group));
        let ran = run(&["cluster", "--ecs", &ecs.address, "health"]);
        assert_eq!(ran.code, code, "{ran:?}");
        assert_eq!(ran.stderr.contains("node at h:3 is away"), code == 1, "{ran:?}");
    }
}

#[test]
fn health_fails_until_new_ecs_nodes_have_become_voters() {
    let ecs = FakeEcs::start(&[]);
    let voting = group("\"h:1\"", 3).replace(r#"false,"silent_ms":7100"#, "true");
    for (group, code) in [(voting.replace("follower", "learner"), 1), (voting, 0)] {
        ecs.set("status", &status_with_one_copy(&group));
        let ran = run(&["cluster", "--ecs", &ecs.address, "health"]);
        assert_eq!(ran.code, code, "{ran:?}");
        assert_eq!(ran.stderr.contains("do not vote yet"), code == 1, "{ran:?}");
    }
}

#[test]
fn without_a_leader_the_nodes_are_still_shown() {
    let (dead, group) = (nobody(), group("null", 3));
    let no_leader = format!("error no leader; the nodes are {}", dead.address);
    let ecs =
        FakeEcs::start(&[("status", &no_leader), ("nodes", &format!("nodes_success {group}"))]);
    let words = ["--timeout", "2", "cluster", "--ecs", &ecs.address];
    let ask = |more: &[&str]| run(&[&words, more].concat());
    let (nodes, status) = (ask(&["nodes"]), ask(&["status"]));
    let end = "! start h:3\n\nno leader: decisions need 2 of 3 voters\n";
    assert!(nodes.code == 0 && nodes.stdout.ends_with(end), "{nodes:?}");
    assert_eq!((status.code, &status.stdout), (1, &nodes.stdout));
    assert!(status.stderr.contains("the ECS has no leader"), "{status:?}");
    assert!(status.stderr.contains(&dead.address), "{status:?}");
    assert_eq!(ask(&["nodes", "--json"]).stdout, format!("{group}\n"));
    assert_eq!(ask(&["health"]).code, 2);

    let home = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::start(&[&words[..], &["watch"]].concat(), home.path(), &[]);
    terminal.expect("decisions need 2 of 3 voters");
    ecs.set("status", &status_with(&group.replace("null", "\"h:1\"")));
    terminal.expect("h:1 leads");
    terminal.press("q");
    assert_eq!(terminal.exit_code(), 0);
}

#[test]
fn removing_a_node_reports_success_refusal_or_an_unknown_outcome() {
    let ecs = FakeEcs::start(&[]);
    for (reply, code, said) in [
        ("remove_node_success cccc03", 0, "cccc03 is no longer a node"),
        ("remove_node_error cc no such node", 1, "refused: cc: no such node"),
        ("error unknown outcome: it was deposed", 3, "it was deposed; it may or may not"),
    ] {
        ecs.set("remove_node cc", reply);
        let ran = run(&["cluster", "--ecs", &ecs.address, "remove-node", "cc"]);
        assert_eq!(ran.code, code, "{ran:?}");
        assert!((ran.stdout + &ran.stderr).contains(said), "{reply}");
    }
}
