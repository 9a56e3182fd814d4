//! Turns a server's answers to `cut values` and `cut read` into entries and pieces. This file does
//! no I/O.
//!
//! One request covers many collections, so that small ones do not cost a round trip each.

use std::collections::VecDeque;

use client::Limits;
use resp::{Protocol, Reply, Writer, read_reply};

use super::bodies::Bodies;
use crate::connections::redis_connection::error_of;
use crate::keys::entry::{End, Found};
use crate::keys::piece::{Part, Piece, shown_key};
use crate::keys::walk::Walk;

/// No more commands are added to a request once it has this many bytes.
const REQUEST_LEN_GOAL: usize = 32 * 1024;

/// How many collections are read at once.
const WALK_COUNT_MAX: usize = 256;

/// Once this many bytes are buffered for the collections after the first, requests cover only the
/// first collection. This limits the memory for reading ahead.
const AHEAD_LEN_MAX: usize = 1 << 20;

const MALFORMED: &str = "the server's answer is malformed";

/// What the caller must do next.
pub(crate) enum Next {
    Found(Found),
    /// Send this with `cut read`, and give the answer to [`PulledKeys::take_replies`].
    Read(Vec<u8>),
    /// Send `cut values`, and give the answer to [`PulledKeys::take_keys`].
    Keys,
}

/// The keys of one answer to `cut values`.
pub(crate) struct PulledKeys {
    /// The maximum length of a request that still fits into a line.
    request_len_max: usize,
    /// The keys that arrived complete, each as the encoded body of its only piece.
    pub(super) bodies: Bodies,
    whole: VecDeque<Piece>,
    collections: VecDeque<Collection>,
    /// The indexes in `collections` of the collections in the last request.
    asked: Vec<usize>,
}

struct Collection {
    slot: i64,
    database: u8,
    walk: Walk,
    /// The total length of the replies for this collection so far.
    read_len: usize,
}

impl PulledKeys {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            // Base64 encodes three bytes as four characters.
            request_len_max: (limits.line_len_max() - "cut read \n".len()) / 4 * 3,
            bodies: Bodies::default(),
            whole: VecDeque::new(),
            collections: VecDeque::new(),
            asked: Vec::new(),
        }
    }

    /// Returns what the caller must do next, or why a key cannot be read.
    pub(crate) fn next(&mut self) -> Result<Next, String> {
        if let Some(piece) = self.whole.pop_front() {
            return Ok(Next::Found(piece.into()));
        }
        while let Some(Collection { walk, .. }) = self.collections.front_mut() {
            if walk.request().is_some() {
                let request = self.request();
                if !request.is_empty() {
                    return Ok(Next::Read(request));
                }
                continue;
            }
            match walk.pop() {
                Some(piece) => return Ok(Next::Found(Found::Piece(piece?))),
                None => drop(self.collections.pop_front()),
            }
        }
        Ok(Next::Keys)
    }

    /// Builds a request with the next command of each of the first collections. The request is
    /// empty if the first command is too long.
    fn request(&mut self) -> Vec<u8> {
        let later = self.collections.iter().take(WALK_COUNT_MAX).skip(1);
        let ahead_len: usize = later.map(|it| it.read_len).sum();
        let mut request = Vec::new();
        self.asked.clear();
        for (index, collection) in self.collections.iter_mut().take(WALK_COUNT_MAX).enumerate() {
            let Some(words) = collection.walk.request() else { continue };
            let start = request.len();
            let mut writer = Writer::new(&mut request, Protocol::Resp2);
            writer.array(2 + words.len());
            writer.integer(collection.slot);
            writer.integer(collection.database.into());
            for word in words {
                writer.bulk(word);
            }
            if request.len() > self.request_len_max {
                request.truncate(start);
                if request.is_empty() {
                    // Simulate a refusal, which makes the walk ask for fewer elements.
                    collection.walk.take(&Reply::Error(b"the request is too long"), End(0));
                }
                break;
            }
            self.asked.push(index);
            if request.len() >= REQUEST_LEN_GOAL || ahead_len >= AHEAD_LEN_MAX {
                break;
            }
        }
        request
    }

    /// Processes the answer to the last request. It may cover only the first commands; the others
    /// are sent again.
    pub(crate) fn take_replies(&mut self, mut answer: &[u8], cut_at: End) -> Result<(), String> {
        for index in &self.asked {
            let collection = self.collections.get_mut(*index).ok_or(MALFORMED)?;
            let len_before = answer.len();
            collection.walk.take(&take_reply(&mut answer)?, cut_at);
            collection.read_len += len_before - answer.len();
            if answer.is_empty() {
                break;
            }
        }
        Ok(())
    }

    /// Processes an answer to `cut values`. Keeps all encoded keys, and those other keys that begin
    /// with `prefix`.
    pub(crate) fn take_keys(&mut self, mut answer: &[u8], prefix: &[u8]) -> Result<(), String> {
        use Reply::{Array, Bulk, Integer, Simple};
        while !answer.is_empty() {
            let items = match take_reply(&mut answer)? {
                Array(items) => items,
                Bulk(body) => {
                    self.bodies.push(body);
                    continue;
                }
                _ => return Err(MALFORMED.into()),
            };
            let [Integer(slot), Integer(database), Bulk(key), Integer(end_ms), has_deadlines, held] =
                &*items
            else {
                return Err(MALFORMED.into());
            };
            let database = u8::try_from(*database).or(Err(MALFORMED))?;
            let end = u64::try_from(*end_ms).ok().map(End);
            let unreadable =
                |why| format!("key {} cannot be read: {why}", shown_key(database, key));
            match held {
                _ if !key.starts_with(prefix) => {}
                Bulk(value) => self.whole.push_back(Piece {
                    rows: vec![vec![value.to_vec()]],
                    ..Piece::new(database, key.to_vec(), end, Part::String)
                }),
                Simple(b"none") => {}
                Simple(name) => {
                    let walk = Walk::new(database, key, &String::from_utf8_lossy(name), end);
                    let mut walk =
                        walk.ok_or_else(|| unreadable("its type is unknown".to_owned()))?;
                    if *has_deadlines == Integer(0) {
                        walk.skip_deadlines();
                    }
                    self.collections.push_back(Collection {
                        slot: *slot,
                        database,
                        walk,
                        read_len: 0,
                    });
                }
                other => return Err(unreadable(error_of(other).ok_or(MALFORMED)?)),
            }
        }
        Ok(())
    }
}

fn take_reply<'a>(answer: &mut &'a [u8]) -> Result<Reply<'a>, &'static str> {
    let (reply, len) = read_reply(answer).ok().flatten().ok_or(MALFORMED)?;
    *answer = answer.get(len..).unwrap_or_default();
    Ok(reply)
}
