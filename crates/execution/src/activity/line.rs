//! Writes JSON as an answer of the line protocol.

/// Appends the reply to the line protocol's request `verb`, as one line.
pub(super) fn write_line(verb: &str, json: serde_json::Result<Vec<u8>>, out: &mut Vec<u8>) {
    out.extend_from_slice(format!("{verb}_success ").as_bytes());
    // Serializing our own types as JSON cannot fail.
    out.extend_from_slice(&json.unwrap_or_default());
    out.extend_from_slice(b"\r\n");
}
