//! A replica's connection to a Redis.
//!
//! ```text
//!   PSYNC ? -1         ──▶  +FULLRESYNC id offset   a snapshot   commands …
//!   PSYNC id offset+1  ──▶  +CONTINUE id                         commands …
//!
//!   a snapshot:   $length CRLF bytes     or, diskless,     $EOF:mark CRLF bytes mark
//! ```
//!
//! Empty lines keep the connection alive until the snapshot begins. After a diskless snapshot Redis
//! sends nothing until the first acknowledgement.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::time::Duration;

use resp::write_request;
use tls::Socket;

use crate::data::redis_address::Redis;
use crate::data::redis_connection::is_transient;
use crate::progress;

use super::spool::Spool;

/// How long a Redis may be silent. It pings every 10 s, and gives its replicas the same minute.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The most bytes that are read at once.
pub(super) const READ_LEN: usize = 256 * 1024;

/// The longest line of the handshake.
const LINE_LEN_MAX: u64 = 4096;

const BY_FILE: &str = "stop the writers, get a dump.rdb from the Redis or its provider, and run `kvclient import dump.rdb`";

const BACKLOG_GONE: &str = "the Redis's backlog no longer has the changes that come next, or it is another Redis; raise its repl-backlog-size, and copy again with --follow --start-over";

/// The connection.
#[derive(Debug)]
pub(super) struct Link {
    reader: BufReader<Socket>,
    pub(super) replication_id: String,
    /// The offset after which its commands begin.
    pub(super) offset: u64,
}

impl Link {
    /// Asks for a snapshot, and the changes after it.
    pub(super) fn begin(redis: &Redis) -> io::Result<Self> {
        let (reader, reply) = handshake(redis, "?", "-1")?;
        let parsed = reply.strip_prefix("+FULLRESYNC ").and_then(|rest| {
            let (id, offset) = rest.split_once(' ')?;
            Some(Self { reader, replication_id: id.to_owned(), offset: offset.parse().ok()? })
        });
        parsed.ok_or_else(|| unexpected(&reply))
    }

    /// Asks for the changes after `offset`.
    pub(super) fn resume(redis: &Redis, id: &str, offset: u64) -> io::Result<Self> {
        let (reader, reply) = handshake(redis, id, &offset.saturating_add(1).to_string())?;
        let id = match reply.split_once(' ') {
            None if reply == "+CONTINUE" => id,
            // After a failover the same history has a new id.
            Some(("+CONTINUE", id)) => id,
            Some(("+FULLRESYNC", _)) => return Err(io::Error::other(BACKLOG_GONE)),
            _ => return Err(unexpected(&reply)),
        };
        Ok(Self { reader, replication_id: id.to_owned(), offset })
    }

    /// Receives the snapshot as fast as it comes, and returns it with its length.
    pub(super) fn snapshot(&mut self) -> io::Result<(Spool, u64)> {
        let head = read_line(&mut self.reader)?;
        let mark = head.strip_prefix("$EOF:").unwrap_or_default().as_bytes();
        let announced_len = head.strip_prefix('$').and_then(|len| len.parse::<u64>().ok());
        if mark.is_empty() && announced_len.is_none() {
            return Err(unexpected(&head));
        }
        let bar = progress::bar(progress::BYTES_SO_FAR, "receiving", None);
        let mut reader = (&mut self.reader).take(announced_len.unwrap_or(u64::MAX));
        let mut spool = Spool::default();
        // The last bytes are held back, because they may be the mark.
        let mut tail = Vec::new();
        while reader.limit() > 0 && (mark.is_empty() || tail != mark) {
            let bytes = match reader.fill_buf() {
                Ok([]) => return Err(ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                read => read?,
            };
            let len = bytes.len();
            tail.extend_from_slice(bytes);
            reader.consume(len);
            spool.push(tail.drain(..tail.len().saturating_sub(mark.len())).as_slice())?;
            bar.inc(len as u64);
        }
        bar.finish_and_clear();
        Ok((spool, bar.position()))
    }

    /// Receives bytes of commands, and returns their number: 0 if none came within `wait`.
    pub(super) fn receive(&mut self, buffer: &mut [u8], wait: Duration) -> io::Result<usize> {
        self.reader.get_ref().tcp().set_read_timeout(Some(wait))?;
        match self.reader.read(buffer) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                Ok(0)
            }
            read => read,
        }
    }

    /// Tells the Redis what has been applied.
    pub(super) fn acknowledge(&mut self, offset: u64) -> io::Result<()> {
        send(self.reader.get_mut(), &["REPLCONF", "ACK", &offset.to_string()])
    }
}

/// Returns the offset that a Redis has reached. Refuses one that cannot be followed.
pub(super) fn offset_of(redis: &Redis) -> io::Result<u64> {
    let info = redis.connect()?.info().map_err(|error| refusal("INFO", error))?;
    let why = if info.field("ringcask_version").is_some() {
        "the source is a Ringcask server, which has no PSYNC; use `kvclient export dump.rdb` there"
    } else if info.field("cluster_enabled") == Some("1") {
        "a Redis Cluster cannot be followed; stop the writers, and import each of its primaries"
    } else if info.field("role") == Some("slave") {
        "this Redis is a replica, which may itself lag; follow its primary"
    } else if let Some(offset) = info.number("master_repl_offset") {
        return Ok(offset);
    } else {
        &format!("the Redis does not tell its replication offset; {BY_FILE}")
    };
    Err(io::Error::other(why))
}

/// Returns the connection, and the reply to `PSYNC`.
fn handshake(redis: &Redis, id: &str, offset: &str) -> io::Result<(BufReader<Socket>, String)> {
    let socket = redis.connect()?.into_socket();
    socket.tcp().set_read_timeout(Some(SILENCE_MAX.max(redis.timeout)))?;
    let mut reader = BufReader::with_capacity(READ_LEN, socket);
    let mut ask = |words: &[&str]| {
        send(reader.get_mut(), words)?;
        read_line(&mut reader)
    };
    // Valkey sends the expiry of fields only to replicas of this version. Redis refuses the option.
    ask(&["REPLCONF", "version", "9.0.0"])?;
    let mut reply = ask(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    if !reply.starts_with('-') {
        reply = ask(&["PSYNC", id, offset])?;
    }
    match reply.strip_prefix('-') {
        Some(why) => Err(refusal("PSYNC", io::Error::other(why))),
        None => Ok((reader, reply)),
    }
}

fn refusal(command: &str, error: io::Error) -> io::Error {
    if is_transient(&error) {
        return error;
    }
    io::Error::other(format!(
        "the Redis refuses {command} ({error}). Give the user +psync +replconf +info, or move by file: {BY_FILE}"
    ))
}

fn send(socket: &mut Socket, words: &[&str]) -> io::Result<()> {
    let mut request = Vec::new();
    write_request(&mut request, words.iter().map(|word| word.as_bytes()));
    socket.write_all(&request)
}

/// Returns the next line that is not empty.
fn read_line(reader: &mut BufReader<Socket>) -> io::Result<String> {
    loop {
        let mut line = String::new();
        reader.by_ref().take(LINE_LEN_MAX).read_line(&mut line)?;
        if !line.ends_with('\n') {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if line != "\n" {
            return Ok(line.trim_end().to_owned());
        }
    }
}

fn unexpected(line: &str) -> io::Error {
    io::Error::other(format!("the Redis answers PSYNC with {line:?}; {BY_FILE}"))
}
