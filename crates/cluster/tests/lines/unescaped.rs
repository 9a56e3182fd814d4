//! Tests large values that are sent unescaped, and read in pieces as they arrive.

use cluster::lines::{Fault, Reader, write_message};
use cluster::{Epoch, HeartbeatHandshake, Message, Record, SlotId, SlotMessage};
use protocol::Limits;

fn record(value_len: usize) -> Record {
    let value = Some(b"\0\n\\\r".iter().copied().cycle().take(value_len).collect());
    Record {
        lsn: Epoch(1).lsn(1),
        key: (*b"a key").into(),
        value,
        expires_at_ms: Some(5),
        request: None,
    }
}

fn message(body: SlotMessage) -> Message {
    Message::Slot { slot: SlotId::FIRST, epoch: Epoch(1), body }
}

/// Feeds the bytes to a reader in pieces, as a connection does. Returns the messages, and how many
/// bytes belonged to unescaped values.
fn read(
    bytes: &[u8],
    mut piece_len: impl FnMut() -> usize,
) -> Result<(Vec<Message>, usize), Fault> {
    let mut reader = Reader::new(Limits { key_len_max: 10, value_len_max: 100_000 });
    let (mut messages, mut value_len, mut begin, mut end) = (Vec::new(), 0, 0, 0);
    while end < bytes.len() {
        end = bytes.len().min(end + piece_len());
        let consumed =
            reader.read_bytes(&bytes[begin..end], &mut messages).map_err(|it| it.fault)?;
        (begin, value_len) = (begin + consumed.len, value_len + consumed.value_len);
    }
    assert!(begin == end && reader.is_between_messages());
    Ok((messages, value_len))
}

#[test]
fn large_values_are_sent_unescaped_and_read_in_pieces_of_any_length() {
    let records = [100_000, 16_383, 16_384, 0].map(record).to_vec();
    let all = vec![
        message(SlotMessage::Prepare { commit: None, record: record(20_000) }),
        Message::Ack { upto: 7 },
        message(SlotMessage::Group { commit: None, records }),
    ];
    let mut bytes = Vec::new();
    all.iter().for_each(|message| write_message(&mut bytes, message));
    let mut rng = fastrand::Rng::with_seed(1);
    for piece_len_max in [1, 2, 100, 20_000, 1 << 20] {
        assert!(read(&bytes, || rng.usize(1..=piece_len_max)) == Ok((all.clone(), 136_384)));
    }
}

#[test]
fn short_values_are_also_sent_unescaped_but_do_not_count_as_progress_r16() {
    let records = [0, 31, 32, 1000, 16_383, 16_384].map(record).to_vec();
    let group = message(SlotMessage::Group { commit: None, records });
    let mut bytes = Vec::new();
    write_message(&mut bytes, &group);
    assert_eq!(String::from_utf8_lossy(&bytes).matches(" put_value ").count(), 4);
    for piece_len in (1..200).chain([1 << 20]) {
        assert!(read(&bytes, || piece_len) == Ok((vec![group.clone()], 16_384)));
    }
}

#[test]
fn a_value_without_its_record_and_a_record_without_its_value_are_errors() {
    for (text, fault) in [
        ("prepare 0 1 - 1.1 - - put_value k\n", Fault::Missing),
        ("value 1\nv\nack 1\n", Fault::Missing),
        ("value 1\nv\nprepare 0 1 - 1.1 - - put k v\n", Fault::Missing),
        ("value 1\nv\nvalue 1\n", Fault::Missing),
        ("value 1\nvv\n", Fault::Unexpected),
        ("value 100001\n", Fault::TooMany { count_max: 100_000 }),
    ] {
        assert_eq!(read(text.as_bytes(), || 3).err(), Some(fault), "{text:?}");
    }
}

#[test]
fn a_heartbeat_handshake_may_have_extra_words_from_another_version() {
    let (lease, read_lease) =
        (std::time::Duration::from_nanos(2), std::time::Duration::from_nanos(3));
    let terms = Message::HeartbeatHandshake(HeartbeatHandshake { life: 1, lease, read_lease });
    assert_eq!(crate::written(&terms), "terms 1 2 3\n");
    assert_eq!(read(b"terms 1 2 3 transactions groups\n", || 100), Ok((vec![terms], 0)));
}
