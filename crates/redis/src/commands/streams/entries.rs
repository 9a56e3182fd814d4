//! Commands that add, delete and list the entries of a stream.

use collections::collection::Database;
use collections::stream::entries::{Stream, between, first};
use collections::stream::id::Id;
use collections::tree::Order;
use resp::{Arg, Writer};

use super::limit;
use super::references::References;
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;

/// Approximate trimming (`~`) removes entries in multiples of this, the size of a stream node in
/// Redis. Most calls of `XADD` then write only the pages at the stream's end.
const TRIM_STEP: usize = 100;

/// Maximum number of entries that approximate trimming removes if there is no `LIMIT`.
const TRIM_COUNT_MAX: usize = 100 * TRIM_STEP;

/// Which entries a stream keeps when it is trimmed.
#[derive(Clone, Copy)]
enum Kept {
    Count(usize),
    From(Id),
}

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
struct Options {
    kept: Option<Kept>,
    is_rough: bool,
    count_max: Option<usize>,
    must_exist: bool,
    references: Option<References>,
    /// The position of the first argument after the options.
    end: usize,
}

/// The id that `XADD` asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Any,
    InMillisecond(u64),
    Exactly(Id),
}

impl Options {
    fn parse(call: &Call<'_>, is_adding: bool) -> Outcome<Self> {
        let mut options = Self { end: 2, ..Self::default() };
        loop {
            let index = options.end;
            options.end += if call.is_option(index, "maxlen") || call.is_option(index, "minid") {
                options.parse_kept(call, index)?
            } else if call.is_option(index, "limit") {
                call.integer(index + 1)?;
                let error = "ERR The LIMIT argument must be >= 0.";
                options.count_max = Some(call.at_least(index + 1, 0, error)?);
                2
            } else if is_adding && call.is(index, "nomkstream") {
                options.must_exist = true;
                1
            } else if let Some(references) = References::parse(call, index)
                && options.references.is_none()
            {
                options.references = Some(references);
                1
            } else {
                return Ok(options);
            };
        }
    }

    /// Parses `MAXLEN` or `MINID`, and returns the number of arguments consumed.
    fn parse_kept(&mut self, call: &Call<'_>, index: usize) -> Outcome<usize> {
        if self.kept.is_some() {
            let text = "MAXLEN and MINID options at the same time are not compatible";
            return Err(format!("ERR syntax error, {text}").into());
        }
        self.is_rough = call.is_option(index + 1, "~");
        let at = index + 1 + usize::from(self.is_rough || call.is_option(index + 1, "="));
        let error = "ERR The MAXLEN argument must be >= 0.";
        self.kept = Some(match call.is(index, "maxlen") {
            true => Kept::Count(call.integer(at).and(call.at_least(at, 0, error))?),
            false => Kept::From(Id::parse(call.arg(at))?),
        });
        Ok(at + 1 - index)
    }

    fn check(&self, is_adding: bool) -> Outcome<()> {
        let text = match (self.kept, self.count_max) {
            (None, Some(1..)) => "LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if !is_adding => "XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_rough => "LIMIT cannot be used without the special ~ option",
            _ => return Ok(()),
        };
        Err(format!("ERR syntax error, {text}").into())
    }

    /// Trims a stream, and returns the number of entries removed.
    fn trim(&self, stream: &mut Stream<'_>) -> usize {
        let mut count = match self.kept {
            None => 0,
            Some(Kept::Count(count)) => stream.len().saturating_sub(count),
            Some(Kept::From(id)) => stream.trees.main.find(&id.to_bytes()).0,
        };
        let end = if matches!(self.kept, Some(Kept::From(_))) { count } else { stream.len() };
        if self.is_rough {
            count = count.min(self.count_max.map_or(TRIM_COUNT_MAX, limit));
            count -= if count < stream.len() { count % TRIM_STEP } else { 0 };
        }
        self.references.unwrap_or_default().trim(stream, count, end)
    }
}

impl Wanted {
    fn parse(text: &[u8]) -> Outcome<Self> {
        match text.strip_suffix(b"-*").filter(|ms| !ms.contains(&b'-')) {
            _ if text == b"*" => Ok(Self::Any),
            Some(ms) => Id::parse(ms).map(|id| Self::InMillisecond(id.ms())),
            None => Id::parse(text).map(Self::Exactly),
        }
    }

    fn after(self, last: Id, now_ms: u64) -> Outcome<Id> {
        let exhausted =
            "ERR The stream has exhausted the last possible ID, unable to add more items";
        let next = last.next().ok_or(Failure::from(exhausted))?;
        match self {
            Self::Any => Ok(next.max(Id::new(now_ms, 0))),
            Self::InMillisecond(ms) if ms >= next.ms() => Ok(next.max(Id::new(ms, 0))),
            Self::Exactly(id) if id >= next => Ok(id),
            _ => Err(
                "ERR The ID specified in XADD is equal or smaller than the target stream top item"
                    .into(),
            ),
        }
    }
}

pub(super) fn xadd(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let options = Options::parse(call, true)?;
    let wanted = call.args.get(options.end).map_or(Ok(Wanted::Any), |id| Wanted::parse(id))?;
    options.check(true)?;
    let fields = call.args_from(options.end + 1);
    if fields.is_empty() || fields.len() % 2 == 1 {
        return Err(call.wrong_arity());
    }
    if wanted == Wanted::Exactly(Id::MIN) {
        return Err("ERR The ID specified in XADD must be greater than 0-0".into());
    }
    let mut stream = Stream::open(db, call.key())?;
    if options.must_exist && !stream.exists {
        out.null();
        return Ok(());
    }
    let id = wanted.after(stream.last_id, call.cx.now_ms)?;
    stream.add(id, fields, call.cx.value_len_max)?;
    if options.trim(&mut stream) > 0 {
        stream.trees.side_event = Some("xtrim");
    }
    id.write(out);
    stream.save(db)
}

pub(super) fn xtrim(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let options = Options::parse(call, false)?;
    if options.end < call.args.len() {
        return Err(Failure::SYNTAX);
    }
    options.check(false)?;
    let mut stream = Stream::open(db, call.key())?;
    out.integer(count(options.trim(&mut stream)));
    stream.save(db)
}

pub(super) fn parse_ids(args: &[Arg<'_>]) -> Outcome<Vec<Id>> {
    args.iter().map(|arg| Id::parse(arg)).collect()
}

pub(super) fn xdel(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut stream = Stream::open(db, call.key())?;
    let mut ids = if stream.exists { parse_ids(call.args_from(2))? } else { Vec::new() };
    ids.retain(|id| stream.trees.main.remove(&id.to_bytes()).is_some());
    out.integer(count(ids.len()));
    stream.deleted_id = ids.into_iter().fold(stream.deleted_id, Id::max);
    stream.save(db)
}

pub(super) fn xlen(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    Stream::open(db, call.key()).map(|stream| out.integer(count(stream.len())))
}

pub(super) fn xrange(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    order: Order,
) -> Outcome<()> {
    let (start, end) = if order == Order::Ascending { (2, 3) } else { (3, 2) };
    let (ids, mut count) = (Id::parse_range(call.arg(start), call.arg(end))?, usize::MAX);
    for index in (4..call.args.len()).step_by(2) {
        count = call
            .is_option(index, "count")
            .then(|| call.clamped(index + 1))
            .ok_or(Failure::SYNTAX)??;
    }
    let stream = Stream::open(db, call.key())?;
    let all = between(&stream.trees.main, &[], ids);
    match order {
        _ if count == 0 && stream.exists => out.null_array(),
        Order::Ascending => stream.write_entries(first(all, count), order, out),
        Order::Descending => {
            stream.write_entries(all.end - all.len().min(count)..all.end, order, out)
        }
    }
    Ok(())
}

pub(super) fn xsetid(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (id, mut added_count, mut deleted_id) = (Id::parse(call.arg(2))?, None, Id::MIN);
    let too_small =
        |what, than| format!("ERR The {what} specified in XSETID is smaller than the {than}");
    for index in (3..call.args.len()).step_by(2) {
        if call.is_option(index, "entriesadded") {
            call.integer(index + 1)?;
            added_count =
                Some(call.at_least(index + 1, 0, "ERR entries_added must be positive")?);
        } else if call.is_option(index, "maxdeletedid") {
            deleted_id = Id::parse(call.arg(index + 1))?;
        } else {
            return Err(Failure::SYNTAX);
        }
        if id < deleted_id {
            return Err(too_small("ID", "provided max_deleted_entry_id").into());
        }
    }
    let mut stream = Stream::open_existing(db, call.key())?;
    if id < stream.deleted_id {
        return Err(
            "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id".into()
        );
    }
    if stream.id_at(stream.len().saturating_sub(1)) > Some(id) {
        return Err(too_small("ID", "target stream top item").into());
    }
    if added_count.is_some_and(|count| count < stream.len()) {
        return Err(too_small("entries_added", "target stream length").into());
    }
    stream.last_id = id;
    stream.added_count = added_count.map_or(stream.added_count, |count| count as u64);
    stream.deleted_id = if deleted_id == Id::MIN { stream.deleted_id } else { deleted_id };
    out.simple("OK");
    stream.save(db)
}
