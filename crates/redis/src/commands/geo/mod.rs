//! Geo commands. As in Redis, they work on sorted sets whose scores encode places on the earth.
//!
//! | file | what it does |
//! |---|---|
//! | `mod` | adds places and reads single ones |
//! | `query` | parses the arguments of a search |
//! | `search` | finds the places in an area, and replies with them or stores them |
//!
//! **Owns** no state.
//!
//! **May call** `members/`, the crate `collections` for the stored form, and `search::grid`, which
//! turns places into scores, and areas into ranges of scores.

mod query;
mod search;

use ::search::grid::{self, Point};
use collections::collection::Database;
use collections::collection::Kind::SortedSet;
use query::Form::{AroundMember, AroundPoint, Search, SearchStore};
use resp::Writer;
use search::search;

use super::members::algebra::store_use;
use super::members::score_text;
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, MovableKeys, ReadOnly, Write};
use crate::base::flag::Group;
use crate::call::Call;
use crate::command::Run::Collections;
use crate::command::{Command, KeyUse, command};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("geoadd", -5, &[Write, DenyOom], (1, 1, 1), Collections(add), Group::Geo.since("3.2.0"), "Adds places to a sorted set, or moves them").only_writes().events(|it| it.own("zadd")),
    command("geodist", -4, &[ReadOnly], (1, 1, 1), Collections(distance), Group::Geo.since("3.2.0"), "Returns the distance between two places"),
    command("geohash", -2, &[ReadOnly], (1, 1, 1), Collections(geohashes), Group::Geo.since("3.2.0"), "Returns the geohashes of places"),
    command("geopos", -2, &[ReadOnly], (1, 1, 1), Collections(positions), Group::Geo.since("3.2.0"), "Returns the coordinates of places"),
    command("georadius", -6, &[Write, DenyOom, MovableKeys], (1, 1, 1), Collections(|call, db, out| search(call, db, out, AroundPoint)), Group::Geo.since("3.2.0"), "Returns or stores the places near a point").more_keys(|call| AroundPoint.target(call)).key_use(radius_use).events(|it| it.replaced("georadiusstore")),
    command("georadius_ro", -6, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| search(call, db, out, AroundPoint)), Group::Geo.since("3.2.10"), "Returns the places near a point"),
    command("georadiusbymember", -5, &[Write, DenyOom, MovableKeys], (1, 1, 1), Collections(|call, db, out| search(call, db, out, AroundMember)), Group::Geo.since("3.2.0"), "Returns or stores the places near another").more_keys(|call| AroundMember.target(call)).key_use(radius_use).events(|it| it.replaced("georadiusstore")),
    command("georadiusbymember_ro", -5, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| search(call, db, out, AroundMember)), Group::Geo.since("3.2.10"), "Returns the places near another"),
    command("geosearch", -7, &[ReadOnly], (1, 1, 1), Collections(|call, db, out| search(call, db, out, Search)), Group::Geo.since("6.2.0"), "Returns the places in a circle or a box"),
    command("geosearchstore", -8, &[Write, DenyOom], (1, 2, 1), Collections(|call, db, out| search(call, db, out, SearchStore)), Group::Geo.since("6.2.0"), "Stores the places in a circle or a box").key_use(store_use).stores(),
];

/// Returns the permission for a key of `GEORADIUS`, which reads its first key and stores into its
/// second.
fn radius_use(_: &Call<'_>, index: usize) -> KeyUse {
    if index == 0 { KeyUse::Read } else { KeyUse::Write }
}

/// Parses the longitude at `index`, and the latitude that follows.
fn parse_point(call: &Call<'_>, index: usize) -> Outcome<Point> {
    let longitude = score_text::parse(call.arg(index))?;
    let latitude = score_text::parse(call.arg(index + 1))?;
    let point = Point { longitude, latitude };
    if !point.is_on_map() {
        let text = format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}");
        return Err(text.into());
    }
    Ok(point)
}

/// Parses the unit at `index`, and returns its length in metres.
fn parse_unit(call: &Call<'_>, index: usize) -> Outcome<f64> {
    grid::unit_m(call.arg(index))
        .ok_or("ERR unsupported unit provided. please use M, KM, FT, MI".into())
}

fn write_distance(distance: f64, out: &mut Writer<'_>) {
    out.bulk(format!("{:.4}", (distance * 1e4).round_ties_even() / 1e4));
}

fn write_point(point: Point, out: &mut Writer<'_>) {
    out.array(2);
    for degrees in [point.longitude, point.latitude] {
        out.double(format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.'));
    }
}

/// `GEOADD key [NX | XX] [CH] longitude latitude member …`.
fn add(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let names = ["nx", "xx", "ch"];
    let is_option = |index: &usize| names.iter().any(|name| call.is(*index, name));
    let start = 2 + (2..call.args.len()).take_while(is_option).count();
    let [only_adds, only_moves, counts_moves] =
        names.map(|name| (2..start).any(|index| call.is(index, name)));
    let rest_count = call.args.len() - start;
    if rest_count == 0 || !rest_count.is_multiple_of(3) || only_adds && only_moves {
        return Err(Failure::SYNTAX);
    }
    let place = |index| Ok((parse_point(call, index)?.score(), call.arg(index + 2)));
    let places: Vec<_> = (start..call.args.len()).step_by(3).map(place).collect::<Outcome<_>>()?;
    let mut set = db.open(call.key(), SortedSet)?;
    let mut counted = 0;
    for (score, member) in places {
        let old = set.score_of(member);
        let is_refused = if old.is_some() { only_adds } else { only_moves };
        if !is_refused && old != Some(score) {
            set.put_score(member, score);
            counted += usize::from(old.is_none() || counts_moves);
        }
    }
    out.integer(count(counted));
    db.save(set)
}

/// `GEODIST key member member [unit]`.
fn distance(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let unit_m = match call.args.len() {
        4 => 1.0,
        5 => parse_unit(call, 4)?,
        _ => return Err(Failure::SYNTAX),
    };
    let set = db.open(call.key(), SortedSet)?;
    match [2, 3].map(|index| set.score_of(call.arg(index)).map(Point::of_score)) {
        [Some(from), Some(to)] => write_distance(from.distance_m(to) / unit_m, out),
        _ => out.null(),
    }
    Ok(())
}

/// Replies with an array, calling `write` for each member's place.
fn each_place(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    write: fn(Option<Point>, &mut Writer<'_>),
) -> Outcome<()> {
    let set = db.open(call.key(), SortedSet)?;
    let members = call.args_from(2);
    out.array(members.len());
    for member in members {
        let begin = out.written_len();
        write(set.score_of(member).map(Point::of_score), out);
        db.collect(out.written_len() - begin)?;
    }
    Ok(())
}

fn geohashes(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    each_place(call, db, out, |point, out| match point {
        Some(point) => out.bulk(point.geohash()),
        None => out.null(),
    })
}

fn positions(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    each_place(call, db, out, |point, out| match point {
        Some(point) => write_point(point, out),
        None => out.null_array(),
    })
}
