//! Sends the data of a held cut to the client that pulls it (R75).
//!
//! `keys` returns the next keys, and the values of the strings among them. `values` returns strings
//! and small collections as the file of a backup has them. The client then reads the other collections
//! with `read`, which executes Redis's commands on the copy. Requests and replies are in Redis's
//! protocol, and travel in Base64.
//!
//! Before it chooses its slots, a client reads the applications with `system`, and names the
//! databases that it wants with `databases`. A client of a version without these steps would miss
//! the applications' keys, so it is refused once there are any (R127).

use std::collections::BTreeSet;
use std::{panic, thread};

use access::{Login, Need};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bitcask::{Record, SlotId};
use cluster::memory_limit::headroom_len;
use eviction::Databases;
use node::{HeldCopy, Node, Pass, copies, engine_slot};
use redis::copy_reads::{SlotRecords, encode_small_collection, execute};
use redis::indexes::definitions_key;
use redis::piece_body::{PieceBody, PieceHead};
use redis::pieces::Part;
use redis::{CallContext, EVICTION_KEY, FieldExpiry, LibraryKeys};
use resp::{Protocol, Reply, Writer, read_reply};
use settings::Settings;

use super::audit;
use crate::context::process_usage::resident_len;
use crate::context::server_context::ServerContext;

/// Bytes after which an answer ends.
const ANSWER_LEN_GOAL: usize = 256 * 1024;

const MALFORMED: &str = "the step's argument is malformed";

const OLD_CLIENT: &str = "the step `databases` comes first; use kvclient 0.1.15 or later";

const SOME_DATABASES: &str =
    "permission denied: a backup with applications needs a user without db= in its permissions";

/// By how much the thread of a step lowers its priority. It then has a tenth of a client's weight.
const NICE_INCREMENT: i32 = 10;

/// A backup that is being pulled.
#[derive(Debug)]
pub(super) struct Pull {
    copy: HeldCopy,
    /// The pass that has the keys of the last answer to `keys`.
    pass: Option<Pass>,
    cx: CallContext,
    /// Whether the client has named its databases. One that does not would leave out those of
    /// applications.
    has_named_databases: bool,
}

impl Pull {
    pub(super) fn new(copy: HeldCopy) -> Self {
        // The limits may have been lowered since a key was stored.
        let mut cx = CallContext::new(protocol::Limits {
            key_len_max: bitcask::Config::KEY_LEN_CEILING,
            value_len_max: bitcask::Config::VALUE_LEN_CEILING,
        });
        cx.now_ms = copy.cut_at_ms;
        Self { copy, pass: None, cx, has_named_databases: false }
    }

    /// Takes a step, and returns the JSON of its reply.
    pub(super) fn step(
        &mut self,
        step: &[u8],
        login: &Login,
        node: &Node,
        context: &ServerContext,
    ) -> Result<String, String> {
        if let Some(keys) = step.strip_prefix(b"system ") {
            return at_low_priority(|| self.system_values(keys, login, node))?;
        }
        if let Some(mask) = step.strip_prefix(b"databases ") {
            self.name_databases(mask, login)?;
            audit::log_pull(Databases(self.copy.databases), login, context);
            return Ok("null".to_owned());
        }
        let Some(bits) = step.strip_prefix(b"choose ") else {
            return at_low_priority(|| self.send(step, node))?;
        };
        if !self.has_named_databases {
            return Err(OLD_CLIENT.into());
        }
        Ok(self.choose(&decode(bits)?, node, context).to_string())
    }

    /// Takes a decimal number with a bit for each database whose keys the client wants.
    fn name_databases(&mut self, mask: &[u8], login: &Login) -> Result<(), String> {
        let mask: u64 =
            str::from_utf8(mask).ok().and_then(|it| it.parse().ok()).ok_or(MALFORMED)?;
        if mask & !Databases::PLAIN.0 != 0 && !login.has_all_databases() {
            return Err(SOME_DATABASES.into());
        }
        self.copy.databases = mask;
        self.has_named_databases = true;
        Ok(())
    }

    /// Returns the values that the first of these system keys had at the cut, at least one. They are
    /// a JSON array of Base64 or null.
    fn system_values(&self, keys: &[u8], login: &Login, node: &Node) -> Result<String, String> {
        let keys: Vec<&[u8]> = keys.split(|byte| *byte == b' ').collect();
        let name_of = |key| names::of_key(names::SYSTEM_DATABASE, key);
        let slot_of = |key| engine_slot(node.slot_of(names::token_of(&name_of(key))));
        let explain = |error| explain(&error, node);
        let slots = keys.iter().copied().map(slot_of).collect();
        let store = self.copy.open_system_keys(slots).map_err(explain)?;
        let mut values = Vec::new();
        let mut len = 0;
        for key in keys.iter().copied() {
            let mut read = store.record(slot_of(key), &name_of(key));
            while read.is_err() && node.repair_copy(&store) {
                read = store.record(slot_of(key), &name_of(key));
            }
            let mut value = read.map_err(explain)?.and_then(|record| record.value);
            if let Some(database) = Databases::PLAIN.iter().find(|it| definitions_key(*it) == key) {
                // A user's copy has only the indexes of its own databases.
                value = value.filter(|_| login.check(Need::Database(database)).is_ok());
            } else if !login.has_all_databases() && !is_without_applications(key, value.as_deref())
            {
                return Err(SOME_DATABASES.into());
            }
            len += value.as_ref().map_or(0, Vec::len);
            values.push(value.map(|value| BASE64.encode(value)));
            if len >= ANSWER_LEN_GOAL {
                break;
            }
        }
        Ok(serde_json::Value::from(values).to_string())
    }

    /// Takes a step that reads the copy. It needs no lock that clients wait for, unless it meets damage.
    fn send(&mut self, step: &[u8], node: &Node) -> Result<String, String> {
        let explain = |error| explain(&error, node);
        let answer = match step.strip_prefix(b"read ") {
            Some(requests) => self.read(&decode(requests)?, node).ok_or(MALFORMED)?,
            None if step == b"values" => self.keys(node).map_err(explain)?,
            None => {
                return Err(
                    "the next step was system, databases, choose, values, read or end".into()
                );
            }
        };
        Ok(format!("\"{}\"", BASE64.encode(answer)))
    }

    /// Chooses the slots whose bits are set. Returns about how many keys they have.
    fn choose(&mut self, bits: &[u8], node: &Node, context: &ServerContext) -> usize {
        let is_chosen = |slot: &hashring::SlotId| {
            let index = usize::from(slot.index());
            bits.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
        };
        // On a ring of fewer slots, several bits stand for one slot. The first of them decides.
        let own_slot = |slot: &hashring::SlotId| engine_slot(node.slot_of(slot.first_token()));
        let mut firsts: Vec<hashring::SlotId> = hashring::SlotId::all().collect();
        firsts.dedup_by_key(|slot| own_slot(slot));
        let slots: BTreeSet<SlotId> =
            firsts.iter().filter(|it| is_chosen(it)).map(own_slot).collect();
        self.pass = None;
        let counts = node.key_counts_of(&slots);
        let wanted = names::databases_in(self.copy.databases);
        let key_count = wanted.filter_map(|database| counts.get(usize::from(database))).sum();
        let memory = context.memory.read();
        let headroom_len = headroom_len(memory.limit_len, resident_len().unwrap_or(0));
        self.copy.choose(slots, memory.keys_len, headroom_len);
        key_count
    }

    /// Returns the next keys, all of one pass. Only the answer after the last key is empty.
    fn keys(&mut self, node: &Node) -> bitcask::Result<Vec<u8>> {
        let mut out = Vec::new();
        let mut body = PieceBody::default();
        loop {
            if let Some(pass) = &mut self.pass {
                while out.len() < ANSWER_LEN_GOAL {
                    match pass.next_key() {
                        Ok(Some((_, record))) if self.copy.forms.is_left_over(&record.key) => {}
                        Ok(Some((slot, record))) => {
                            let record = with_whole_string(pass, slot, record, node)?;
                            // The copy may be older than the map, so its names tell the forms.
                            self.cx.pinned = self.cx.pinned.matching(&record.key);
                            if encode(&record, &mut body) {
                                Writer::new(&mut out, Protocol::Resp2).bulk(body.bytes());
                            } else {
                                write_key(pass, slot, &record, self.cx, &mut out);
                            }
                        }
                        Ok(None) => break,
                        Err(_) if node.repair_copy(&pass.store) => {}
                        Err(error) => return Err(error),
                    }
                }
            }
            if !out.is_empty() {
                return Ok(out);
            }
            self.pass = self.copy.next_pass(self.pass.take())?;
            if self.pass.is_none() {
                return Ok(out);
            }
        }
    }

    /// Executes the first requests, at least one. Each is an array of slot, database and a
    /// command's words. Returns `None` if they are malformed.
    fn read(&self, mut requests: &[u8], node: &Node) -> Option<Vec<u8>> {
        let store = &self.pass.as_ref()?.store;
        let mut out = Vec::new();
        while !requests.is_empty() && out.len() < ANSWER_LEN_GOAL {
            let (Reply::Array(items), len) = read_reply(requests).ok()?? else { return None };
            requests = requests.get(len..)?;
            let [Reply::Integer(slot), Reply::Integer(database), words @ ..] = &*items else {
                return None;
            };
            let slot = SlotId::new(u16::try_from(*slot).ok()?)?;
            let mut cx = self.cx;
            cx.database = u8::try_from(*database)
                .ok()
                .filter(|it| Databases(self.copy.databases).has(*it))?;
            let words = words.iter().map(|word| match word {
                Reply::Bulk(word) => Some(word.to_vec()),
                _ => None,
            });
            let words: Vec<Vec<u8>> = words.collect::<Option<_>>()?;
            let read = || execute(&mut SlotRecords::new(store, slot, cx), cx, words.clone());
            let mut reply = read();
            while node.repair_copy(store) {
                reply = read();
            }
            out.extend(reply);
        }
        Some(out)
    }
}

/// Notes that the copy cannot be read, and returns why.
fn explain(error: &bitcask::Error, node: &Node) -> String {
    node.note_failed_backup(error);
    format!("{error}; try again, unless `kvclient cluster verify` says that this is lost")
}

/// Returns whether a system key has the plain clients' libraries, or settings without applications.
fn is_without_applications(key: &[u8], value: Option<&[u8]>) -> bool {
    if key == EVICTION_KEY {
        return Settings::from_stored(value).is_ok_and(|it| it.applications.is_empty());
    }
    key == LibraryKeys::of(None).libraries
}

fn decode(text: &[u8]) -> Result<Vec<u8>, &'static str> {
    BASE64.decode(text).or(Err(MALFORMED))
}

/// Does `work` on a thread that leaves the processors to clients. A thread cannot raise its priority
/// again, so the connection's own would keep the low one.
pub(super) fn at_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, String> {
    let lowered = || {
        // It is only a matter of speed.
        rustix::process::nice(NICE_INCREMENT).unwrap_or_default();
        work()
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("pull".to_owned()).spawn_scoped(scope, lowered);
        let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        Ok(thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause)))
    })
}

/// Returns a record with its whole value, if that is a string in pages (R91). It keeps its head if
/// a page is missing.
fn with_whole_string(
    pass: &Pass,
    slot: SlotId,
    record: Record,
    node: &Node,
) -> bitcask::Result<Record> {
    let Some(head) = record.value.as_deref().filter(|it| names::is_paged_string(it)) else {
        return Ok(record);
    };
    loop {
        match copies::read_paged_string(&pass.store, slot, head) {
            Ok(None) => return Ok(record),
            Ok(value) => return Ok(Record { value, ..record }),
            Err(_) if node.repair_copy(&pass.store) => {}
            Err(error) => return Err(error),
        }
    }
}

/// Encodes a string or a small collection as its only piece. Returns whether the record is one.
fn encode(record: &Record, body: &mut PieceBody) -> bool {
    let Some((database, key)) = names::users_key_in(&record.key) else { return false };
    let Some(value) = &record.value else { return false };
    let head = PieceHead { database, key, end_ms: record.expires_at_ms, number: 1, is_last: true };
    if names::is_head(value) {
        return encode_small_collection(head, value, body);
    }
    body.begin(head, Part::String);
    body.add_row(&[value]);
    true
}

/// Appends an array of slot, database, key, expiry or -1, whether fields expire, and a string's value
/// or the reply to `TYPE`.
fn write_key(pass: &Pass, slot: SlotId, record: &Record, mut cx: CallContext, out: &mut Vec<u8>) {
    let Some((database, key)) = names::users_key_in(&record.key) else { return };
    let Some(value) = &record.value else { return };
    // The record of a hash may expire with its last field, which is not the key's own expiry.
    let field_expiry = FieldExpiry::in_head(value);
    let end_ms = field_expiry.map_or(record.expires_at_ms, |expiry| expiry.key_ms);
    let mut writer = Writer::new(out, Protocol::Resp2);
    writer.array(6);
    writer.integer(slot.index().into());
    writer.integer(database.into());
    writer.bulk(key);
    writer.integer(end_ms.map_or(-1, |ms| ms.try_into().unwrap_or(i64::MAX)));
    writer.integer(field_expiry.is_some().into());
    if names::is_paged_string(value) {
        writer.error("ERR a page of this key is missing");
    } else if names::is_head(value) {
        cx.database = database;
        let records = &mut SlotRecords::new(&pass.store, slot, cx);
        writer.raw(&execute(records, cx, vec![b"TYPE".into(), key.into()]));
    } else {
        writer.bulk(value);
    }
}
