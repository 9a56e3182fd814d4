//! Tests that `WAIT` and `WAITAOF` count the copies that hold a connection's writes (R145).

use harness::resp::Resp;
use harness::{Cluster, Setup, eventually};

#[test]
fn wait_and_waitaof_count_no_copy_that_another_primarys_slot_lacks_r145() {
    let mut cluster = Cluster::steady(6);
    let keys: Vec<_> = (0..100).map(|number| format!("key{number}")).collect();
    let members: Vec<_> = keys.iter().map(|key| cluster.members(key)).collect();
    // Choose the pair of servers so that stopping one costs the asked server's own slots as few
    // copies as possible, ideally none.
    let harm = |&(asked, stopped): &(usize, usize)| {
        members.iter().filter(|it| it[..2].contains(&asked) && it.contains(&stopped)).count()
    };
    let pairs = members.iter().flat_map(|one| members.iter().map(|other| (one[0], other[2])));
    let (asked, stopped) = pairs.filter(|(one, other)| one != other).min_by_key(harm).unwrap();
    let key = &keys[members.iter().position(|it| it[2] == stopped).unwrap()];

    let client = &mut Resp::connect(cluster.servers[asked].address());
    assert_eq!(client.last_of(&format!("SET {key} 1,WAIT 2 0")), ":2");
    assert!(cluster.servers[stopped].terminate().success());
    eventually("the write is done", || client.last_of(&format!("SET {key} 2")) == "+OK");
    assert_eq!(client.last_of("WAIT 2 4000"), ":1");
    assert_eq!(client.last_of("WAITAOF 1 2 4000"), ":1 :1");

    cluster.servers[stopped].start_again();
    eventually("all copies are back", || client.last_of("WAIT 2 100") == ":2");
}

#[test]
fn wait_and_waitaof_do_not_wait_for_a_silent_primary_beyond_their_timeouts_r145() {
    // A command that ignored its timeout would wait until the paused server is replaced, and then
    // count the one replica that is left.
    let cluster = Cluster::steady(3);
    let client = &mut Resp::connect(cluster.servers[0].address());
    assert_eq!(client.last_of("CONFIG SET relaxed-databases 3"), "+OK");
    assert_eq!(client.last_of("SELECT 3,SET key value"), "+OK");
    cluster.servers[2].pause();
    for _ in 0..5 {
        assert_eq!(client.last_of("WAIT 2 100"), ":0");
        assert_eq!(client.last_of("WAITAOF 1 2 100"), ":0 :0");
    }
}

#[test]
fn waitaof_confirms_a_new_write_of_a_connection_that_is_older_than_restarts_r145() {
    let mut cluster = Setup::steady(3).start();
    let client = &mut Resp::connect(cluster.servers[0].address());
    assert_eq!(client.last_of("CONFIG SET relaxed-databases 3"), "+OK");
    assert_eq!(client.last_of("SELECT 3,SET old value"), "+OK");
    cluster.servers[1].kill();
    cluster.servers[1].start_again();
    cluster.wait_until_level();
    assert_eq!(client.last_of("SET between value"), "+OK");
    assert!(cluster.servers[2].terminate().success());
    cluster.servers[2].start_again();
    cluster.wait_until_level();
    eventually("its server knows that", || client.last_of("WAIT 2 0") == ":2");
    assert_eq!(client.last_of("SET new value,WAITAOF 1 2 0"), ":1 :2");
}
