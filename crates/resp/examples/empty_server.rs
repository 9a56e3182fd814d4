//! A baseline server that has a thread for each connection and does no work. It answers each
//! request with the same value, without parsing the request.
//!
//! Measure it beside Redis with `redis-benchmark`. That shows how much of the difference between Ringcask and Redis
//! comes from the threads and the client.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;

fn main() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    writeln!(io::stdout(), "listening {}", listener.local_addr()?)?;
    loop {
        let (stream, _) = listener.accept()?;
        thread::spawn(|| serve(stream));
    }
}

fn serve(mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut input = [0; 16 * 1024];
    while let len @ 1.. = stream.read(&mut input)? {
        // Count the requests by their stars: each request of `redis-benchmark` has exactly one, at
        // its beginning.
        let count = input.iter().take(len).filter(|byte| **byte == b'*').count();
        stream.write_all(&b"$3\r\nxxx\r\n".repeat(count))?;
    }
    Ok(())
}
