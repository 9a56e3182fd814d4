//! Skips the data that has no [`Kind`](crate::Kind), and reports its type: modules' data and
//! arrays. The only module value that is read is a JSON document.

use super::cbor;
use super::input::{Input, check_len};
use crate::codes::module;
use crate::element::Item;
use crate::error::{Error, Result, ensure};

/// The alphabet of module type names. A type's id encodes nine of these letters, followed by 10
/// bits of version.
const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The module type under which Redis's search module saves its index definitions.
const INDEXES_TYPE: &str = "ft_index0";

/// The value of a module's key.
pub(super) enum ModuleValue {
    /// The text of a JSON document.
    Document(Vec<u8>),
    /// The type name of a skipped value, which is of another module type or is a document in an
    /// unknown encoding.
    Skipped(String),
}

/// Reads a module's id and value.
pub(super) fn read_module_value(input: &mut Input<'_>) -> Result<ModuleValue> {
    let id = input.number()?;
    if !matches!(id, module::OLDER_DOCUMENT..=module::CBOR_DOCUMENT) {
        return skip_data_after_id(id, input).map(ModuleValue::Skipped);
    }
    ensure(input.number()? == module::STRING, "a document")?;
    let bytes = input.string()?;
    skip_module_data(input)?;
    if id != module::CBOR_DOCUMENT {
        return Ok(ModuleValue::Document(bytes));
    }
    let Some(text) = cbor::to_text(&bytes, input.string_len_max) else {
        return Ok(ModuleValue::Skipped(type_name(id)));
    };
    check_len(text.len() as u64, input.string_len_max)?;
    Ok(ModuleValue::Document(text))
}

/// Reads a module's id, and skips the state that it has saved outside of keys.
pub(super) fn read_module_state(input: &mut Input<'_>) -> Result<Item> {
    let id = input.number()?;
    if type_name(id) != INDEXES_TYPE {
        return skip_data_after_id(id, input).map(Item::ModuleState);
    }
    // Two numbers follow. The first is Redis's, and says whether the state precedes the keys. The
    // second is the module's count of indexes.
    let mut count = 0;
    for _ in 0..2 {
        ensure(input.number()? == module::UNSIGNED, "the number of search indexes")?;
        count = input.number()?;
    }
    skip_module_data(input)?;
    Ok(Item::Indexes(count))
}

/// Skips the data after a module's id, and returns the name of its type.
fn skip_data_after_id(id: u64, input: &mut Input<'_>) -> Result<String> {
    skip_module_data(input)?;
    Ok(type_name(id))
}

fn type_name(id: u64) -> String {
    let letters = (0..9).filter_map(|index| LETTERS.get((id >> (58 - 6 * index) & 0x3f) as usize));
    letters.copied().map(char::from).collect()
}

/// Skips tagged values up to the tag 0: integers, floats, doubles and strings.
fn skip_module_data(input: &mut Input<'_>) -> Result<()> {
    loop {
        match input.number()? {
            module::END => return Ok(()),
            1 | module::UNSIGNED => _ = input.number()?,
            3 => _ = input.array::<4>()?,
            4 => _ = input.array::<8>()?,
            module::STRING => _ = input.string()?,
            _ => return Err(Error::Damaged { expected: "a module's data" }),
        }
    }
}

/// Skips the metadata that modules have attached to a key. Each part begins with 4 bytes that name
/// its class.
pub(super) fn skip_key_metadata(input: &mut Input<'_>) -> Result<()> {
    for _ in 0..input.number()? {
        input.array::<4>()?;
        skip_module_data(input)?;
    }
    Ok(())
}

/// Skips an array: a count, an optional cursor, and for each element an index, a tag and a value.
pub(super) fn skip_array(input: &mut Input<'_>) -> Result<()> {
    let count = input.number()?;
    if input.number()? != 0 {
        input.number()?;
    }
    for _ in 0..count {
        input.number()?;
        match input.number()? {
            0 | 3 => _ = input.string()?,
            1 | 2 => _ = input.array::<8>()?,
            _ => return Err(Error::Damaged { expected: "an element of an array" }),
        }
    }
    Ok(())
}
