// The Rust library. It finds each key's server, and repeats a write safely until the timeout.
use client::{Client, Config, Credentials, Tls};
use std::{env, error::Error, time::Duration};

fn main() -> Result<(), Box<dyn Error>> {
    let mut config = Config { timeout: Duration::from_secs(30), ..Config::default() };
    if let Ok(ca_file) = env::var("RINGCASK_TLS_CA") {
        let (user, password) = (env::var("RINGCASK_USER")?, env::var("RINGCASK_PASSWORD")?);
        config.tls = Some(Tls::new(ca_file, None)?);
        config.credentials = Some(Credentials::new(user, password));
    }
    let servers = env::var("RINGCASK_SERVERS")?.split(',').map(str::to_owned).collect();
    let mut client = Client::new(servers, config);

    // The error says whether the write was refused, or its outcome is unknown.
    client.put(b"city", b"Bern").into_result()?;
    let city = client.get(b"city")?.ok_or("the key is missing")?;
    println!("{}", String::from_utf8(city)?);
    Ok(())
}
