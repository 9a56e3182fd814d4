//! docs/guide/move-from-redis.md: a queue under load moves from a Redis into database 0, and back.

use harness::resp::Resp;

use super::applications::{Busy, ColdKeys, Queue};
use super::page::Page;
use super::site::Site;

pub(super) fn move_from_redis(site: &mut Site) {
    let keys = ColdKeys { database: 0, count: 300 };
    let redis = |shown| Resp::connect(site.production.place.address(shown));
    let mut shell = site.production.shell();
    shell.run("redis-server --bind 127.0.0.1 --port 6379 --save '' --repl-diskless-sync-delay 0");
    keys.write(&mut redis("127.0.0.1:6379"));
    let queue = Queue::with_backlog(redis("127.0.0.1:6379"), redis("127.0.0.1:6379"));
    let queue = Busy::start(queue, Queue::turn);

    let commands = &mut Page::of_guide("move-from-redis").commands();
    shell.run_until(commands, "--finish");
    queue.wait_for_progress();
    site.wait_for_evictions();
    let queue = queue.stop();
    shell.run_until(commands, "mkdir back");
    shell.wait_for_followers();

    let queue = Busy::start(queue.moved_to(site.client(0), site.client(0)), Queue::turn);
    queue.wait_for_progress();
    site.wait_for_evictions();
    let mut queue = queue.stop();
    queue.assert_kept();

    shell.run_all(commands.drain(..));
    keys.assert_kept(&mut redis("127.0.0.1:6380"));
    queue.moved_to(redis("127.0.0.1:6380"), redis("127.0.0.1:6380")).assert_kept();
    drop(shell);
    site.protect(keys);
}
