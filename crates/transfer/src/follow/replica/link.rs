//! The connection on which this program acts as a replica of a Redis.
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

use crate::connections::clock::Clock;
use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::is_transient;
use crate::connections::redis_info::Info;
use terminal::progress;

use super::documents::EmptyDocuments;
use super::spool::Spool;
use crate::follow::options::{BY_FILE, START_OVER};
use crate::migrations::mutants::is_planted;
use crate::migrations::stop::Stop;

/// Timeout for a silent Redis. Redis pings every 10 s, and allows its replicas the same minute.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Maximum number of bytes per read.
pub(super) const READ_LEN: usize = 256 * 1024;

/// Maximum length of a handshake line.
const LINE_LEN_MAX: u64 = 4096;

/// The `INFO` field that counts the clients dropped at their output buffer limit, since Redis 7.4.
const DROP_COUNT: &str = "client_output_buffer_limit_disconnections";

/// A replication connection to a Redis.
#[derive(Debug)]
pub(super) struct Link {
    reader: BufReader<Socket>,
    pub(super) replication_id: String,
    /// The replication offset after which this link's commands begin.
    pub(super) offset: u64,
    /// The Redis's `INFO` from just before `PSYNC`.
    info: Info,
    /// The Redis's clock, if the Redis reports its time.
    pub(super) clock: Option<Clock>,
}

/// A connection on which `PSYNC` has been answered.
struct Handshake {
    reader: BufReader<Socket>,
    reply: String,
    info: Info,
    clock: Option<Clock>,
}

impl Link {
    /// Asks for a snapshot, and the changes after it.
    pub(super) fn begin(redis: &Redis) -> Result<Self, Stop> {
        let Handshake { reader, reply, info, clock } = handshake(redis, "?", "-1")?;
        if let Some(error) = error_in(&reply) {
            return Err(if is_transient(&error) {
                error.into()
            } else {
                Stop::NoReplication(format!("the Redis refuses PSYNC ({error})"))
            });
        }
        let parsed = reply.strip_prefix("+FULLRESYNC ").and_then(|rest| {
            let (id, offset) = rest.split_once(' ')?;
            Some(Self {
                reader,
                replication_id: id.to_owned(),
                offset: offset.parse().ok()?,
                info,
                clock,
            })
        });
        parsed.ok_or_else(|| unexpected(&reply).into())
    }

    /// Asks for the changes after `offset`.
    pub(super) fn resume(redis: &Redis, id: &str, offset: u64) -> io::Result<Self> {
        let Handshake { reader, reply, info, clock } =
            handshake(redis, id, &offset.saturating_add(1).to_string())?;
        if let Some(error) = error_in(&reply) {
            return Err(refusal("PSYNC", error));
        }
        let id = match reply.split_once(' ') {
            None if reply == "+CONTINUE" => id,
            // After a failover the same history continues under a new id.
            Some(("+CONTINUE", id)) => id,
            Some(("+FULLRESYNC", _)) => return Err(backlog_gone(&info, id)),
            _ => return Err(unexpected(&reply)),
        };
        Ok(Self { reader, replication_id: id.to_owned(), offset, info, clock })
    }

    /// Returns whether the Redis replicates relative TTLs instead of absolute expiry times, as
    /// before 7.0.
    pub(super) fn has_relative_times(&self) -> bool {
        self.major_version().is_some_and(|major| major < 7)
    }

    /// Returns how the Redis's `JSON.DEL` treats an emptied document. Valkey reports itself as
    /// version 7.
    pub(super) fn empty_documents(&self) -> EmptyDocuments {
        match self.major_version() {
            Some(8..) => EmptyDocuments::AreDeleted,
            _ => EmptyDocuments::Stay,
        }
    }

    fn major_version(&self) -> Option<u32> {
        self.info.field("redis_version")?.split('.').next()?.parse().ok()
    }

    /// Returns whether the Redis was itself a replica when the link was made.
    pub(super) fn is_to_replica(&self) -> bool {
        self.info.is_replica()
    }

    /// Explains why the link broke with `error`. Redis gives no reason when it drops a replica.
    pub(super) fn explain_loss(&self, redis: &Redis, error: &io::Error) -> String {
        use ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof, WouldBlock};
        // Redis 7.0 can leave a dropped link open and silent while it writes a snapshot.
        let is_silent = matches!(error.kind(), TimedOut | WouldBlock);
        if !is_silent && !matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof) {
            return error.to_string();
        }
        let now = match redis.connect().and_then(|mut connection| connection.info()) {
            Ok(now) if now.field("run_id") == self.info.field("run_id") => now,
            _ => return error.to_string(),
        };
        let cause = match self.info.number(DROP_COUNT).zip(now.number(DROP_COUNT)) {
            Some((before, after)) if before == after => {
                return error.to_string();
            }
            Some(_) => "at its client-output-buffer-limit",
            None => "perhaps at its client-output-buffer-limit, which its log would say",
        };
        format!("the Redis has dropped this replica, {cause}; raise that limit for replicas")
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
        // Hold back the last bytes, because they may be the end mark.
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

    /// Reads bytes of the command stream, and returns their number: 0 if none arrived within
    /// `wait`.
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

    /// Acknowledges the applied offset minus one byte (R86). `FAILOVER` picks only a replica at the
    /// very end of the stream, and so never picks this one. `WAIT` still succeeds: it appends a
    /// request to the stream, and accepts an offset inside that request.
    pub(super) fn acknowledge(&mut self, applied_offset: u64) -> io::Result<()> {
        let withheld_len = if is_planted("the whole stream acknowledged") { 0 } else { 1 };
        let offset = applied_offset.saturating_sub(withheld_len);
        send(self.reader.get_mut(), &[&["REPLCONF", "ACK", &offset.to_string()]])
    }
}

/// Returns a Redis's current replication offset. Fails if the Redis cannot be followed by
/// replication.
pub(super) fn offset_of(redis: &Redis) -> Result<u64, Stop> {
    let info = redis.connect()?.info().map_err(|error| refusal("INFO", error))?;
    let reason = if info.is_ringcask() {
        "the source is Ringcask"
    } else if info.is_redis_cluster() {
        "the source is a Redis Cluster"
    } else if info.is_replica() {
        return Err("this Redis is a replica, which may itself lag; follow its primary".into());
    } else if let Some(offset) = info.number("master_repl_offset") {
        return Ok(offset);
    } else {
        "the Redis does not tell its replication offset"
    };
    Err(Stop::NoReplication(reason.to_owned()))
}

fn handshake(redis: &Redis, id: &str, offset: &str) -> io::Result<Handshake> {
    let mut connection = redis.connect()?;
    let info = connection.info().map_err(|error| refusal("INFO", error))?;
    let clock = Clock::of(&mut connection)?;
    let socket = connection.into_socket();
    socket.tcp().set_read_timeout(Some(SILENCE_MAX.max(redis.timeout)))?;
    let mut reader = BufReader::with_capacity(READ_LEN, socket);
    let mut ask = |requests: &[&[&str]]| {
        send(reader.get_mut(), requests)?;
        read_line(&mut reader)
    };
    // Announce a version, because Valkey sends the expiry of hash fields only to replicas of this
    // version. Redis refuses the option, so the reply is ignored.
    ask(&[&["REPLCONF", "version", "9.0.0"]])?;
    let mut reply = ask(&[&["REPLCONF", "capa", "eof", "capa", "psync2"]])?;
    if !reply.starts_with('-') {
        let psync = ["PSYNC", id, offset];
        // A new replica starts at offset 0, so `FAILOVER` would pick it while the stream is empty.
        // Acknowledge offset 1 instead, at which no command ends.
        reply = match info.number("master_repl_offset") {
            Some(0) if !is_planted("a follower at offset 0") => {
                ask(&[&psync, &["REPLCONF", "ACK", "1"]])?
            }
            _ => ask(&[&psync])?,
        };
    }
    Ok(Handshake { reader, reply, info, clock })
}

fn error_in(reply: &str) -> Option<io::Error> {
    // An "unknown command" error echoes the arguments, so cut them off.
    let why = reply.strip_prefix('-')?.split(", with args").next()?;
    Some(io::Error::other(why))
}

/// Explains that the history `id` cannot be continued. The Redis may have lost its data, so the
/// advice that keeps Ringcask's copy comes first (R86).
fn backlog_gone(info: &Info, id: &str) -> io::Error {
    const KEEP: &str = "--finish --without-source keeps Ringcask's keys and ends the migration";
    let is_same = ["master_replid", "master_replid2"].iter().any(|it| info.field(it) == Some(id));
    let cause = if is_same { "" } else { ": it may have restarted, or be another Redis" };
    let advice = if info.key_counts().next().is_none()
        && !is_planted("advice to delete the last copy")
    {
        format!("The Redis has no keys, so Ringcask may have the only copy. {KEEP}")
    } else {
        format!("{KEEP}. If the Redis has all data, raise its repl-backlog-size; then {START_OVER}")
    };
    io::Error::other(format!(
        "the Redis's backlog no longer has the changes that come next{cause}. {advice}"
    ))
}

fn refusal(command: &str, error: io::Error) -> io::Error {
    if is_transient(&error) {
        return error;
    }
    io::Error::other(format!(
        "the Redis refuses {command} ({error}). Give the user +psync +replconf +info, or migrate by file: {BY_FILE}"
    ))
}

fn send(socket: &mut Socket, requests: &[&[&str]]) -> io::Result<()> {
    let mut bytes = Vec::new();
    for words in requests {
        write_request(&mut bytes, words.iter().map(|word| word.as_bytes()));
    }
    socket.write_all(&bytes)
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
