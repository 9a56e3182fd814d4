//! Tests of `cluster …` against a fake coordinator with scripted replies.

use crate::support::ecs::FakeEcs;
use crate::support::fake::{FakeServer, nobody};
use crate::support::terminal::Terminal;
use crate::support::{run, run_with_input};

const ID: &str = "111d1b1be9d89649ff4fda5d9032821e";

/// Returns the status of a cluster of one server, with `complete` complete slots.
pub(crate) fn status(complete: u16) -> String {
    format!(
        "status_success {{\"cluster\":\"d2da397110548b55e43d97bcee850f7a\",\"version\":14,\"slot_count\":4096,\
         \"replica_count\":3,\"servers\":[{{\"id\":\"{ID}\",\"address\":\"10.0.0.1:5153\",\"standing\":\"serving\",\
         \"is_seen\":true,\"silent_ms\":1,\"has_failed\":false,\"incarnation\":1,\"owned\":4096,\"primary\":4096,\
         \"backup\":0,\"learner\":0,\"bytes\":0}}],\"slots\":{{\"complete\":{complete},\"without_primary\":{},\
         \"with_learner\":0,\"short\":0,\"moving\":0,\"without_backup\":0,\"short_of_copies\":{complete}}},\"moves\":[],\
         \"is_stopped\":false,\"hints\":[]}}",
        4096 - complete
    )
}

const VERDICT: &str = "all 4,096 slots are served; 4,096 have fewer than 3 copies; the ring has 1 server, and each slot should have 3 copies: start more servers";

/// The status of a cluster of two servers. The second is gone, and held no slots.
const TWO: &str = r#"status_success {"cluster":"d2da397110548b55e43d97bcee850f7a","version":14,"slot_count":4096,
    "replica_count":2,"servers":[
    {"id":"111d1b1be9d89649ff4fda5d9032821e","address":"10.0.0.1:5153","standing":"serving","is_seen":true,
    "silent_ms":186,"has_failed":false,"is_full":false,"incarnation":3,"owned":1365,"primary":1365,"backup":2731,
    "learner":0,"bytes":1073741824},
    {"id":"221d1b1be9d89649ff4fda5d9032821e","address":"10.0.0.2:5153","standing":"serving","is_seen":false,
    "silent_ms":4321,"has_failed":false,"incarnation":1,"owned":1366,"primary":0,"backup":0,"learner":0,"bytes":0}],
    "slots":{"complete":4096,"without_primary":0,"with_learner":0,"short":0,"moving":0,"without_backup":0,
    "short_of_copies":0,"refusing_writes":0},"moves":[],"is_stopped":false,"hints":[],"later":1}"#;

/// Returns the status `TWO`, with `changes` applied to its text.
fn two_servers(changes: &[(&str, &str)]) -> String {
    let line: String = TWO.lines().map(str::trim_start).collect();
    changes.iter().fold(line, |line, (from, to)| {
        assert!(line.contains(from), "{from}");
        line.replacen(from, to, 1)
    })
}

#[test]
fn the_coordinator_is_found_through_a_server_or_named() {
    let ecs = FakeEcs::start(&[("status", &status(4096))]);
    let server = FakeServer::start();
    server.set_ecs(&ecs.address);
    let nobody = nobody();
    for args in [
        &["-s", &server.address, "cluster", "status"][..],
        &["-s", &nobody.address, "cluster", "status", "--ecs", &ecs.address],
        &["-s", &nobody.address, "cluster", "--ecs", &ecs.address, "status"],
    ] {
        let ran = run(args);
        assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{args:?}");
        assert!(ran.stdout.ends_with(&format!("\n{VERDICT}\n")), "{}", ran.stdout);
        assert!(ran.stdout.contains("111d1b1b  10.0.0.1:5153  serving  100.0 %"), "{}", ran.stdout);
    }
}

#[test]
fn a_status_is_a_table_with_bars_hints_and_a_verdict() {
    let moved = r#""moves":[{"to":"221d1b1be9d89649ff4fda5d9032821e","done":1024,"to_do":3072,"bytes_to_do":2097152,
        "hand_overs":7,"from":[{"server":"111d1b1be9d89649ff4fda5d9032821e","slots":3072,"bytes":2097152}]}"#;
    let ecs = FakeEcs::start(&[(
        "status",
        &two_servers(&[
            (r#""complete":4096"#, r#""complete":1024"#),
            (r#""short_of_copies":0"#, r#""short_of_copies":3072"#),
            (r#""with_learner":0"#, r#""with_learner":64"#),
            (r#""moves":["#, &moved.replace('\n', " ")),
            (r#""hints":["#, r#""hints":["look here""#),
        ]),
    )]);
    let ran = run(&["cluster", "--ecs", &ecs.address, "status"]);
    let expected = [
        "cluster d2da3971, map version 14, 4,096 slots, 2 copies of each",
        "",
        "server    address        state     share  primary  backup  learner      data  ops/s  life  seen",
        "111d1b1b  10.0.0.1:5153  serving  33.3 %    1,365   2,731        0  1.00 GiB      0     3  now",
        "221d1b1b  10.0.0.2:5153  silent   33.3 %        0       0        0       0 B      0     1  4 s ago",
        "",
        "backup: slots of which the server is a replica; life: how often it has started",
        "",
        "221d1b1b [======>                 ] 1,024 of 4,096 slots, 2.00 MiB to copy from 111d1b1b, 7 to take over as primary",
        "",
        "! look here",
        "",
        "all 4,096 slots are served; 3,072 have fewer than 2 copies, 64 are being copied; 10.0.0.2:5153 is not seen: start it again",
    ];
    assert_eq!(ran.stdout.lines().collect::<Vec<_>>(), expected, "{ran:?}");
}

#[test]
fn the_status_advises_no_rebalance_of_bytes_that_copies_nothing() {
    let ecs = FakeEcs::start(&[]);
    for (why, slots, is_shown) in
        [("rebalance", 0, false), ("rebalance", 7, true), ("rebalance by operations", 0, true)]
    {
        let next = format!(
            r#""next":{{"mode":"suggest","step":"rebalance","server":null,"why":"{why}, because","in_ms":1,"slots":{slots},"bytes":0,"transfer_ms":0}}"#
        );
        ecs.set("status", &two_servers(&[(r#""later":1"#, &next)]));
        let ran = run(&["cluster", "--ecs", &ecs.address, "status"]);
        assert_eq!((ran.code, ran.stdout.contains("next: rebalance")), (0, is_shown), "{ran:?}");
    }
}

#[test]
fn health_reports_the_worst_problem_in_the_status() {
    let ecs = FakeEcs::start(&[]);
    for (changes, code, said) in [
        (&[][..], 0, "all 4,096 slots have their 2 copies\n"),
        (&[(r#""complete":4096"#, r#""complete":4000"#)], 0, "; 96 are on their way"),
        (
            &[
                (r#""replica_count":2"#, r#""replica_count":3"#),
                (r#""short_of_copies":0"#, r#""short_of_copies":4096"#),
            ],
            1,
            "should have 3 copies: start more",
        ),
        (&[(r#""short_of_copies":0"#, r#""short_of_copies":9"#)], 1, "9 have fewer than 2 copies"),
        (&[(r#""backup":0"#, r#""backup":1"#)], 1, "all 4,096 slots"),
        (&[(r#""primary":0"#, r#""primary":37"#)], 2, "37 of 4,096 slots wait for servers"),
        (&[(r#""is_full":false"#, r#""is_full":true"#)], 2, "all 4,096 slots"),
        (&[(r#""has_failed":false"#, r#""has_failed":true"#)], 2, "10.0.0.1:5153 has failed"),
        (&[(r#""refusing_writes":0"#, r#""refusing_writes":1"#)], 2, "all 4,096 slots"),
        (
            &[(r#""without_primary":0"#, r#""without_primary":5"#)],
            2,
            "5 of 4,096 slots can be neither",
        ),
        (
            &[(r#""is_seen":true"#, r#""is_seen":false"#), (r#""later":1"#, r#""strangers":3"#)],
            2,
            "does not have the folder of its cluster",
        ),
    ] {
        ecs.set("status", &two_servers(changes));
        let ran = run(&["cluster", "--ecs", &ecs.address, "health"]);
        assert_eq!(ran.code, code, "{changes:?}: {ran:?}");
        assert!((ran.stdout + &ran.stderr).contains(said), "{changes:?}");
    }
}

#[test]
fn health_fails_while_losing_a_zone_would_stop_writes() {
    let ecs = FakeEcs::start(&[]);
    let copying = format!(
        r#""moves":[{{"to":"{ID}","done":1,"to_do":9,"bytes_to_do":0,"hand_overs":0,"from":[]}}"#
    );
    for (not_ready, moves, code, said) in [
        (r#","slots_not_ready":0"#, copying.as_str(), 0, "have their 2 copies\n"),
        (r#","slots_not_ready":7"#, r#""moves":["#, 1, "zone b would stop writes to 7 slots"),
    ] {
        let figures =
            r#""server_count":1,"voter_count":0,"slots_at_risk":0,"is_ecs_at_risk":false"#;
        let zone = |name| format!(r#"{{"name":"{name}",{figures}{not_ready}}}"#);
        let zones = format!(r#""zones":[{},{}]"#, zone("a"), zone("b"));
        ecs.set("status", &two_servers(&[(r#""later":1"#, &zones), (r#""moves":["#, moves)]));
        let ran = run(&["cluster", "--ecs", &ecs.address, "health"]);
        assert_eq!(ran.code, code, "{zones} {moves}: {ran:?}");
        assert!((ran.stdout + &ran.stderr).contains(said), "{zones}");
    }
}

#[test]
fn the_status_says_what_waits_for_a_higher_format_level() {
    let ecs = FakeEcs::start(&[]);
    for (level, waiting_count, head) in [
        (7, 4096, "the cluster serves nothing until its format level is raised:"),
        (8, 0, "new features wait for a higher format level:"),
    ] {
        let held_back = format!(r#""level":{level},"level_obstacles":["upgrade it"]"#);
        let waiting = format!(r#""waiting":{waiting_count},"moving":0"#);
        let changes = [(r#""later":1"#, &*held_back), (r#""moving":0"#, &waiting)];
        ecs.set("status", &two_servers(&changes));
        let shown = run(&["cluster", "--ecs", &ecs.address, "status"]).stdout;
        assert!(shown.contains(&format!("{head}\n  upgrade it\n")), "{shown}");
    }
}

#[test]
fn moves_fail_health_only_with_settled_and_differing_versions_are_shown() {
    let ecs = FakeEcs::start(&[(
        "status",
        &two_servers(&[(r#""complete":4096"#, r#""complete":4000"#)]),
    )]);
    assert_eq!(run(&["cluster", "--ecs", &ecs.address, "health", "--settled"]).code, 1);
    for (version, is_shown) in [("0.1.2", false), ("0.1.1", true)] {
        let of_server = format!(r#""program":"{version}","is_full":false"#);
        ecs.set(
            "status",
            &two_servers(&[
                (r#""later":1"#, r#""program":"0.1.2""#),
                (r#""is_full":false"#, &of_server),
            ]),
        );
        let ran = run(&["cluster", "--ecs", &ecs.address, "status"]);
        assert_eq!(ran.stdout.contains(&format!("version {version}: ")), is_shown, "{ran:?}");
    }
}

#[test]
fn recover_shows_the_loss_before_it_acts() {
    let holder = |slots| {
        format!(r#"{{"server":"{ID}","address":"10.0.0.7:5153","slots":{slots},"bytes":2048}}"#)
    };
    let (lost, found) = (holder(4), holder(1));
    let recovery = format!(
        r#"recover_success {{"number":"1","refusal":null,"slots":4,"away":[],"lost":[{lost}],"found":[{found}],"empty":[[3,4],[9,9]],"empty_bytes":4096,"partial":[[1,1]]}}"#
    );
    let ecs = FakeEcs::start(&[("recover 111d", &recovery)]);
    let ran = run(&["cluster", "--ecs", &ecs.address, "recover", "111d"]);
    assert_eq!(ran.code, 1, "{ran:?}");
    for part in [
        "4 slots are not served by any server\n",
        "lost for good, according to you:\n",
        "10.0.0.7:5153  4 slots\n",
        "10.0.0.7:5153  1 slot  2.00 KiB\n",
        "1 slot is served from what is left of them: 1\n",
        "3 slots are lost (4.00 KiB when last reported) and begin empty: 3-4 9\n",
        "--yes does it",
    ] {
        assert!(ran.stderr.contains(part), "{part}: {ran:?}");
    }
}

/// Returns the status of two servers, with `count` entries which say that the second differs from
/// the first.
fn differing(count: usize) -> String {
    let difference = format!(
        r#"{{"server":"22{}","address":"10.0.0.2:5153","primary":"{ID}","primary_address":"10.0.0.1:5153","slot_count":5}}"#,
        &ID[2..]
    );
    let fields = format!(r#""differences":[{}]"#, vec![difference; count].join(","));
    two_servers(&[(r#""later":1"#, &fields), (r#""is_seen":false"#, r#""is_seen":true"#)])
}

const DIFFERENCE: &str = "10.0.0.2:5153 differs from the primary 10.0.0.1:5153 in 5 slots";

#[test]
fn health_is_1_while_copies_differ_and_names_up_to_three_pairs() {
    let ecs = FakeEcs::start(&[]);
    for (count, code, shown_count, end) in [
        (0, 0, 0, "have their 2 copies\n"),
        (1, 1, 1, "5 slots: name the wrong server with `cluster discard`\n"),
        (3, 1, 3, "5 slots: name the wrong server with `cluster discard`\n"),
        (4, 1, 3, ", and 1 more pair: name the wrong server with `cluster discard`\n"),
    ] {
        ecs.set("status", &differing(count));
        let ran = run(&["cluster", "--ecs", &ecs.address, "health"]);
        assert_eq!(ran.code, code, "{ran:?}");
        let said = ran.stdout + &ran.stderr;
        assert!(said.ends_with(end) && said.matches(DIFFERENCE).count() == shown_count, "{said}");
        assert!(run(&["cluster", "--ecs", &ecs.address, "status"]).stdout.ends_with(end));
    }
}

#[test]
fn a_discard_shows_who_differs_and_needs_consent_and_a_known_server() {
    let ecs = FakeEcs::start(&[
        (&format!("discard {ID} lose_data"), &format!("discard_success {ID}")),
        (&format!("discard 22{} lose_data", &ID[2..]), "discard_error 22 it is not seen"),
    ]);
    for (status, words, code, parts) in [
        (differing(1), "111d", 1, &[DIFFERENCE, "takes over", "nothing was done; --yes"][..]),
        (differing(1), "--yes 10.0.0.1:5153", 0, &[DIFFERENCE, "10.0.0.1:5153 drops", "done: "]),
        (differing(1), "--yes 22", 1, &["refused: 22: it is not seen"]),
        (differing(1), "--yes 33", 1, &["33: no such server"]),
        (differing(0), "--yes 22", 0, &["nothing to discard: no copy of 10.0.0.2:5153"]),
    ] {
        ecs.set("status", &status);
        let words: Vec<_> = words.split(' ').collect();
        let ran = run(&[&["cluster", "--ecs", &ecs.address, "discard"], &words[..]].concat());
        assert_eq!(ran.code, code, "{words:?}: {ran:?}");
        let said = ran.stdout + &ran.stderr;
        assert!(parts.iter().all(|part| said.contains(part)), "{words:?}: {said}");
    }
}

#[test]
fn a_discard_on_a_terminal_proceeds_only_after_yes() {
    let ecs = FakeEcs::start(&[
        ("status", &differing(1)),
        (&format!("discard {ID} lose_data"), &format!("discard_success {ID}")),
    ]);
    let home = tempfile::tempdir().unwrap();
    for (typed, said, code) in [("y", "nothing was done", 1), ("yes", "done: `cluster watch`", 0)] {
        let words = ["cluster", "--ecs", &ecs.address, "discard", "111d"];
        let mut terminal = Terminal::start(&words, home.path(), &[]);
        terminal.expect("only 10.0.0.1:5153 has will no longer be served. Continue? [yes/no]");
        terminal.type_line(typed);
        terminal.expect(said);
        assert_eq!(terminal.exit_code(), code);
    }
}

#[test]
fn the_ring_is_shown_as_its_arcs_and_each_servers_total() {
    let token = |end: &str, server: &str, slots: u16| {
        let server = server.repeat(32);
        format!(
            r#"{{"slot":1,"token":"{end}","server":"{server}","address":"h:{slots}","slots":{slots}}}"#
        )
    };
    let tokens = [token("3f", "a", 1024), token("ff", "b", 3072)].join(",");
    let ring = format!(r#"ring_success {{"version":9,"slot_count":4096,"tokens":[{tokens}]}}"#);
    let ecs = FakeEcs::start(&[("ring", &ring)]);
    let expected = [
        "arc up to  slots   share  server    address",
        "3f         1,024  25.0 %  aaaaaaaa  h:1024",
        "ff         3,072  75.0 %  bbbbbbbb  h:3072",
        "",
        "server    address  arcs  slots   share",
        "aaaaaaaa  h:1024      1  1,024  25.0 %",
        "bbbbbbbb  h:3072      1  3,072  75.0 %",
        "",
        "map version 9",
    ];
    let ran = run(&["cluster", "--ecs", &ecs.address, "ring"]);
    assert_eq!(ran.stdout.lines().collect::<Vec<_>>(), expected, "{ran:?}");
}

#[test]
fn json_from_the_ecs_is_printed_unchanged() {
    let plan =
        "{\"refusal\":null,\"moves\":[],\"slots\":0,\"bytes\":0,\"shares\":[],\"later\":[1]}";
    let ring = "{\"version\":1,\"slot_count\":4096,\"tokens\":[]}";
    let ecs = FakeEcs::start(&[
        ("status", &status(4096)),
        ("plan leave 111d", &format!("plan_success {plan}")),
        ("ring", &format!("ring_success {ring}")),
    ]);
    let whole = status(4096);
    let status = whole.strip_prefix("status_success ").unwrap();
    for (args, expected) in [
        (&["status", "--json"][..], status),
        (&["plan", "leave", "111d", "--json"], plan),
        (&["ring", "--json"], ring),
        (&["plan", "leave", "111d"], "nothing would move"),
        (&["ring"], "no server is on the ring"),
    ] {
        let ran = run(&[&["cluster", "--ecs", &ecs.address], args].concat());
        assert_eq!((ran.code, ran.stdout), (0, format!("{expected}\n")), "{args:?}");
    }
    // In a pipe an answer is one line.
    let input = format!("cluster ring --ecs {}\n", ecs.address);
    assert_eq!(run_with_input(&[], input.as_bytes()).stdout, format!("{ring}\n"));
}

#[test]
fn cluster_commands_are_sent_and_refusals_are_reported() {
    let ecs = FakeEcs::start(&[
        ("join 111d", &format!("join_success {ID}")),
        (
            "leave 10.0.0.1:5153",
            &format!("leave_error {ID} nobody who is there would be left on the ring"),
        ),
        ("rebalance", "rebalance_success"),
        ("rebalance ops", "rebalance_success"),
        ("pin 0", "pin_error 0 only an empty database changes its placement"),
        ("status", "put_success k"),
    ]);
    let ask = |args: &[&str]| run(&[&["cluster", "--ecs", &ecs.address], args].concat());
    let joined = ask(&["join", "111d"]);
    assert!(
        joined.code == 0 && joined.stdout.starts_with(&format!("{ID} joins the ring")),
        "{joined:?}"
    );
    assert_eq!(ask(&["rebalance"]).code, 0);
    assert_eq!(ask(&["rebalance", "--by", "ops"]).code, 0);
    let refused = ask(&["leave", "10.0.0.1:5153"]);
    assert_eq!(refused.code, 1);
    let why = format!("refused: {ID}: nobody who is there would be left on the ring\n");
    assert!(refused.stderr.ends_with(&why), "{refused:?}");
    assert!(ask(&["pin", "0"]).stderr.contains("refused: database 0: only an empty database"));
    let nonsense = ask(&["status"]);
    assert!(nonsense.code == 1 && nonsense.stderr.contains("is it an ECS?"), "{nonsense:?}");
    assert_eq!(ask(&["plan", "join"]).code, 2);
    assert_eq!(ask(&["grow"]).code, 2);
}

#[test]
fn a_missing_cluster_or_an_unreachable_coordinator_is_reported() {
    let server = FakeServer::start();
    let ran = run(&["-s", &server.address, "cluster", "status"]);
    assert!(ran.code == 1 && ran.stderr.contains("a single server without a cluster"), "{ran:?}");
    let nobody = nobody();
    server.set_ecs(&nobody.address);
    let ran = run(&["-s", &server.address, "cluster", "status"]);
    assert!(ran.code == 1 && ran.stderr.contains("until a server fails"), "{ran:?}");
}

#[test]
fn watch_shows_changes_until_q_and_restores_the_terminal() {
    let ecs = FakeEcs::start(&[("status", &status(4000))]);
    let home = tempfile::tempdir().unwrap();
    let server = FakeServer::start();
    server.set_ecs(&ecs.address);
    let mut terminal =
        Terminal::start(&["-s", &server.address, "cluster", "watch"], home.path(), &[]);
    terminal.expect("96 of 4,096 slots can be neither read nor written");
    ecs.set("status", &status(4096));
    terminal.expect(&VERDICT[..60]);
    ecs.set("status", "status_error why not");
    terminal.expect("why not");
    terminal.press("q");
    terminal.expect("\x1b[?1049l");
    assert_eq!(terminal.exit_code(), 0);
}

#[test]
fn the_cluster_commands_also_work_at_the_prompt() {
    let ecs = FakeEcs::start(&[("status", &status(4096))]);
    let (server, home) = (FakeServer::start(), tempfile::tempdir().unwrap());
    server.set_ecs(&ecs.address);
    let mut terminal = Terminal::start(&["-s", &server.address], home.path(), &[("NO_COLOR", "1")]);
    terminal.expect("> ");
    terminal.type_line("cluster status");
    terminal.expect(VERDICT);
    terminal.type_line("cluster shrink");
    terminal.expect("usage: cluster <command>");
    terminal.type_line("cluster watch");
    // `cluster watch` cuts its lines at the terminal's edge.
    terminal.expect(&VERDICT[..60]);
    // Ctrl-C, which raises no signal here.
    terminal.press("\x03");
    terminal.expect("\x1b[?1049l");
    terminal.type_line("get k");
    terminal.expect("not found: k");
    terminal.type_line("quit");
    assert_eq!(terminal.exit_code(), 0);
}
