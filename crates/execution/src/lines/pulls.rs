//! Sends a backup's data to the client that pulls it (R75). The data comes from a *held cut*: the
//! files that were sealed for the backup, which the server holds open.
//!
//! The step `values` returns the next keys. Strings and small collections come with their values,
//! in the format of a backup file. The client then reads the other collections with `read`, which
//! executes Redis commands on the copy. Requests and replies use Redis's protocol, encoded in
//! Base64.
//!
//! Before it chooses its slots, a client reads the applications with `system`, and selects its
//! databases with `databases`. An older client that lacks these steps would miss the applications'
//! keys, so it is refused (R127).

use std::collections::BTreeSet;
use std::{panic, thread};

use access::{Login, Need};
use applications::Settings;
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

use super::audit;
use crate::context::process_usage::resident_len;
use crate::context::server_context::ServerContext;

/// An answer ends once it reaches this size.
const ANSWER_LEN_GOAL: usize = 256 * 1024;

const MALFORMED: &str = "the step's argument is malformed";

const OLD_CLIENT: &str = "the step `databases` comes first; use kvclient 0.1.15 or later";

const SOME_DATABASES: &str =
    "permission denied: a backup with applications needs a user without db= in its permissions";

/// How far a step's thread lowers its priority. The thread then gets a tenth of the CPU weight of a
/// client's thread.
const NICE_INCREMENT: i32 = 10;

/// A backup that is being pulled.
#[derive(Debug)]
pub(super) struct Pull {
    copy: HeldCopy,
    /// The pass over the copy (which loads a subset of its keys) that holds the keys of the last
    /// answer to `values`.
    pass: Option<Pass>,
    cx: CallContext,
    /// Whether the client has selected its databases. A client that skips that step would miss the
    /// applications' databases.
    has_named_databases: bool,
}

impl Pull {
    pub(super) fn new(copy: HeldCopy) -> Self {
        // Use the format's highest limits, because the server's limits may have been lowered since
        // a key was stored.
        let mut cx = CallContext::new(protocol::Limits {
            key_len_max: bitcask::Config::KEY_LEN_CEILING,
            value_len_max: bitcask::Config::VALUE_LEN_CEILING,
        });
        cx.now_ms = copy.cut_at_ms;
        Self { copy, pass: None, cx, has_named_databases: false }
    }

    /// Executes a step, and returns the JSON of its reply.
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

    /// Selects the databases to pull. `mask` is a decimal number with one bit for each database.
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

    /// Returns the values of system keys at the cut, as a JSON array of Base64 strings or nulls.
    /// Covers as many of the leading keys as fit into one answer, and at least one.
    fn system_values(&self, keys: &[u8], login: &Login, node: &Node) -> Result<String, String> {
        let keys: Vec<&[u8]> = keys.split(|byte| *byte == b' ').collect();
        let name_of = |key| record_names::of_key(record_names::SYSTEM_DATABASE, key);
        let slot_of = |key| engine_slot(node.slot_of(record_names::token_of(&name_of(key))));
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
                // A user's copy includes only the indexes of that user's databases.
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

    /// Executes a step that reads the copy. Takes no lock that clients wait for, unless it finds
    /// damage.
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

    /// Chooses the slots whose bits are set. Returns their approximate number of keys.
    fn choose(&mut self, bits: &[u8], node: &Node, context: &ServerContext) -> usize {
        let is_chosen = |slot: &hashring::SlotId| {
            let index = usize::from(slot.index());
            bits.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
        };
        // On a ring of fewer slots, several bits map to one slot. The first of those bits decides.
        let own_slot = |slot: &hashring::SlotId| engine_slot(node.slot_of(slot.first_token()));
        let mut firsts: Vec<hashring::SlotId> = hashring::SlotId::all().collect();
        firsts.dedup_by_key(|slot| own_slot(slot));
        let slots: BTreeSet<SlotId> =
            firsts.iter().filter(|it| is_chosen(it)).map(own_slot).collect();
        self.pass = None;
        let counts = node.key_counts_of(&slots);
        let wanted = record_names::databases_in(self.copy.databases);
        let key_count = wanted.filter_map(|database| counts.get(usize::from(database))).sum();
        let memory = context.memory.read();
        let headroom_len = headroom_len(memory.limit_len, resident_len().unwrap_or(0));
        self.copy.choose(slots, memory.keys_len, headroom_len);
        key_count
    }

    /// Returns the next keys, all from one pass. An empty answer means that no keys remain.
    fn keys(&mut self, node: &Node) -> bitcask::Result<Vec<u8>> {
        let mut out = Vec::new();
        let mut body = PieceBody::default();
        loop {
            if let Some(pass) = &mut self.pass {
                while out.len() < ANSWER_LEN_GOAL {
                    match pass.next_key() {
                        Ok(Some((_, record))) if self.copy.placements.is_left_over(&record.key) => {
                        }
                        Ok(Some((slot, record))) => {
                            let record = with_whole_string(pass, slot, record, node)?;
                            // The copy may be older than the map, so derive the placement from the
                            // copy's key names.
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

    /// Executes as many of the leading requests as fit into one answer, and at least one. Each
    /// request is an array of slot, database and a command's words. Returns `None` if a request is
    /// malformed.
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

/// Records that the copy cannot be read, and returns the error message.
fn explain(error: &bitcask::Error, node: &Node) -> String {
    node.note_failed_backup(error);
    format!("{error}; try again, unless `kvclient cluster verify` says that this is lost")
}

/// Returns whether a system key is free of applications' data. That holds for the libraries of the
/// shared databases, and for settings without applications.
fn is_without_applications(key: &[u8], value: Option<&[u8]>) -> bool {
    if key == EVICTION_KEY {
        return Settings::from_stored(value).is_ok_and(|it| it.applications.is_empty());
    }
    key == LibraryKeys::of(None).libraries
}

fn decode(text: &[u8]) -> Result<Vec<u8>, &'static str> {
    BASE64.decode(text).or(Err(MALFORMED))
}

/// Runs `work` on a separate low-priority thread, so that clients get the CPU first. The
/// connection's own thread cannot be used, because a thread cannot raise its priority again.
pub(super) fn at_low_priority<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, String> {
    let lowered = || {
        // Ignore a failure: the priority affects only speed.
        rustix::process::nice(NICE_INCREMENT).unwrap_or_default();
        work()
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("pull".to_owned()).spawn_scoped(scope, lowered);
        let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        Ok(thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause)))
    })
}

/// Replaces the head of a paged string by the string's whole value (R91). Returns the record
/// unchanged if it holds anything else, or if a page is missing.
fn with_whole_string(
    pass: &Pass,
    slot: SlotId,
    record: Record,
    node: &Node,
) -> bitcask::Result<Record> {
    let Some(head) = record.value.as_deref().filter(|it| record_names::is_paged_string(it)) else {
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

/// Encodes a string or a small collection as a single piece. Returns `false` for any other record.
fn encode(record: &Record, body: &mut PieceBody) -> bool {
    let Some((database, key)) = record_names::users_key_in(&record.key) else { return false };
    let Some(value) = &record.value else { return false };
    let head = PieceHead { database, key, end_ms: record.expires_at_ms, number: 1, is_last: true };
    if record_names::is_head(value) {
        return encode_small_collection(head, value, body);
    }
    body.begin(head, Part::String);
    body.add_row(&[value]);
    true
}

/// Appends a key as an array: slot, database, key, expiry or -1, whether any fields expire, and
/// then a string's value or the reply to `TYPE`.
fn write_key(pass: &Pass, slot: SlotId, record: &Record, mut cx: CallContext, out: &mut Vec<u8>) {
    let Some((database, key)) = record_names::users_key_in(&record.key) else { return };
    let Some(value) = &record.value else { return };
    // A hash's record may expire with its last field, which differs from the key's own expiry.
    let field_expiry = FieldExpiry::in_head(value);
    let end_ms = field_expiry.map_or(record.expires_at_ms, |expiry| expiry.key_ms);
    let mut writer = Writer::new(out, Protocol::Resp2);
    writer.array(6);
    writer.integer(slot.index().into());
    writer.integer(database.into());
    writer.bulk(key);
    writer.integer(end_ms.map_or(-1, |ms| ms.try_into().unwrap_or(i64::MAX)));
    writer.integer(field_expiry.is_some().into());
    if record_names::is_paged_string(value) {
        writer.error("ERR a page of this key is missing");
    } else if record_names::is_head(value) {
        cx.database = database;
        let records = &mut SlotRecords::new(&pass.store, slot, cx);
        writer.raw(&execute(records, cx, vec![b"TYPE".into(), key.into()]));
    } else {
        writer.bulk(value);
    }
}
