//! Tests that results do not depend on a request's size, on how it is spelled, or on the server
//! that receives it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use harness::Setup;
use harness::shim::Shim;

use super::{client_at, eval, in_each_layout};

#[test]
fn a_read_of_thousands_of_keys_sees_no_half_of_a_write_r45() {
    let keys: String = (0..3000).map(|key| format!(" {key}")).collect();
    in_each_layout(&["--sync", "never"], |servers| {
        let is_done = AtomicBool::new(false);
        let replies = thread::scope(|scope| {
            scope.spawn(|| {
                let mut writer = client_at(servers, 1);
                for value in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                    assert_eq!(writer.last_of(&format!("MSET 0 {value} 2999 {value}")), "+OK");
                }
            });
            let mut reader = client_at(servers, 0);
            let replies = [(); 15].map(|()| reader.last_of(&format!("MGET{keys}")));
            is_done.store(true, Ordering::Relaxed);
            replies
        });
        for reply in replies {
            let values: Vec<_> = reply.split(' ').collect();
            assert_eq!((values.len(), values.first()), (3000, values.last()));
        }
    });
}

#[test]
fn a_script_may_spell_a_command_in_any_way_r88() {
    let many = "local sum = 0
        for n = 1, 50 do sum = sum + redis.call('publish', 'c' .. n, 1) end return sum";
    in_each_layout(&[], |servers| {
        let mut subscriber = client_at(servers, 2);
        subscriber.last_of("SUBSCRIBE c1,SUBSCRIBE c50");
        for turn in 0..servers.len() {
            let client = &mut client_at(servers, turn);
            client.words("SET k v");
            for (script, expected) in [
                ("return redis.call([[publish]], 'c1', 1)", ":1"),
                ("return redis.call('db' .. 'size')", ":1"),
                ("local ask = redis.call return ask(('syek'):reverse(), '*')", "k"),
                ("return redis.call([[scan]], 0, 'count', 99, 'type', 'string')", "0 k"),
                ("return redis.call([[pubsub]], 'numsub', 'c1')", "c1 :1"),
                (many, ":2"),
            ] {
                assert_eq!(eval(client, script, &["k"]), expected, "{script}");
            }
        }
    });
}

#[test]
fn a_listing_sees_the_earlier_writes_of_its_pipeline_and_no_later_ones_r88() {
    let count = "EVAL ARGV[3]=redis.call([[dbsize]]);redis.call(unpack(ARGV)) 1 count SET count";
    in_each_layout(&[], |servers| {
        let pipeline = format!("SET a 1,SADD b 1,INCR c,{count},LPUSH d 1,SET e 1,GET count");
        assert_eq!(client_at(servers, 0).last_of(&pipeline), "3");
    });
}

#[test]
fn scripts_that_list_keys_and_need_each_others_locks_do_not_deadlock_r88() {
    let script = "redis.call('incr', KEYS[1]) redis.call('keys', '*')
        return redis.call('incr', KEYS[1] == 'a' and 'b' or 'a')";
    in_each_layout(&["--sync", "never"], |servers| {
        thread::scope(|scope| {
            for (turn, key) in ["a", "b", "a", "b"].into_iter().enumerate() {
                scope.spawn(move || {
                    let client = &mut client_at(servers, turn);
                    (0..10).for_each(|_| assert!(eval(client, script, &[key]).starts_with(':')));
                });
            }
        });
        assert_eq!(client_at(servers, 0).last_of("MGET a b"), "40 40");
    });
}

#[test]
fn the_times_that_scripts_store_in_one_key_rise_although_one_clock_is_ahead_r89() {
    let script = "local time = redis.call('time')
        if KEYS[2] then redis.call('incr', KEYS[2]) end
        return redis.call('rpush', KEYS[1], string.format('%d%06d', time[1], time[2]))";
    for count in [3, 6] {
        let shim = Shim::new();
        shim.set_clock_ahead_ms(50);
        let cluster = Setup::steady(count).with_launch(1, shim.launch()).start();
        thread::scope(|scope| {
            for turn in 0..15 {
                let mut client = client_at(&cluster.servers, turn);
                let keys = if turn < 10 { &["times"][..] } else { &["times", "count"] };
                scope.spawn(move || (0..40).for_each(|_| drop(eval(&mut client, script, keys))));
            }
        });
        let times = client_at(&cluster.servers, 0).last_of("LRANGE times 0 -1");
        let times: Vec<u64> = times.split(' ').map(|time| time.parse().unwrap()).collect();
        let fall_count = times.windows(2).filter(|pair| pair[1] <= pair[0]).count();
        assert_eq!((times.len(), fall_count), (600, 0), "{count} servers");
    }
}
