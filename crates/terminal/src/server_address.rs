//! Parses and formats server addresses as people type them.

/// Joins an address and a port. An IPv6 address is put in brackets.
pub fn join(address: &str, port: u16) -> String {
    if address.contains(':') && !address.starts_with('[') {
        format!("[{address}]:{port}")
    } else {
        format!("{address}:{port}")
    }
}

/// Reads `<address>:<port>`.
pub fn parse_server(text: &str) -> Result<String, String> {
    let (address, port) =
        text.rsplit_once(':').ok_or_else(|| "expected <address>:<port>".to_owned())?;
    match port.parse::<u16>() {
        Ok(port) if port > 0 && !address.is_empty() => Ok(join(address, port)),
        _ => Err("expected <address>:<port>, the port from 1 to 65535".to_owned()),
    }
}

/// Reads one `<address>:<port>`, or several separated by commas.
pub fn parse_list(text: &str) -> Result<String, String> {
    let all: Result<Vec<_>, _> = text.split(',').map(|one| parse_server(one.trim())).collect();
    Ok(all?.join(","))
}
