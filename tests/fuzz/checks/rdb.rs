//! The properties that the readers of Redis's dumps must have for any bytes. They never panic, and
//! each value that they accept is unchanged after it is written and read again.

use crc::{CRC_64_REDIS, Crc};
use rdb::{Element, Error, FileReader, Item, Kind, PayloadReader, PayloadWriter, STRING_LEN_MAX};

static CRC: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);

/// Reads `data` as a dump file, and as the body of a `DUMP` payload of Redis and of Valkey.
pub(crate) fn check(data: &[u8]) {
    drop(check_file(data));
    for version in [14, 80] {
        if let Ok((kind, elements)) = read_payload(&sealed(data, version)) {
            check_value(kind, elements);
        }
    }
}

/// Returns `body` with a payload's footer appended.
pub(crate) fn sealed(body: &[u8], version: u16) -> Vec<u8> {
    let mut payload = [body, &version.to_le_bytes()].concat();
    payload.extend(CRC.checksum(&payload).to_le_bytes());
    payload
}

pub(crate) fn read_payload(payload: &[u8]) -> Result<(Kind, Vec<Element>), Error> {
    let mut reader = PayloadReader::open(payload, STRING_LEN_MAX)?;
    let kind = reader.kind();
    let elements = std::iter::from_fn(|| reader.next_element().transpose());
    Ok((kind, elements.collect::<Result<_, _>>()?))
}

fn check_file(data: &[u8]) -> Result<(), Error> {
    let mut file = FileReader::open(data)?;
    while let Some(item) = file.next_item()? {
        if let Item::Key(_, kind) = item {
            let elements = std::iter::from_fn(|| file.next_element().transpose());
            check_value(kind, elements.collect::<Result<_, _>>()?);
        }
    }
    Ok(())
}

fn check_value(kind: Kind, mut elements: Vec<Element>) {
    // The writer sorts consumer groups and drops needless counters, so only the other elements are
    // compared.
    let is_compared = |element: &Element| match element {
        Element::Field { expires_at_ms, .. } => *expires_at_ms != Some(0),
        other => kind != Kind::Stream || matches!(other, Element::Entry { .. }),
    };
    elements.retain(is_compared);
    if elements.is_empty() {
        return;
    }
    let mut writer = PayloadWriter::new(kind);
    for element in &elements {
        writer.add(element).expect("what was read can be written");
    }
    let payload = writer.finish().expect("the value has elements");
    let (found_kind, mut found) = read_payload(&payload).expect("what was written can be read");
    found.retain(is_compared);
    assert_eq!((found_kind, found), (kind, elements));
}
