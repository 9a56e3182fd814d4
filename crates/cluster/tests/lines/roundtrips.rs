//! Round-trip tests: every written message is parsed back unchanged, and has the expected number of
//! lines.

use std::fmt::Debug;

use cluster::lines::{
    LineError, PeerHandshake, Secret, read_from_ecs, read_gossip, read_opening, read_to_ecs,
    write_from_ecs, write_gossip, write_message, write_opening, write_to_ecs,
};
use cluster::{Message, SlotMessage, State};
use fastrand::Rng;
use protocol::{Framer, Limits};

use crate::random::Maker;
use crate::{read_all, server};

/// How many messages of each kind are tried.
const COUNT: u64 = 5_000;

/// Returns how many lines the framer of a connection finds in `text`.
fn line_count(text: &[u8]) -> usize {
    let mut framer = Framer::new(usize::MAX);
    let mut lines = framer.lines(text);
    let count = lines.by_ref().count();
    assert_eq!(lines.consumed_len(), text.len(), "the last line has its end");
    count
}

/// Returns how many lines a message has: one, one for each further record, and those of each value
/// that travels unescaped.
fn expected_line_count(message: &Message) -> usize {
    let Message::Slot { body, .. } = message else { return 1 };
    let (records, record_line_count) = match body {
        SlotMessage::Prepare { record, .. } => (std::slice::from_ref(record), 0),
        SlotMessage::Chunk { records, .. }
        | SlotMessage::Group { records, .. }
        | SlotMessage::State(State { records, .. }) => (&records[..], records.len()),
        _ => return 1,
    };
    let values = records.iter().filter_map(|record| record.value.as_ref());
    let unescaped = values.filter(|value| value.len() >= 32);
    let value_line_count: usize =
        unescaped.map(|value| 1 + value.split(|byte| *byte == b'\n').count()).sum();
    1 + record_line_count + value_line_count
}

#[test]
fn messages_between_servers_round_trip() {
    for seed in 0..COUNT {
        let message = Maker(Rng::with_seed(seed)).message();
        let mut text = Vec::new();
        write_message(&mut text, &message);
        assert_eq!(line_count(&text), expected_line_count(&message), "seed {seed}");
        assert_eq!(read_all(&text, Limits::default()), Ok(vec![message]), "seed {seed}");
    }
}

fn assert_round_trip<T: Debug + PartialEq>(
    message: T,
    write: impl Fn(&mut Vec<u8>, &T),
    read: impl Fn(&[u8]) -> Result<T, LineError>,
) {
    let mut text = Vec::new();
    write(&mut text, &message);
    assert_eq!(line_count(&text), 1);
    assert_eq!(read(text.strip_suffix(b"\n").unwrap()), Ok(message));
}

#[test]
fn messages_to_and_from_the_coordinator_round_trip() {
    for seed in 0..COUNT {
        let mut maker = Maker(Rng::with_seed(seed));
        assert_round_trip(maker.message_to_ecs(), write_to_ecs, read_to_ecs);
        assert_round_trip(maker.message_from_ecs(), write_from_ecs, read_from_ecs);
    }
}

#[test]
fn gossip_messages_round_trip() {
    for seed in 0..COUNT {
        assert_round_trip(Maker(Rng::with_seed(seed)).gossip(), write_gossip, read_gossip);
    }
}

#[test]
fn handshakes_round_trip_with_any_secret() {
    for seed in 0..COUNT / 10 {
        let secret = Secret::new(&Maker(Rng::with_seed(seed)).secret());
        assert!(secret.is_some());
        let peer = PeerHandshake::Peer { from: server(1), to: server(2), secret };
        assert_round_trip(peer, write_opening, |line| read_opening(line).unwrap());
    }
}

#[test]
fn every_byte_round_trips_in_keys_and_values() {
    for byte in 0..=u8::MAX {
        let mut message = crate::samples::messages().swap_remove(0).0;
        let Message::Slot { body: SlotMessage::Prepare { record, .. }, .. } = &mut message else {
            panic!("the first sample is a prepare");
        };
        record.key = [byte].into();
        record.value = Some([byte, b'v', byte].into());
        let mut text = Vec::new();
        write_message(&mut text, &message);
        assert_eq!(line_count(&text), 1, "byte {byte}");
        assert_eq!(read_all(&text, Limits::default()), Ok(vec![message]), "byte {byte}");
    }
}

#[test]
#[should_panic(expected = "a request id alone is all that it has")]
fn writing_a_keyless_record_with_more_than_a_request_id_panics() {
    let mut message = crate::samples::messages().swap_remove(0).0;
    if let Message::Slot { body: SlotMessage::Prepare { record, .. }, .. } = &mut message {
        record.key = [].into();
    }
    write_message(&mut Vec::new(), &message);
}
