//! Checks that `RESTORE` refuses an invalid payload entirely, even if its checksum is correct.

use crc::{CRC_64_REDIS, Crc};

use super::compare::Side as _;
use super::local::Local;

static CRC: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);

/// Returns `body` with the version and checksum of a payload appended.
fn sealed(body: &[u8]) -> Vec<u8> {
    let mut payload = [body, &[12, 0]].concat();
    payload.extend(CRC.checksum(&payload).to_le_bytes());
    payload
}

fn say(local: &mut Local, request: &str) -> Vec<u8> {
    local.say(&request.split(' ').map(str::as_bytes).collect::<Vec<_>>()).text
}

/// Replaces the key `k`, and returns the reply. A refusal must change nothing.
fn restore(local: &mut Local, body: &[u8]) -> String {
    let before = local.records.clone();
    let reply = local.say(&[b"RESTORE", b"k", b"0", &sealed(body), b"REPLACE"]);
    assert!(reply.kind == b'+' || local.records == before);
    String::from_utf8(reply.text).unwrap()
}

#[test]
fn a_value_that_no_command_could_make_is_refused() {
    let mut local = Local::new(64);
    local.cx = redis::CallContext::new(protocol::Limits { key_len_max: 9, value_len_max: 60 });
    for (body, said) in [
        (&b"\0\xc3\x05\x3c\0a\xe0\x32\0"[..], "OK"),
        (b"\0\xc3\x05\x3d\0a\xe0\x33\0", "at most 60 bytes"),
        (b"\x01\x01\xc3\x05\x3d\0a\xe0\x33\0", "at most 60 bytes"),
        (b"\x10\x80\0\x10\0\x3c", "Bad data format"),
        (b"\x10\x80\0\x10\0\x3d", "1048636 are allowed"),
        (&[&b"\0\x0c"[..], &bitcask::reserved::PREFIX].concat(), "reserved"),
        (b"\0\x01ab", "Bad data format"),
        (b"\x01\0", "Bad data format"),
        (b"\x02\x02\x01a\x01a", "Bad data format"),
        (b"\x03\x02\x01a\x011\x01a\x012", "Bad data format"),
        (b"\x03\x01\x01a\xfd", "Bad data format"),
        (b"\x04\x02\x01a\0\x01a\0", "Bad data format"),
    ] {
        let reply = restore(&mut local, body);
        assert!(reply.contains(said), "{}: {reply}", body.escape_ascii());
    }
}

#[test]
fn a_changed_payload_is_refused_or_gives_a_value_that_can_be_dumped() {
    let mut random = fastrand::Rng::with_seed(49);
    for requests in [
        "RPUSH k a b c",
        "ZADD k 1 a 2 b",
        "HSET k a 1 b 2,HPEXPIREAT k 4000000000000 FIELDS 1 a",
        "XADD k 1-1 f v,XADD k 2-1 g w,XGROUP CREATE k g 0,XREADGROUP GROUP g c STREAMS k >",
    ] {
        let mut local = Local::new(1024);
        requests.split(',').for_each(|request| drop(say(&mut local, request)));
        let payload = say(&mut local, "DUMP k");
        let body = &payload[..payload.len() - 10];
        assert_eq!(restore(&mut local, body), "OK");
        assert_eq!(say(&mut local, "DUMP k"), payload);
        for _ in 0..1000 {
            let mut changed = body.to_vec();
            changed[random.usize(..body.len())] = random.u8(..);
            restore(&mut local, &changed);
            assert_eq!(local.say(&[b"DUMP", b"k"]).kind, b'$', "{}", changed.escape_ascii());
            say(&mut local, "XINFO STREAM k FULL");
        }
    }
}

#[test]
fn a_large_set_is_restored_unless_it_has_a_duplicate_member() {
    // The members of the second set exceed the buffer in which members wait to be sorted.
    for (count, len) in [(600_u32, 4_u32), (600, 30_000)] {
        for last in [count, 0, count - 1] {
            let mut body = [&[2, 0x80][..], &(count + 1).to_be_bytes()].concat();
            for number in (0..count).chain([last]) {
                body.extend([&[0x80][..], &len.to_be_bytes(), &number.to_be_bytes()].concat());
                body.resize(body.len() + len as usize - 4, b'.');
            }
            let mut local = Local::new(1024);
            let is_valid = last == count;
            let reply = restore(&mut local, &body);
            assert_eq!(reply, if is_valid { "OK" } else { "ERR Bad data format" });
            assert_eq!(local.ask("scard k"), if is_valid { ":601" } else { ":0" });
            assert_eq!(local.check_pages(), Ok(()));
        }
    }
}
