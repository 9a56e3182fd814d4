//! Geohashing: points on the earth, their scores, and the cells that a search reads. `GEO` fields
//! and the geo commands both use this file.
//!
//! A *cell* is one of 4^level rectangles into which the map is divided. A cell's number interleaves
//! the bits of its row and its column, and a point's score is the number of its cell on level 26.
//! So the points of any cell form one range of scores. The constants and the choice of cells are
//! Redis's, because they determine scores, distances and the order of an unsorted reply.

use std::ops::Range;

/// The level of the cells whose numbers are scores. A score then has 52 bits, and fits into a
/// float.
const SCORE_LEVEL: u32 = 26;

const LONGITUDE_MAX: f64 = 180.0;

/// The latitude at which the square map of Web Mercator (EPSG:3857) ends.
const LATITUDE_MAX: f64 = 85.051_128_78;

const EARTH_RADIUS_M: f64 = 6_372_797.560_856;

/// Half the width of the Web Mercator map.
const MAP_RADIUS_M: f64 = 20_037_726.37;

const RADIANS_PER_DEGREE: f64 = std::f64::consts::PI / 180.0;

/// Cells are narrower beyond each of these latitudes, so a search there uses larger cells.
const HIGH_LATITUDES: [f64; 2] = [66.0, 80.0];

/// The offsets east and north from a search's own cell to each cell that it reads, in reading
/// order.
const NEIGHBOURS: [(i32, i32); 9] =
    [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

const GEOHASH_LETTERS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";

/// Each unit of length, with its size in metres.
const UNITS: [(&str, f64); 4] = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];

/// A point on the earth, in degrees.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Point {
    /// Degrees east.
    pub longitude: f64,
    /// Degrees north.
    pub latitude: f64,
}

/// The area of a search, around its centre.
#[derive(Clone, Copy, Debug)]
pub enum Shape {
    /// All points within a distance of the centre.
    Circle {
        /// The radius in metres.
        radius_m: f64,
    },
    /// A rectangle.
    Box {
        /// The size from west to east.
        width_m: f64,
        /// The size from south to north.
        height_m: f64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cell {
    column: u32,
    row: u32,
    level: u32,
}

/// A rectangle, by its south-western and north-eastern corners.
struct Bounds {
    min: Point,
    max: Point,
}

/// Returns the size in metres of a unit of length, such as `km`.
#[must_use]
pub fn unit_m(name: &[u8]) -> Option<f64> {
    let found = UNITS.iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()));
    found.map(|(_, unit_m)| *unit_m)
}

/// Divides the range from `-max` to `max` into 2^level equal parts, and returns the part that
/// contains a coordinate.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is 2^26 at most")]
fn part_of(degrees: f64, max: f64, level: u32) -> u32 {
    ((degrees + max) / (2.0 * max) * f64::from(1_u32 << level)) as u32
}

/// Returns the coordinate at which a part from `part_of` begins.
fn start_of(part: u32, max: f64, level: u32) -> f64 {
    -max + f64::from(part) / f64::from(1_u32 << level) * (2.0 * max)
}

impl Cell {
    fn of(point: Point, level: u32) -> Self {
        let column = part_of(point.longitude, LONGITUDE_MAX, level);
        Self { column, row: part_of(point.latitude, LATITUDE_MAX, level), level }
    }

    fn of_score(score: u64) -> Self {
        let every_other = |bits: u64| {
            (0..u32::BITS).fold(0, |half, at| half | u32::from(bits >> (2 * at) & 1 == 1) << at)
        };
        Self { column: every_other(score >> 1), row: every_other(score), level: SCORE_LEVEL }
    }

    fn number(self) -> u64 {
        let spread = |half: u32| {
            (0..u32::BITS).fold(0, |bits, at| bits | u64::from(half >> at & 1) << (2 * at))
        };
        spread(self.column) << 1 | spread(self.row)
    }

    fn scores(self) -> Range<u64> {
        let shift = 2 * (SCORE_LEVEL - self.level);
        self.number() << shift..(self.number() + 1) << shift
    }

    fn bounds(self) -> Bounds {
        let corner = |more: u32| Point {
            longitude: start_of(self.column.wrapping_add(more), LONGITUDE_MAX, self.level),
            latitude: start_of(self.row.wrapping_add(more), LATITUDE_MAX, self.level),
        };
        Bounds { min: corner(0), max: corner(1) }
    }

    /// Returns the cell at this offset. The map wraps around at its edges.
    fn moved(self, east: i32, north: i32) -> Self {
        let moved = |part: u32, step: i32| match step {
            0 => part,
            _ => part.wrapping_add_signed(step) % (1 << self.level),
        };
        Self { column: moved(self.column, east), row: moved(self.row, north), ..self }
    }
}

impl Point {
    /// Parses the value of a `GEO` field: a longitude, a comma or a space, and a latitude.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let (longitude, latitude) = str::from_utf8(text).ok()?.split_once([',', ' '])?;
        let longitude = longitude.parse().ok()?;
        let latitude = latitude.trim_start().parse().ok()?;
        Some(Self { longitude, latitude }).filter(|point| point.is_on_map())
    }

    /// Returns whether the point lies within the map's bounds.
    pub fn is_on_map(self) -> bool {
        self.longitude.abs() <= LONGITUDE_MAX && self.latitude.abs() <= LATITUDE_MAX
    }

    /// Returns the middle of a score's cell.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "any score will do")]
    pub fn of_score(score: f64) -> Self {
        let Bounds { min, max } = Cell::of_score(score as u64).bounds();
        Self {
            longitude: min.longitude.midpoint(max.longitude).min(LONGITUDE_MAX),
            latitude: min.latitude.midpoint(max.latitude).min(LATITUDE_MAX),
        }
    }

    /// Returns the score under which the point is stored.
    pub fn score(self) -> f64 {
        Cell::of(self, SCORE_LEVEL).number() as f64
    }

    /// Returns the point's standard geohash, whose map reaches the poles. The last of its 11
    /// letters is `0`.
    pub fn geohash(self) -> Vec<u8> {
        let row = part_of(self.latitude, 90.0, SCORE_LEVEL);
        let bits = Cell { row, ..Cell::of(self, SCORE_LEVEL) }.number();
        let indexes = (1..=10).map(|place| (bits >> (52 - 5 * place) & 31) as usize);
        indexes.chain([0]).filter_map(|index| GEOHASH_LETTERS.get(index).copied()).collect()
    }

    fn radians(self) -> (f64, f64) {
        (self.longitude * RADIANS_PER_DEGREE, self.latitude * RADIANS_PER_DEGREE)
    }

    /// Returns the distance on a sphere, by the haversine formula.
    pub fn distance_m(self, other: Self) -> f64 {
        let (own_longitude, own_latitude) = self.radians();
        let (longitude, latitude) = other.radians();
        let across = ((longitude - own_longitude) / 2.0).sin();
        if across == 0.0 {
            return EARTH_RADIUS_M * (latitude - own_latitude).abs();
        }
        let along = ((latitude - own_latitude) / 2.0).sin();
        let haversine = along * along + own_latitude.cos() * latitude.cos() * across * across;
        2.0 * EARTH_RADIUS_M * haversine.sqrt().asin()
    }
}

impl Shape {
    /// Returns a point's distance from the centre, if the point lies inside the shape.
    pub fn distance_inside(self, centre: Point, point: Point) -> Option<f64> {
        let distance_m = centre.distance_m(point);
        let is_inside = match self {
            Self::Circle { radius_m } => distance_m <= radius_m,
            Self::Box { width_m, height_m } => {
                let corner = Point { longitude: centre.longitude, ..point };
                centre.distance_m(corner) <= height_m / 2.0
                    && point.distance_m(corner) <= width_m / 2.0
            }
        };
        is_inside.then_some(distance_m)
    }

    fn bounds(self, centre: Point) -> Bounds {
        let (east_m, north_m) = match self {
            Self::Circle { radius_m } => (radius_m, radius_m),
            Self::Box { width_m, height_m } => (width_m / 2.0, height_m / 2.0),
        };
        let Point { longitude, latitude } = centre;
        let north = north_m / EARTH_RADIUS_M / RADIANS_PER_DEGREE;
        // The shape spans the most degrees of longitude on its side towards the pole.
        let widest_at = if latitude < 0.0 { latitude - north } else { latitude + north };
        let east =
            east_m / EARTH_RADIUS_M / (widest_at * RADIANS_PER_DEGREE).cos() / RADIANS_PER_DEGREE;
        Bounds {
            min: Point { longitude: longitude - east, latitude: latitude - north },
            max: Point { longitude: longitude + east, latitude: latitude + north },
        }
    }

    /// Returns the level on which nine cells usually cover the shape.
    fn level(self, centre: Point) -> u32 {
        let radius_m = match self {
            Self::Circle { radius_m } => radius_m,
            Self::Box { width_m, height_m } => (width_m / 2.0).hypot(height_m / 2.0),
        };
        let doubled = std::iter::successors(Some(radius_m), |it| Some(it * 2.0));
        let doubling_count = doubled.take(64).take_while(|it| *it < MAP_RADIUS_M).count();
        let high_count = HIGH_LATITUDES.iter().filter(|it| centre.latitude.abs() > **it).count();
        let level = u32::try_from(doubling_count.saturating_sub(1 + high_count));
        level.unwrap_or(SCORE_LEVEL).clamp(1, SCORE_LEVEL)
    }

    /// Returns whether the shape comes so near a pole that [`Self::score_ranges`] may miss points,
    /// as Redis's geo commands do.
    pub(crate) fn is_polar(self, centre: Point) -> bool {
        let Bounds { min, max } = self.bounds(centre);
        let [_, highest] = HIGH_LATITUDES;
        min.latitude < -highest || max.latitude > highest
    }

    /// Returns the ranges of scores that contain the shape's points.
    pub fn score_ranges(self, centre: Point) -> Vec<Range<u64>> {
        let Bounds { min, max } = self.bounds(centre);
        let mut own = Cell::of(centre, self.level(centre));
        let is_too_small = own.moved(0, 1).bounds().max.latitude < max.latitude
            || own.moved(0, -1).bounds().min.latitude > min.latitude
            || own.moved(1, 0).bounds().max.longitude < max.longitude
            || own.moved(-1, 0).bounds().min.longitude > min.longitude;
        if is_too_small && own.level > 1 {
            own = Cell::of(centre, own.level - 1);
        }
        let inner = own.bounds();
        let mut ranges = Vec::new();
        for (east, north) in NEIGHBOURS {
            let is_out_of_reach = north < 0 && inner.min.latitude < min.latitude
                || north > 0 && inner.max.latitude > max.latitude
                || east < 0 && inner.min.longitude < min.longitude
                || east > 0 && inner.max.longitude > max.longitude;
            let scores = own.moved(east, north).scores();
            // Skip a cell that is listed already: on level 1, both ways around the map lead to the
            // same cell.
            if (own.level == 1 || !is_out_of_reach) && !ranges.contains(&scores) {
                ranges.push(scores);
            }
        }
        ranges
    }
}
