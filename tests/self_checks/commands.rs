//! Three tests send every Redis command, each from its own list. This test reports all lists that
//! lack a new command.

use harness::soak::dialogue::Protocol;

use super::soak;
use crate::applications::whole_table;
use crate::exclusive::client_memory::every_command;

#[test]
fn every_redis_command_has_a_line_in_each_test_that_sends_all() {
    let mut names: Vec<_> = harness::commands::all().into_iter().map(|it| it.name).collect();
    names.push("planted".to_owned());
    let missing = [
        ("tests/harness/src/soak/redis.txt", soak::unsent(Protocol::Redis, names.clone())),
        ("tests/applications/whole_table/examples.txt", whole_table::unsent(names.clone())),
        ("tests/exclusive/client_memory/commands.txt", every_command::unlisted(names)),
    ];
    let is_complete = missing.iter().all(|(_, names)| names == &["planted"]);
    assert!(is_complete, "add these commands, except `planted`: {missing:#?}");
}
