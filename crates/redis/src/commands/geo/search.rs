//! Finds the places in an area. A search reads the members of up to nine grid cells, and keeps
//! those that lie inside the area.

use std::ops::ControlFlow;

use collections::collection::{Collection, Database, Kind};
use collections::scores;
use collections::tree::Order;
use resp::Writer;
use search::grid::Point;

use super::query::{Area, Form, Query};
use super::{write_distance, write_point};
use crate::base::failure::Outcome;
use crate::call::Call;
use crate::commands::members::algebra;

/// Maximum length of a distance, a score or a point in a reply.
const DETAIL_LEN: usize = 64;

/// A member inside the area.
struct Place {
    member: Vec<u8>,
    score: f64,
    /// The distance from the centre, in the unit of the query.
    distance: f64,
}

/// `GEOSEARCH`, `GEORADIUS` and related commands.
pub(super) fn search(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
    form: Form,
) -> Outcome<()> {
    let set = db.open(call.arg(form.source()), Kind::SortedSet)?;
    let query = Query::parse(call, form, &set)?;
    let mut places = find(&set, &query);
    match query.order {
        Some(Order::Ascending) => places.sort_by(|a, b| a.distance.total_cmp(&b.distance)),
        Some(Order::Descending) => places.sort_by(|a, b| b.distance.total_cmp(&a.distance)),
        None => {}
    }
    places.truncate(query.count_max.unwrap_or(usize::MAX));
    let Some(target) = query.target else { return reply(&places, &query, db, out) };
    let scored = |Place { member, score, distance }| {
        (member, if query.stores_distance { distance } else { score })
    };
    let members: Vec<_> = places.into_iter().map(scored).collect();
    algebra::store(db, db.create(call.arg(target), Kind::SortedSet), &members, out)
}

/// Returns the places in the query's area, cell by cell.
fn find(set: &Collection<'_>, query: &Query) -> Vec<Place> {
    let mut places = Vec::new();
    let Some((centre, Area { shape, unit_m })) = query.centre.zip(query.area) else {
        return places;
    };
    let enough_count = query.count_max.filter(|_| query.takes_any).unwrap_or(usize::MAX);
    for cell in shape.score_ranges(centre) {
        if places.len() == enough_count {
            break;
        }
        let ranks = set.rank_of(&[], cell.start as f64)..set.rank_of(&[], cell.end as f64);
        set.main.scan(ranks, Order::Ascending, |key, value| {
            let (member, score) = set.member_in(key, value);
            let score = scores::decode(score);
            if let Some(distance_m) = shape.distance_inside(centre, Point::of_score(score)) {
                set.hold_item(member.len());
                places.push(Place { member: member.into(), score, distance: distance_m / unit_m });
            }
            if places.len() < enough_count {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
    }
    places
}

fn reply(places: &[Place], query: &Query, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let detail_count = query.detail_count();
    out.array(places.len());
    for place in places {
        db.collect(place.member.len() + detail_count * DETAIL_LEN)?;
        if detail_count > 0 {
            out.array(1 + detail_count);
        }
        out.bulk(&place.member);
        if query.shows_distance {
            write_distance(place.distance, out);
        }
        if query.shows_score {
            #[allow(clippy::cast_possible_truncation, reason = "the scores of cells have 54 bits")]
            out.integer(place.score as i64);
        }
        if query.shows_point {
            write_point(Point::of_score(place.score), out);
        }
    }
    Ok(())
}
