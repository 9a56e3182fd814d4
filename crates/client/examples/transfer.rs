//! Moves money between two accounts that other clients may change at the same time.
//!
//! Run it with `cargo run -p client --example transfer -- <host>:<port>`.

use std::error::Error;

use client::{Client, Error as ClientError, Outcome, Versioned};

fn main() -> Result<(), Box<dyn Error>> {
    let server = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:5153".to_owned());
    run(&mut Client::at(server))
}

pub(crate) fn run(client: &mut Client) -> Result<(), Box<dyn Error>> {
    let mut opening = client.transaction();
    match opening.expect_absent(b"alice").put(b"alice", b"100").put(b"bob", b"0").commit() {
        // An earlier run has opened the accounts.
        Outcome::Refused(ClientError::Conflict { .. }) => {}
        outcome => outcome.into_result()?,
    }
    transfer(client, b"alice", b"bob", 10)
}

fn transfer(client: &mut Client, from: &[u8], to: &[u8], sum: u64) -> Result<(), Box<dyn Error>> {
    loop {
        let [Some(payer), Some(payee)] = &client.snapshot([from, to])?[..] else {
            return Err("no such account".into());
        };
        let left = balance(payer)?.checked_sub(sum).ok_or("not enough money")?;
        let outcome = client
            .transaction()
            .expect(from, payer.version)
            .expect(to, payee.version)
            .put(from, left.to_string().as_bytes())
            .put(to, (balance(payee)? + sum).to_string().as_bytes())
            .commit();
        match outcome {
            // Another client was faster: read the new balances.
            Outcome::Refused(ClientError::Conflict { .. }) => {}
            outcome => return Ok(outcome.into_result()?),
        }
    }
}

fn balance(account: &Versioned) -> Result<u64, Box<dyn Error>> {
    Ok(str::from_utf8(&account.value)?.parse()?)
}
