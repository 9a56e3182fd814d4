//! Encodes a key or a value as a table cell that is safe to open in a spreadsheet, and decodes it
//! again exactly.
//!
//! | bytes | cell | the column `written_as` has |
//! |---|---|---|
//! | text | the text | |
//! | text that a spreadsheet may take for a formula | `'` and the text | `key:apostrophe`, `value:apostrophe` |
//! | text with such a part behind a separator | `'` before each such part | `key:apostrophes`, `value:apostrophes` |
//! | anything else | Base64, with `'` before a `+` at its beginning | `key:base64`, `value:base64`, and then the apostrophe |
//!
//! *Text* means UTF-8 without control characters other than line ends and tabs.
//!
//! A spreadsheet evaluates a cell that begins with `=`, `+`, `-` or `@`, and such a formula can
//! read files and send them elsewhere. Quotation marks do not prevent this. So the export adds an
//! apostrophe, and records that in the column `written_as`. An import then removes only what an
//! export has added. Negative numbers stay as they are, because they evaluate to themselves.
//!
//! A spreadsheet that expects another separator splits the cell and ignores its quotation marks, so
//! each part between separators is checked too.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The name of the column that records how a row's cells are encoded.
pub(crate) const WRITTEN_AS: &str = "written_as";

/// The characters that begin a formula in at least one spreadsheet. Some accept the full-width
/// forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// The characters that at least one spreadsheet treats as a cell separator.
const SEPARATORS: [char; 5] = [',', ';', '\t', '\r', '\n'];

/// Appends the encoded `bytes` to `cell`, and the encodings used to `written_as`. `name` is `key`
/// or `value`.
pub(crate) fn write(name: &str, bytes: &[u8], cell: &mut Vec<u8>, written_as: &mut String) {
    let mut note = |form: &str| {
        let space = if written_as.is_empty() { "" } else { " " };
        written_as.push_str(&format!("{space}{name}:{form}"));
    };
    let text: &str = match text(bytes) {
        Some(text) => text,
        None => {
            note("base64");
            &to_base64(bytes)
        }
    };
    if text.split(SEPARATORS).skip(1).any(is_formula) {
        note("apostrophes");
        for part in text.split_inclusive(SEPARATORS) {
            cell.extend(is_guarded(part).then_some(b'\''));
            cell.extend_from_slice(part.as_bytes());
        }
        return;
    }
    if text.split(SEPARATORS).next().is_some_and(is_formula) {
        note("apostrophe");
        cell.push(b'\'');
    }
    cell.extend_from_slice(text.as_bytes());
}

/// Returns whether a spreadsheet may evaluate `part` as a formula. Some spreadsheets skip leading
/// white space and quotation marks.
fn is_formula(part: &str) -> bool {
    let part = part.trim_start_matches(|letter: char| letter.is_whitespace() || letter == '"');
    // A negative number is still harmless if JSON's closing brackets follow it.
    part.starts_with(FORMULA_STARTS) && !is_negative_number(part.trim_end_matches([']', '}']))
}

/// Returns whether the encoding `apostrophes` prefixes this part with an apostrophe. A formula that
/// already begins with apostrophes gets one more, so that decoding is exact.
fn is_guarded(part: &str) -> bool {
    let is_skipped = |letter: char| letter.is_whitespace() || matches!(letter, '"' | '\'');
    is_formula(part.trim_end_matches(SEPARATORS).trim_start_matches(is_skipped))
}

/// Decodes a cell into its original bytes.
pub(crate) fn read(name: &str, cell: &[u8], written_as: &str) -> Result<Vec<u8>, String> {
    let encodings = written_as.split_ascii_whitespace().rev();
    let mut own = encodings.filter_map(|form| form.strip_prefix(name)?.strip_prefix(':'));
    let lost =
        || format!("the {name} has lost the apostrophe that its column {WRITTEN_AS} tells of");
    own.try_fold(cell.to_vec(), |cell, form| match form {
        "base64" => from_base64(name, &cell),
        "apostrophe" => cell.strip_prefix(b"'").map(<[u8]>::to_vec).ok_or_else(lost),
        _ => {
            let text = String::from_utf8_lossy(&cell);
            let parts = text.split_inclusive(SEPARATORS);
            let plain = parts
                .map(|part| if is_guarded(part) { part.strip_prefix('\'') } else { Some(part) });
            plain.collect::<Option<String>>().map(String::into_bytes).ok_or_else(lost)
        }
    })
}

/// Checks that a cell of the column `written_as` names only known encodings.
pub(crate) fn check(written_as: &str) -> Result<(), String> {
    let is_known = |form: &str| {
        matches!(
            form.split_once(':'),
            Some(("key" | "value", "base64" | "apostrophe" | "apostrophes"))
        )
    };
    match written_as.split_ascii_whitespace().find(|form| !is_known(form)) {
        None => Ok(()),
        Some(_) => Err(format!(
            "the column {WRITTEN_AS} is for what `export` writes there, such as value:base64; rename it if it is yours"
        )),
    }
}

/// Decodes Base64. `name` is used in the error message.
pub(crate) fn from_base64(name: &str, text: &[u8]) -> Result<Vec<u8>, String> {
    STANDARD.decode(text).map_err(|error| format!("the {name} is not Base64: {error}"))
}

/// Encodes bytes as Base64.
pub(crate) fn to_base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// Returns `bytes` as text, if any program that reads text would preserve them.
pub(crate) fn text(bytes: &[u8]) -> Option<&str> {
    let is_kept = |letter: char| !letter.is_control() || matches!(letter, '\n' | '\r' | '\t');
    std::str::from_utf8(bytes).ok().filter(|text| text.chars().all(is_kept))
}

fn is_negative_number(text: &str) -> bool {
    let digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let number = text.strip_prefix('-').unwrap_or_default();
    match number.split_once('.') {
        Some((whole, fraction)) => digits(whole) && digits(fraction),
        None => digits(number),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_is_never_a_formula_and_reads_back_exactly() {
        for (bytes, cell, form) in [
            (&b"plain, \"text\"\r\n"[..], "plain, \"text\"\r\n", ""),
            (b"", "", ""),
            (b"-5", "-5", ""),
            (b"-5.25", "-5.25", ""),
            (b"-", "'-", "apostrophe"),
            (b"-5.", "'-5.", "apostrophe"),
            (b"-2+3", "'-2+3", "apostrophe"),
            (b"=1+1", "'=1+1", "apostrophe"),
            (b"+41 44 123", "'+41 44 123", "apostrophe"),
            (b"@ann", "'@ann", "apostrophe"),
            (b" =1", "' =1", "apostrophe"),
            (b"\t=1", "\t'=1", "apostrophes"),
            (b"a;=1+1", "a;'=1+1", "apostrophes"),
            (b"=a\n- b, '@c;\"=d", "'=a\n'- b,' '@c;'\"=d", "apostrophes"),
            (b"[1,-2]", "[1,-2]", ""),
            (b"\xfb\0", "'+wA=", "base64 value:apostrophe"),
            ("＝1".as_bytes(), "'＝1", "apostrophe"),
            (b"'=1+1", "'=1+1", ""),
            (b"\0", "AA==", "base64"),
            (b"=\xff", "Pf8=", "base64"),
            ("\u{85}".as_bytes(), "woU=", "base64"),
        ] {
            let (mut written, mut written_as) = (Vec::new(), "key:base64".to_owned());
            write("value", bytes, &mut written, &mut written_as);
            assert_eq!(written, cell.as_bytes());
            let own = if form.is_empty() { String::new() } else { format!(" value:{form}") };
            assert_eq!(written_as, format!("key:base64{own}"));
            assert_eq!(check(&written_as), Ok(()));
            assert_eq!(read("value", &written, &written_as).unwrap(), bytes);
        }
    }

    #[test]
    fn a_cell_that_does_not_match_its_declared_encoding_is_refused() {
        assert!(read("value", b"=1", "value:apostrophe").unwrap_err().contains("lost"));
        assert!(read("value", b"=1", "value:base64").unwrap_err().contains("not Base64"));
        assert!(check("utf-8").unwrap_err().contains("rename it"));
    }
}
