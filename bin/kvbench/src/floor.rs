//! `kvbench floor`: a baseline for benchmarks. It is a model of a server that does only the minimum
//! work of a replicated, synced write.
//!
//! The model has Ringcask's architecture and durability guarantee: a blocking thread for each
//! connection, and a sync at every copy before a reply. It executes no commands and cannot read
//! anything back. So its throughput is an upper bound for that architecture on a given machine.
//!
//! ```text
//!   connections ──requests──▶ committer ──batch──▶ replicas: append, sync
//!        ▲                    append, sync  ◀─ack──┘
//!        └─────── +OK ────────────┘
//! ```
//!
//! The requests that arrive during one commit form the next batch. On the wire, a batch is a
//! four-byte length followed by the requests as they were received. An acknowledgement is one byte.
//!
//! The model trusts its clients and its primary, so it listens only on 127.0.0.1.

use std::fs::File;
use std::io::{self, BufReader, Read as _, Write};
use std::iter;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;

use clap::Args;
use resp::{Limits, RequestReader};

use crate::error::{Error, Result};

/// Maximum number of bytes in one read from a socket. The benchmark's pipelines are shorter.
const READ_LEN: usize = 1 << 16;

/// Limits of a command. The benchmark's commands are far below them.
const LIMITS: Limits = Limits { arg_count_max: 1024, arg_len_max: 1 << 20 };

/// Maximum number of socket reads that can wait for the committer, or share a batch. The benchmark
/// has fewer connections than this.
const BATCH_COUNT_MAX: usize = 1024;

/// The length of a batch's header.
const HEADER_LEN: usize = size_of::<u32>();

/// The arguments of `kvbench floor`.
#[derive(Clone, Debug, Args)]
pub(crate) struct FloorArgs {
    /// The file to which all requests are appended. It must not exist yet
    file: PathBuf,

    /// Port on 127.0.0.1; 0 takes a free one. Prints `listening <ip:port>` when it is ready
    #[arg(long, default_value_t = 0)]
    port: u16,

    /// Be a replica, and end when its primary has ended
    #[arg(long, conflicts_with = "replicas")]
    replica: bool,

    /// The replicas that sync each request too
    #[arg(long, value_name = "IP:PORT[,IP:PORT...]")]
    #[arg(value_delimiter = ',', value_parser = crate::args::address)]
    replicas: Vec<SocketAddr>,
}

/// The complete commands from one read of a connection.
struct Commands {
    bytes: Vec<u8>,
    count: usize,
    client: Arc<TcpStream>,
}

/// Runs the model until it is killed, or until a file or a peer fails.
pub(crate) fn run(args: &FloorArgs, out: &mut impl Write) -> Result<()> {
    let failed = |source| Error::Floor { path: args.file.clone(), source };
    let replicas = args.replicas.iter().copied().map(connect).collect::<Result<Vec<_>>>()?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.port)).map_err(failed)?;
    let file = File::create_new(&args.file).map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    writeln!(out, "listening {address}").map_err(|source| Error::Report { source })?;
    if args.replica {
        return replicate(&listener, &file).map_err(failed);
    }
    let (committer, waiting) = mpsc::sync_channel(BATCH_COUNT_MAX);
    thread::Builder::new()
        .spawn(move || accept_clients(&listener, &committer))
        .map_err(|source| Error::Thread { source })?;
    commit_batches(&waiting, &file, &replicas).map_err(failed)
}

fn connect(address: SocketAddr) -> Result<TcpStream> {
    let failed = |source| Error::Connect { address, source };
    let socket = TcpStream::connect(address).map_err(failed)?;
    socket.set_nodelay(true).map_err(failed)?;
    Ok(socket)
}

fn accept_clients(listener: &TcpListener, committer: &SyncSender<Commands>) -> io::Result<()> {
    loop {
        let (client, _) = listener.accept()?;
        let committer = committer.clone();
        // An error ends only this connection.
        thread::Builder::new().spawn(move || read_commands(&Arc::new(client), &committer))?;
    }
}

/// Hands a connection's commands to the committer, which also writes their replies.
fn read_commands(client: &Arc<TcpStream>, committer: &SyncSender<Commands>) -> io::Result<()> {
    client.set_nodelay(true)?;
    let mut reader = RequestReader::new(LIMITS);
    let mut buffer = vec![0; READ_LEN];
    let mut input = Vec::new();
    loop {
        let read_len = client.as_ref().read(&mut buffer)?;
        if read_len == 0 {
            return Ok(());
        }
        input.extend_from_slice(buffer.split_at(read_len).0);

        let mut rest = input.as_slice();
        let mut args = Vec::new();
        let mut count = 0;
        while let Some(len) = reader.read(rest, &mut args).map_err(io::Error::other)? {
            rest = rest.split_at(len).1;
            count += usize::from(!args.is_empty());
        }
        let whole_len = input.len() - rest.len();
        let bytes = input.drain(..whole_len).collect();
        if count > 0 {
            let commands = Commands { bytes, count, client: Arc::clone(client) };
            committer.send(commands).map_err(io::Error::other)?;
        }
    }
}

/// The committer's loop: commits all waiting commands as one batch, and repeats.
fn commit_batches(
    waiting: &Receiver<Commands>,
    file: &File,
    replicas: &[TcpStream],
) -> io::Result<()> {
    let mut batch = Vec::new();
    for first in waiting {
        let members: Vec<_> =
            iter::once(first).chain(waiting.try_iter()).take(BATCH_COUNT_MAX).collect();
        let len: usize = members.iter().map(|commands| commands.bytes.len()).sum();
        batch.clear();
        batch.extend_from_slice(&u32::try_from(len).map_err(io::Error::other)?.to_le_bytes());
        for commands in &members {
            batch.extend_from_slice(&commands.bytes);
        }

        // The replicas get the batch first, so that all disks sync at the same time.
        for mut replica in replicas {
            replica.write_all(&batch)?;
        }
        append_and_sync(file, &batch)?;
        for mut replica in replicas {
            replica.read_exact(&mut [0])?;
        }

        for Commands { count, client, .. } in members {
            // A client that has gone needs no reply.
            client.as_ref().write_all(&b"+OK\r\n".repeat(count)).ok();
        }
    }
    Err(io::Error::other("cannot accept clients"))
}

/// Syncs and acknowledges the batches of one primary.
fn replicate(listener: &TcpListener, file: &File) -> io::Result<()> {
    let (primary, _) = listener.accept()?;
    primary.set_nodelay(true)?;
    let mut input = BufReader::with_capacity(READ_LEN, &primary);
    let mut header = [0; HEADER_LEN];
    let mut batch = Vec::new();
    while input.read_exact(&mut header).is_ok() {
        batch.clear();
        batch.extend_from_slice(&header);
        (&mut input).take(u32::from_le_bytes(header).into()).read_to_end(&mut batch)?;
        append_and_sync(file, &batch)?;
        (&primary).write_all(&[1])?;
    }
    Ok(())
}

fn append_and_sync(mut file: &File, batch: &[u8]) -> io::Result<()> {
    file.write_all(batch)?;
    file.sync_data()
}
