//! Tests that an import retries a bulk transaction whose reply is lost, and that the first attempt
//! has no effect if it arrives late.

use std::fs;
use std::process::Command;
use std::thread;

use harness::binaries::binary;
use harness::resp::Resp;
use harness::tool::run;
use harness::{Setup, folder};

use super::relay::Relay;

/// Enough for one bulk transaction on each connection.
const KEY_COUNT: usize = 8000;

#[test]
fn an_import_survives_a_lost_connection_and_its_late_attempt_undoes_no_later_write() {
    let home = folder();
    let path = home.path().join("lists.jsonl");
    let line = |key| format!(r#"{{"key":"k{key}","type":"list","value":["a"]}}"#) + "\n";
    fs::write(&path, (0..KEY_COUNT).map(line).collect::<String>()).unwrap();
    let cluster = Setup::steady(3).with_many_slots().with_servers(&["--sync=never"]).start();
    cluster.wait_until_settled();
    let mut client = Resp::connect(cluster.servers[0].address());

    for is_late in [true, false] {
        client.words("FLUSHALL");
        let relay = Relay::to(cluster.servers[0].address());
        let mut command = Command::new(binary("kvclient"));
        command.args(["-s", &relay.address.to_string(), "import"]).arg(&path);
        let import = move || run(&mut command);
        let (held, import) = relay.hold("RPUSH", "EXEC", || thread::spawn(import));
        held.cut();
        let mut late = Some(held);
        if !is_late {
            late.take().unwrap().deliver();
        }
        let ended = import.join().unwrap();
        assert_eq!(ended.stdout, "stored 8,000 records\n", "{ended:?}");

        // The application changes every key before the first attempt arrives.
        let pushes: Vec<_> = (0..KEY_COUNT).map(|key| format!("RPUSH k{key} b")).collect();
        let mut assert_lengths = |requests: &[String]| {
            client.send_together(requests);
            requests.iter().for_each(|it| assert_eq!(client.reply(), b":2\r\n", "{it}"));
        };
        assert_lengths(&pushes);
        if let Some(held) = late {
            held.deliver();
        }
        assert_lengths(&Vec::from_iter((0..KEY_COUNT).map(|key| format!("LLEN k{key}"))));
    }
}
