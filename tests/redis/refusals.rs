//! Tests how refusals get from a primary to the client's server, with and without error codes.

use cluster::lines::{PeerHandshake, write_opening};

use harness::cluster::Setup;
use harness::resp::Resp;
use harness::{Cluster, eventually};

const FEW_COPIES: &str = "NOREPLICAS too few servers have a complete copy: run `kvclient cluster leave` for each server that is gone for good, start the others or a new one, or lower `ecs --min-copies`";

/// Opens a link to a key's primary, posing as the other server of a two-server cluster.
fn link_to_primary(cluster: &Cluster, key: &str) -> Resp {
    let id_of = |index: usize| {
        let info = cluster.servers[index].ask("info");
        info.split(' ').skip_while(|word| *word != "server").nth(1).unwrap().parse().unwrap()
    };
    let primary = cluster.primary(key);
    let opening =
        PeerHandshake::Redis { from: id_of(1 - primary), to: id_of(primary), secret: None };
    let mut handshake = Vec::new();
    write_opening(&mut handshake, &opening);
    let mut link = Resp::connect(cluster.servers[primary].address());
    link.send_bytes(&handshake);
    assert_eq!(link.reply(), b"+OK\r\n");
    link
}

#[test]
fn a_refusal_is_a_code_for_a_server_and_a_sentence_for_a_client() {
    let cluster = Setup::steady(2).with_ecs(&["--min-copies", "3"]).start();
    let sentence = format!("-{FEW_COPIES}\r\n");
    for server in &cluster.servers {
        let mut client = Resp::connect(server.address());
        eventually("the write is refused", || client.words("INCR k") == sentence);
    }
    let mut link = link_to_primary(&cluster, "k");
    assert_eq!(link.words("@2:7:1:1:0:0:3:0:0 incr k"), "-!REFUSED 4\r\n");
}

#[test]
fn a_scripts_error_is_mistaken_for_neither_an_internal_code_nor_a_refusal() {
    const SCRIPT: &str = "redis.call('incr', KEYS[1]) return redis.error_reply(ARGV[1])";
    let cluster = Cluster::steady(2);
    for server in &cluster.servers {
        let mut client = Resp::connect(server.address());
        let refused_count = || harness::figure(&server.ask("info"), "requests_refused");
        let before = refused_count();
        for text in [FEW_COPIES, "!REFUSED 2", "!REFUSED 4", "!REFUSED 99", "!ERROR ERR x"] {
            let reply = client.ask(&["EVAL", SCRIPT, "1", "runs", text]);
            assert_eq!(String::from_utf8(reply).unwrap(), format!("-{text}\r\n"));
            assert_eq!(client.words("GETDEL runs"), "$1\r\n1\r\n", "{text}");
        }
        assert_eq!(refused_count(), before);
    }
}
