//! Adds applications with only the command `APP`, without `kvclient`. So they are pinned only if a
//! test pins them.

use std::net::SocketAddr;

use access::application_password;

use crate::resp::Resp;

/// Adds an application with these options in JSON, and returns its password.
pub fn add(admin: &mut Resp, name: &str, options: &str) -> String {
    let reserved = admin.ask(&["APP", "RESERVE", name, options]);
    assert!(reserved.starts_with(b"$"), "{}", reserved.escape_ascii());
    add_password(admin, name)
}

/// Adds a password to an application, and returns it.
pub fn add_password(admin: &mut Resp, name: &str) -> String {
    let password = application_password::generate().unwrap();
    let digest = application_password::digest(password.as_bytes());
    assert_eq!(admin.last_of(&format!("APP ADDPASSWORD {name} {digest}")), "+OK");
    password
}

/// Connects to a server, and logs in with an application's password.
pub fn log_in(address: SocketAddr, password: &str) -> Resp {
    let mut client = Resp::connect(address);
    assert_eq!(client.last_of(&format!("AUTH {password}")), "+OK");
    client
}
