//! Reads an RDB file, one record at a time.

use std::io::Read;

use super::foreign::{self, ModuleValue};
use super::input::{Counted, Input};
use super::value::ValueReader;
use crate::codes::{Dialect, encoding, opcode};
use crate::element::{Element, Item, Key};
use crate::error::{Error, Result};
use crate::spool::Storage;

/// The length of a file's header, which holds the format's name and version.
pub const HEADER_LEN: usize = 9;

/// The maximum length of a string in a file. This is Redis's default limit.
pub const STRING_LEN_MAX: u64 = 512 << 20;

/// Returns whether `begin` starts with an RDB header of any version.
pub fn is_file(begin: &[u8]) -> bool {
    version_in(begin).is_some()
}

fn version_in(begin: &[u8]) -> Option<u16> {
    let header = str::from_utf8(begin.get(..HEADER_LEN)?).ok()?;
    header.strip_prefix("REDIS0").or(header.strip_prefix("VALKEY"))?.parse().ok()
}

/// Reads an RDB file. It reads no byte past the checksum. It reads in small steps, so give it a
/// buffered reader.
pub struct FileReader<R> {
    counted: Counted<R>,
    state: State,
}

struct State {
    dialect: Dialect,
    database: u64,
    /// The expiry time of the next key.
    expires_at_ms: Option<u64>,
    value: Option<ValueReader>,
    /// The checksum in the file, once its end has been read.
    checksum: Option<u64>,
}

impl<R: Read> FileReader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// The input is not an RDB file of a supported version, or cannot be read.
    pub fn open(reader: R) -> Result<Self> {
        let mut counted = Counted::new(reader, STRING_LEN_MAX);
        let found = version_in(&counted.input().array::<HEADER_LEN>()?).ok_or(Error::NoHeader)?;
        let dialect = Dialect::of(found).ok_or(Error::Version { found })?;
        let state =
            State { dialect, database: 0, expires_at_ms: None, value: None, checksum: None };
        Ok(Self { counted, state })
    }

    /// Skips the rest of the current key, and returns the next item. `None` means that the file has
    /// ended and is intact.
    ///
    /// # Errors
    /// The file is cut off or damaged, or cannot be read.
    pub fn next_item(&mut self) -> Result<Option<Item>> {
        self.state.next_item(self.counted.input())
    }

    /// Returns the next element of the current key.
    ///
    /// # Errors
    /// The file is cut off or damaged, or cannot be read.
    pub fn next_element(&mut self) -> Result<Option<Element>> {
        match &mut self.state.value {
            Some(value) => value.next(self.counted.input()),
            None => Ok(None),
        }
    }

    /// Returns how many bytes have been read.
    pub fn offset(&self) -> u64 {
        self.counted.offset
    }

    /// Returns whether the file has ended without a checksum, as it does with `rdbchecksum no`.
    pub fn is_unchecked(&self) -> bool {
        self.state.checksum == Some(0)
    }

    /// Returns the underlying reader.
    pub fn get_mut(&mut self) -> &mut R {
        &mut self.counted.reader
    }
}

impl State {
    fn next_item(&mut self, input: &mut Input<'_>) -> Result<Option<Item>> {
        if let Some(mut value) = self.value.take() {
            while value.next(input)?.is_some() {}
        }
        while self.checksum.is_none() {
            if let Some(item) = self.record(input)? {
                return Ok(Some(item));
            }
        }
        Ok(None)
    }

    /// Reads a record. Returns it if it is an `Item`, and otherwise only updates the state.
    fn record(&mut self, input: &mut Input<'_>) -> Result<Option<Item>> {
        match input.byte()? {
            code @ ..opcode::LOWEST => return self.key(code, input).map(Some),
            opcode::PROPERTY => return Ok(Some(Item::Property(input.string()?, input.string()?))),
            opcode::FUNCTIONS => return Ok(Some(Item::Functions(input.string()?))),
            opcode::MODULE_STATE => return foreign::read_module_state(input).map(Some),
            opcode::KEY_METADATA if self.dialect == Dialect::Redis => {
                foreign::skip_key_metadata(input)?;
                return Ok(Some(Item::KeyMetadata));
            }
            opcode::DATABASE => self.database = input.number()?,
            opcode::DEADLINE_MS => self.expires_at_ms = Some(input.time_ms()?),
            opcode::DEADLINE_SECONDS => {
                self.expires_at_ms = Some(u64::from(u32::from_le_bytes(input.array()?)) * 1000);
            }
            opcode::FREQUENCY => _ = input.byte()?,
            opcode::IDLE_TIME => input.skip_numbers(1)?,
            opcode::DATABASE_SIZES => input.skip_numbers(2)?,
            opcode::SLOT_SIZES => input.skip_numbers(3)?,
            opcode::END => {
                let expected = input.checksum();
                let found = u64::from_le_bytes(input.array()?);
                if found != 0 && found != expected {
                    return Err(Error::Checksum);
                }
                self.checksum = Some(found);
            }
            code => return Err(Error::Unsupported { code }),
        }
        Ok(None)
    }

    fn key(&mut self, code: u8, input: &mut Input<'_>) -> Result<Item> {
        let expires_at_ms = self.expires_at_ms.take();
        let key = Key { database: self.database, name: input.string()?, expires_at_ms };
        Ok(match code {
            encoding::MODULE => match foreign::read_module_value(input)? {
                ModuleValue::Document(text) => {
                    Item::Key(key, self.value.insert(ValueReader::Document(Some(text))).kind())
                }
                ModuleValue::Skipped(type_name) => Item::ForeignKey(key, type_name),
            },
            encoding::ARRAY if self.dialect == Dialect::Redis => {
                foreign::skip_array(input)?;
                Item::ForeignKey(key, "array".to_owned())
            }
            _ => {
                let value = ValueReader::open(code, self.dialect, Storage::Disk, input)?;
                Item::Key(key, self.value.insert(value).kind())
            }
        })
    }
}
