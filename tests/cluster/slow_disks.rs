//! Tests that reads do not wait for the syncs of other keys, not even for those that create a new
//! data file (R184).

use harness::resp::Resp;
use harness::shim::Shim;
use harness::{Setup, eventually, figure};

/// Two such values do not fit into one data file.
const VALUE_LEN: usize = 40 << 10;

#[test]
fn reads_go_on_while_the_syncs_for_a_new_data_file_are_held_r184() {
    let shims: Vec<Shim> = (0..3).map(|_| Shim::new()).collect();
    let mut setup = Setup::steady(3).with_servers(&["--file-bytes", "64KiB"]);
    for (index, shim) in shims.iter().enumerate() {
        setup = setup.with_launch(index, shim.launch());
    }
    let cluster = setup.start();
    let primary = &cluster.servers[cluster.primary("written")];
    let mut writer = Resp::connect(primary.address());
    let value = "v".repeat(VALUE_LEN);

    // The three writes make a server create its first file, create a second file, and raise the
    // manifest's version.
    let writes = [("SET", "+OK"), ("SET", "+OK"), ("HSET", ":1")];
    for (round, (command, reply)) in writes.into_iter().enumerate() {
        shims.iter().for_each(|shim| shim.hold_syncs(true));
        match command {
            "SET" => writer.send(&[command, "written", &value]),
            _ => writer.send(&[command, "{written}hash", "field", "value"]),
        }
        eventually("the write waits", || figure(&primary.ask("info"), "operations_waiting") > 0);

        // `info` needs the state machine's lock, and so does the first read of a slot. Both show
        // that the lock is free.
        for server in &cluster.servers {
            assert!(figure(&server.ask("info"), "links") > 0);
            let mut reader = Resp::connect(server.address());
            for number in 0..5 {
                assert_eq!(reader.last_of(&format!("GET other:{round}:{number}")), "$-1");
            }
        }
        shims.iter().for_each(|shim| shim.hold_syncs(false));
        assert_eq!(writer.gist(), reply);
    }
    for server in &cluster.servers {
        assert_eq!(Resp::connect(server.address()).last_of("GET written"), value);
    }
}
