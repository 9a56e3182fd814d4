//! Commands about all keys: `SCAN`, `KEYS`, `DBSIZE`, `RANDOMKEY`, `FLUSHALL`. They speak for the whole cluster.
//!
//! A key that has a value during a whole scan is returned, whatever is written meanwhile, and while servers join and leave. Keys that
//! the user may not read are left out.

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Arc;

use net::Replies;
use resp::parse_integer;

use super::super::client_requests::ClientRequests;
use super::key_parts::{END, Part};
use super::redis_session::RedisSession;
use super::replies::UNKNOWN;
use crate::redis::call::{Call, Failure, Outcome, Verb};
use crate::redis::glob;
use crate::redis::table::DEL_ONE;

/// Keys that `SCAN` looks at if it is not told otherwise.
const COUNT_DEFAULT: usize = 10;

/// Keys that are fetched together.
const PART_COUNT: usize = 10_000;

/// What `SCAN` returns of the keys that it finds.
#[derive(Debug, Default)]
struct Filter {
    pattern: Option<Vec<u8>>,
    /// Whether another type than strings is wanted.
    is_none: bool,
}

impl Filter {
    fn takes(&self, key: &[u8]) -> bool {
        !self.is_none && self.pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, key))
    }
}

impl RedisSession {
    pub(super) fn answer_all_keys(&mut self, verb: Verb, call: &Call<'_>, replies: &mut Replies) {
        let answered = match verb {
            Verb::Dbsize => {
                let count = self.node.key_count();
                self.writer(replies).integer(i64::try_from(count).unwrap_or(i64::MAX));
                Ok(())
            }
            Verb::Scan => self.scan(call, replies),
            Verb::Keys => self.keys(call.arg(1), replies),
            Verb::Randomkey => self.random_key(replies),
            Verb::Flushall | Verb::Flushdb => self.flush(call, replies),
            verb => unreachable!("{verb:?} is answered elsewhere"),
        };
        if let Err(Failure(text)) = answered {
            self.writer(replies).error(text.as_bytes());
        }
    }

    /// Gives all keys from a position on to `take`, part by part.
    pub(super) fn walk(
        &self,
        from: u64,
        count: usize,
        mut take: impl FnMut(Part) -> ControlFlow<()>,
    ) -> Outcome<()> {
        let mut position = from;
        while position < END {
            let part = self.node.part(position, count)?;
            position = if part.next == 0 { END } else { part.next };
            if take(part).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn scan(&self, call: &Call<'_>, replies: &mut Replies) -> Outcome<()> {
        let cursor = parse_cursor(call.arg(1)).ok_or(Failure::from("ERR invalid cursor"))?;
        let (mut filter, mut count) = (Filter::default(), COUNT_DEFAULT);
        let mut options = call.args_from(2).iter();
        while let Some(option) = options.next() {
            let value = options.next().ok_or(Failure::SYNTAX)?;
            match option.to_ascii_lowercase().as_slice() {
                b"count" => {
                    let number = parse_integer(value).ok_or(Failure::NOT_AN_INTEGER)?;
                    let number = usize::try_from(number).ok().filter(|number| *number > 0);
                    count = number.ok_or(Failure::SYNTAX)?;
                }
                b"match" => filter.pattern = Some(value.to_vec()),
                b"type" => filter.is_none = !value.eq_ignore_ascii_case(b"string"),
                _ => return Err(Failure::SYNTAX),
            }
        }
        let (mut found, mut seen_count, mut next) = (Vec::new(), 0, 0);
        self.walk(cursor, count, |part| {
            seen_count += part.keys.len();
            next = part.next;
            found.extend(
                part.keys.into_iter().filter(|key| filter.takes(key) && self.login.may_read(key)),
            );
            if seen_count >= count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        let mut writer = self.writer(replies);
        writer.array(2);
        writer.bulk(next.to_string());
        writer.array(found.len());
        found.iter().for_each(|key| writer.bulk(key));
        Ok(())
    }

    fn keys(&self, pattern: &[u8], replies: &mut Replies) -> Outcome<()> {
        let mut found = Vec::new();
        self.walk(0, PART_COUNT, |part| {
            found.extend(
                part.keys
                    .into_iter()
                    .filter(|key| glob::matches(pattern, key) && self.login.may_read(key)),
            );
            ControlFlow::Continue(())
        })?;
        let mut writer = self.writer(replies);
        writer.array(found.len());
        found.iter().for_each(|key| writer.bulk(key));
        Ok(())
    }

    fn random_key(&self, replies: &mut Replies) -> Outcome<()> {
        for from in [fastrand::u64(..END), 0] {
            let mut found = None;
            self.walk(from, 1, |mut part| {
                part.keys.retain(|key| self.login.may_read(key));
                if part.keys.is_empty() {
                    return ControlFlow::Continue(());
                }
                found = Some(part.keys.swap_remove(fastrand::usize(..part.keys.len())));
                ControlFlow::Break(())
            })?;
            if let Some(key) = found {
                self.writer(replies).bulk(key);
                return Ok(());
            }
        }
        self.writer(replies).null();
        Ok(())
    }

    /// Deletes all keys, one after the other: what others write meanwhile stays.
    fn flush(&mut self, call: &Call<'_>, replies: &mut Replies) -> Outcome<()> {
        match call.args_from(1) {
            [] => {}
            [mode] if [&b"async"[..], b"sync"].iter().any(|m| mode.eq_ignore_ascii_case(m)) => {}
            _ => return Err(Failure::SYNTAX),
        }
        let (node, cx) = (Arc::clone(&self.node), self.context());
        let mut position = 0;
        while position < END {
            let part = node.part(position, PART_COUNT)?;
            position = if part.next == 0 { END } else { part.next };
            for keys in part.keys.chunks(ClientRequests::COUNT_MAX) {
                let calls = keys.iter().map(|key| {
                    let args = vec![Cow::Borrowed(&b"del"[..]), Cow::Borrowed(key.as_slice())];
                    Call { command: &DEL_ONE, args, cx }
                });
                let answers = self.route_and_collect(calls, replies);
                if let Some(error) = answers.iter().find_map(|answer| answer.strip_prefix(b"-")) {
                    return Err(String::from_utf8_lossy(error).trim_end().to_owned().into());
                }
            }
        }
        node.wait_synced();
        if node.store.poison_cause().is_some() {
            return Err(UNKNOWN.into());
        }
        self.writer(replies).simple("OK");
        Ok(())
    }
}

/// Parses a cursor as C's `strtoul` does: no digits are 0, and a minus sign leads past the end.
fn parse_cursor(text: &[u8]) -> Option<u64> {
    match text {
        [] => Some(0),
        [b'-', digits @ ..] if digits.iter().all(u8::is_ascii_digit) => Some(END),
        text => std::str::from_utf8(text).ok()?.parse().ok(),
    }
}
