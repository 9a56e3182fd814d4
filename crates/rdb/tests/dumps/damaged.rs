//! Truncated and corrupted dumps are refused, and crash no reader.

use rdb::{Error, FileReader, STRING_LEN_MAX};

use crate::check::{check, read_payload, sealed};
use crate::{SERVERS, corpus, dump_of, read};

/// How many changed copies of each input are tried.
const COPY_COUNT: usize = 1000;

#[test]
fn a_truncation_or_a_flipped_bit_is_detected_at_every_byte() {
    for server in SERVERS {
        let whole = dump_of(server);
        for index in 0..whole.len() {
            assert!(matches!(read(&whole[..index]), Err(Error::Cut)), "{server}: {index}");
            let mut changed = whole.clone();
            changed[index] ^= 1 << (index % 8);
            assert!(read(&changed).is_err(), "{server}: {index}");
        }
    }
}

#[test]
fn the_corpus_passes_the_fuzzers_check_even_with_changed_bytes() {
    for file in std::fs::read_dir(corpus()).unwrap() {
        let whole = std::fs::read(file.unwrap().path()).unwrap();
        let mut random = fastrand::Rng::with_seed(49);
        check(&whole);
        for _ in 0..COPY_COUNT {
            let mut bytes = whole.clone();
            let index = random.usize(..bytes.len());
            match random.u8(..5) {
                0 => _ = bytes.remove(index),
                1 => _ = bytes.splice(index..=index, [0x81].into_iter().chain([0xff; 8])),
                2 => _ = bytes.splice(..index, [random.u8(..29)]),
                _ => bytes[index] = random.u8(..),
            }
            check(&bytes);
        }
    }
}

#[test]
fn lengths_and_counts_are_not_trusted() {
    let with_number = |start: &[u8], number: u64| {
        read_payload(&sealed(&[start, &[0x81], &number.to_be_bytes(), b"\0a"].concat(), 14))
    };
    assert!(matches!(with_number(b"\0", STRING_LEN_MAX), Err(Error::Cut)));
    assert!(matches!(with_number(b"\0", STRING_LEN_MAX + 1), Err(Error::TooLong { .. })));
    assert!(matches!(with_number(b"\0\xc3\x02", STRING_LEN_MAX), Err(Error::Damaged { .. })));
    for code in 0..=u8::MAX {
        assert!(with_number(&[code], u64::MAX).is_err(), "{code}");
    }
}

#[test]
fn a_file_without_a_checksum_is_read_and_one_of_an_unknown_version_is_not() {
    let mut file = FileReader::open(&b"REDIS0009\xff\0\0\0\0\0\0\0\0"[..]).unwrap();
    assert!(file.next_item().unwrap().is_none() && file.is_unchecked());
    for header in ["REDIS0006", "REDIS0017", "VALKEY080", "VALKEY081"] {
        assert!(FileReader::open(header.as_bytes()).is_ok(), "{header}");
    }
    for header in ["REDIS0005", "REDIS0018", "VALKEY079", "VALKEY082"] {
        assert!(matches!(read(header.as_bytes()), Err(Error::Version { .. })), "{header}");
    }
}
