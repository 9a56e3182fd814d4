//! Parses the arguments of `GEOSEARCH`, `GEORADIUS` and related commands. Errors are checked in the
//! same order as in Redis.

use std::ops::Range;

use collections::collection::Collection;
use collections::tree::Order;
use search::grid::{Point, Shape};

use super::{parse_point, parse_unit};
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::Call;
use crate::commands::members::score_text;

/// The layout of a command's arguments, which determines where the centre and the shape are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// `key longitude latitude radius unit`, and options.
    AroundPoint,
    /// `key member radius unit`, and options.
    AroundMember,
    /// `key`, and options.
    Search,
    /// `target key`, and options.
    SearchStore,
}

/// A shape, and the length in metres of the unit in which it was given.
#[derive(Clone, Copy, Debug)]
pub(super) struct Area {
    pub(super) shape: Shape,
    pub(super) unit_m: f64,
}

/// The parameters of a search.
#[derive(Debug, Default)]
pub(super) struct Query {
    /// The centre of the search. If the key is missing, the centre and the area may be `None`.
    pub(super) centre: Option<Point>,
    pub(super) area: Option<Area>,
    pub(super) order: Option<Order>,
    pub(super) count_max: Option<usize>,
    /// Whether the search may stop at the first places that it finds, although nearer ones may
    /// exist (`ANY`).
    pub(super) takes_any: bool,
    pub(super) shows_distance: bool,
    pub(super) shows_score: bool,
    pub(super) shows_point: bool,
    /// The position of the key in which the result is stored.
    pub(super) target: Option<usize>,
    pub(super) stores_distance: bool,
    is_from_member: bool,
    is_from_point: bool,
}

impl Form {
    /// Returns the position of the key that is searched.
    pub(super) fn source(self) -> usize {
        if self == Self::SearchStore { 2 } else { 1 }
    }

    fn first_option(self) -> usize {
        match self {
            Self::AroundPoint => 6,
            Self::AroundMember => 5,
            Self::Search | Self::SearchStore => self.source() + 1,
        }
    }

    /// Returns the position of the key after the last `STORE` or `STOREDIST`, if there is one.
    pub(super) fn target(self, call: &Call<'_>) -> Range<usize> {
        let mut target = 0..0;
        let mut index = self.first_option();
        while index < call.args.len() {
            if call.is_option(index, "store") || call.is_option(index, "storedist") {
                index += 1;
                target = index..index + 1;
            }
            index += 1;
        }
        target
    }
}

fn parse_length(call: &Call<'_>, index: usize, name: &str) -> Outcome<f64> {
    score_text::parse(call.arg(index)).map_err(|_general| format!("ERR need numeric {name}").into())
}

fn parse_circle(call: &Call<'_>, index: usize) -> Outcome<Area> {
    let radius = parse_length(call, index, "radius")?;
    if radius < 0.0 {
        return Err("ERR radius cannot be negative".into());
    }
    let unit_m = parse_unit(call, index + 1)?;
    Ok(Area { shape: Shape::Circle { radius_m: radius * unit_m }, unit_m })
}

fn parse_box(call: &Call<'_>, index: usize) -> Outcome<Area> {
    let width = parse_length(call, index, "width")?;
    let height = parse_length(call, index + 1, "height")?;
    if width < 0.0 || height < 0.0 {
        return Err("ERR height or width cannot be negative".into());
    }
    let unit_m = parse_unit(call, index + 2)?;
    Ok(Area { shape: Shape::Box { width_m: width * unit_m, height_m: height * unit_m }, unit_m })
}

fn point_of(set: &Collection<'_>, member: &[u8]) -> Outcome<Point> {
    set.score_of(member)
        .map(Point::of_score)
        .ok_or("ERR could not decode requested zset member".into())
}

impl Query {
    /// Parses the arguments of a search in `set`.
    pub(super) fn parse(call: &Call<'_>, form: Form, set: &Collection<'_>) -> Outcome<Self> {
        let mut query = Self::default();
        match form {
            Form::AroundPoint => {
                query.centre = Some(parse_point(call, 2)?);
                query.area = Some(parse_circle(call, 4)?);
            }
            Form::AroundMember if set.exists() => {
                query.centre = Some(point_of(set, call.arg(2))?);
                query.area = Some(parse_circle(call, 3)?);
            }
            Form::SearchStore => query.target = Some(1),
            Form::AroundMember | Form::Search => {}
        }
        let mut index = form.first_option();
        while index < call.args.len() {
            index += 1 + query.take_option(call, form, set, index)?;
        }
        query.check(call, form)?;
        if query.count_max.is_some() && !query.takes_any {
            query.order.get_or_insert(Order::Ascending);
        }
        Ok(query)
    }

    /// Parses the option at `index`, and returns the number of its arguments.
    fn take_option(
        &mut self,
        call: &Call<'_>,
        form: Form,
        set: &Collection<'_>,
        index: usize,
    ) -> Outcome<usize> {
        let is_search = matches!(form, Form::Search | Form::SearchStore);
        let may_name_target = !is_search && call.command.is(Flag::Write);
        let shape = self.area.map(|area| area.shape);
        let name = call.arg(index).to_ascii_lowercase();
        let next = index + 1;
        match (&*name, call.args_from(next).len()) {
            (b"withdist", _) => self.shows_distance = true,
            (b"withhash", _) => self.shows_score = true,
            (b"withcoord", _) => self.shows_point = true,
            (b"any", _) => self.takes_any = true,
            (b"asc", _) => self.order = Some(Order::Ascending),
            (b"desc", _) => self.order = Some(Order::Descending),
            (b"storedist", _) if form == Form::SearchStore => self.stores_distance = true,
            (b"count", 1..) => {
                call.integer(next)?;
                self.count_max = Some(call.at_least(next, 1, "ERR COUNT must be > 0")?);
                return Ok(1);
            }
            (b"store" | b"storedist", 1..) if may_name_target => {
                self.target = Some(next);
                self.stores_distance = name == b"storedist";
                return Ok(1);
            }
            (b"frommember", 1..) if is_search && !self.is_from_point => {
                self.is_from_member = true;
                if set.exists() {
                    self.centre = Some(point_of(set, call.arg(next))?);
                }
                return Ok(1);
            }
            (b"fromlonlat", 2..) if is_search && !self.is_from_member => {
                self.is_from_point = true;
                self.centre = Some(parse_point(call, next)?);
                return Ok(2);
            }
            (b"byradius", 2..) if is_search && !matches!(shape, Some(Shape::Box { .. })) => {
                self.area = Some(parse_circle(call, next)?);
                return Ok(2);
            }
            (b"bybox", 3..) if is_search && !matches!(shape, Some(Shape::Circle { .. })) => {
                self.area = Some(parse_box(call, next)?);
                return Ok(3);
            }
            _ => return Err(Failure::SYNTAX),
        }
        Ok(0)
    }

    /// Returns how many items the reply has for each place besides its name.
    pub(super) fn detail_count(&self) -> usize {
        [self.shows_distance, self.shows_score, self.shows_point].map(usize::from).iter().sum()
    }

    fn check(&self, call: &Call<'_>, form: Form) -> Outcome<()> {
        let is_search = matches!(form, Form::Search | Form::SearchStore);
        let name = || call.command.name.to_ascii_uppercase();
        let error = if self.target.is_some() && self.detail_count() > 0 {
            let what = if is_search { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            format!("{what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
        } else if is_search && !self.is_from_member && !self.is_from_point {
            format!("exactly one of FROMMEMBER or FROMLONLAT can be specified for {}", name())
        } else if is_search && self.area.is_none() {
            format!("exactly one of BYRADIUS and BYBOX can be specified for {}", name())
        } else if self.takes_any && self.count_max.is_none() {
            "the ANY argument requires COUNT argument".to_owned()
        } else {
            return Ok(());
        };
        Err(format!("ERR {error}").into())
    }
}
