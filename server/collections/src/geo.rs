//! Places on the earth as scores of a sorted set, with the numbers of Redis.
//!
//! A score is a geohash: longitude and latitude are each scaled to 26 bits, and their bits alternate. So a cell of any
//! coarser grid is one range of scores. A search reads the cell of its centre and up to eight neighbours, in a grid
//! that is coarse enough for them to cover its area.

use std::ops::Range;

/// Bits of each coordinate in a score.
const BITS: u32 = 26;
const LONGITUDE_MAX: f64 = 180.0;
/// The limit of the Web Mercator projection.
const LATITUDE_MAX: f64 = 85.051_128_78;
/// In metres.
const EARTH_RADIUS: f64 = 6_372_797.560_856;
/// Half of the equator in the Mercator projection, in metres.
const HALF_EQUATOR: f64 = 20_037_726.37;
const RADIANS_PER_DEGREE: f64 = std::f64::consts::PI / 180.0;

/// A place, in degrees.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Point {
    /// From -180 to 180.
    pub longitude: f64,
    /// From -85.05112878 to 85.05112878.
    pub latitude: f64,
}

/// A cell of the grid with 2^`bits` columns and rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Cell {
    column: u32,
    row: u32,
    bits: u32,
}

impl Cell {
    /// The cell of a point, in a grid whose rows reach to `latitude_max`.
    fn of(point: Point, bits: u32, latitude_max: f64) -> Self {
        let scale = |degrees: f64, max: f64| {
            ((degrees + max) / (2.0 * max) * f64::from(1_u32 << bits)) as u32
        };
        let column = scale(point.longitude, LONGITUDE_MAX);
        Self { column, row: scale(point.latitude, latitude_max), bits }
    }

    fn hash(self) -> u64 {
        let spread =
            |bits: u32| (0..32).map(|at| u64::from(bits >> at & 1) << (2 * at)).sum::<u64>();
        spread(self.column) << 1 | spread(self.row)
    }

    /// The south-western and the north-eastern corner.
    fn corners(self) -> [Point; 2] {
        let degrees = |line: u32, max: f64| {
            f64::from(line) / f64::from(1_u32 << self.bits) * (2.0 * max) - max
        };
        [0, 1].map(|add| Point {
            longitude: degrees(self.column.wrapping_add(add), LONGITUDE_MAX),
            latitude: degrees(self.row.wrapping_add(add), LATITUDE_MAX),
        })
    }

    /// A neighbour. The grid wraps around in both directions.
    fn moved(self, east: i32, north: i32) -> Self {
        let add = |line: u32, steps| line.wrapping_add_signed(steps) % (1 << self.bits);
        Self { column: add(self.column, east), row: add(self.row, north), ..self }
    }

    fn scores(self) -> Range<f64> {
        let score = |hash: u64| (hash << (2 * (BITS - self.bits))) as f64;
        score(self.hash())..score(self.hash() + 1)
    }
}

/// Packs the even bits of a number.
fn even_bits(number: u64) -> u32 {
    let masks = [
        0x3333_3333_3333_3333,
        0x0f0f_0f0f_0f0f_0f0f,
        0x00ff_00ff_00ff_00ff,
        0x0000_ffff_0000_ffff,
        0x0000_0000_ffff_ffff,
    ];
    let pack = |bits: u64, (step, mask): (usize, &u64)| (bits | bits >> (1 << step)) & mask;
    masks.iter().enumerate().fold(number & 0x5555_5555_5555_5555, pack) as u32
}

impl Point {
    /// Returns `None` if a coordinate is out of range.
    pub fn new(longitude: f64, latitude: f64) -> Option<Self> {
        let is_valid = longitude.abs() <= LONGITUDE_MAX && latitude.abs() <= LATITUDE_MAX;
        is_valid.then_some(Self { longitude, latitude })
    }

    /// The centre of the cell that a score names. Any number gives a valid point.
    pub fn of_score(score: f64) -> Self {
        let hash = if score < 0.0 { score as i64 as u64 } else { score as u64 };
        let cell = Cell { column: even_bits(hash >> 1), row: even_bits(hash), bits: BITS };
        let [low, high] = cell.corners();
        let middle = |low: f64, high: f64, max: f64| ((low + high) / 2.0).clamp(-max, max);
        Self {
            longitude: middle(low.longitude, high.longitude, LONGITUDE_MAX),
            latitude: middle(low.latitude, high.latitude, LATITUDE_MAX),
        }
    }

    /// The score in a sorted set.
    pub fn score(self) -> f64 {
        Cell::of(self, BITS, LATITUDE_MAX).hash() as f64
    }

    /// The standard geohash, whose latitudes reach to the poles. The last character is always `0`.
    pub fn geohash(self) -> [u8; 11] {
        let hash = Cell::of(self, BITS, 90.0).hash();
        let digit = |at: usize| if at < 10 { (hash >> (47 - 5 * at)) as usize % 32 } else { 0 };
        std::array::from_fn(|at| b"0123456789bcdefghjkmnpqrstuvwxyz"[digit(at)])
    }

    /// The distance in metres on a sphere, by the haversine formula.
    pub fn distance(self, other: Self) -> f64 {
        let radians = |degrees: f64| degrees * RADIANS_PER_DEGREE;
        let (from, to) = (radians(self.latitude), radians(other.latitude));
        let east = ((radians(other.longitude) - radians(self.longitude)) / 2.0).sin();
        if east == 0.0 {
            return EARTH_RADIUS * (to - from).abs();
        }
        let north = ((to - from) / 2.0).sin();
        let haversine = north * north + from.cos() * to.cos() * east * east;
        2.0 * EARTH_RADIUS * haversine.sqrt().min(1.0).asin()
    }
}

/// The shape of a search, in metres.
#[derive(Debug, Clone, Copy, PartialEq)]
#[expect(missing_docs, reason = "the names describe the variants")]
pub enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

impl Shape {
    /// Returns the distance of `point` from `centre`, if it lies in the shape around `centre`.
    pub fn distance_within(self, centre: Point, point: Point) -> Option<f64> {
        match self {
            Self::Circle { radius } => Some(centre.distance(point)).filter(|far| *far <= radius),
            Self::Box { width, height } => {
                let corner = Point { longitude: centre.longitude, ..point };
                let is_within = corner.distance(centre) <= height / 2.0
                    && point.distance(corner) <= width / 2.0;
                is_within.then(|| centre.distance(point))
            }
        }
    }

    /// The ranges of scores that a search around `centre` reads, in the order of Redis.
    pub fn score_ranges(self, centre: Point) -> Vec<Range<f64>> {
        let (east, north, reach) = match self {
            Self::Circle { radius } => (radius, radius, radius),
            Self::Box { width, height } => {
                (width / 2.0, height / 2.0, (width / 2.0).hypot(height / 2.0))
            }
        };
        let latitudes = north / EARTH_RADIUS / RADIANS_PER_DEGREE;
        // A metre spans most degrees on the side of the nearer pole.
        let polar = (centre.latitude.abs() + latitudes) * RADIANS_PER_DEGREE;
        let longitudes = east / EARTH_RADIUS / polar.cos() / RADIANS_PER_DEGREE;
        let [low, high] = [-1.0, 1.0].map(|sign| Point {
            longitude: centre.longitude + sign * longitudes,
            latitude: centre.latitude + sign * latitudes,
        });

        let mut cell = Cell::of(centre, grid_bits(reach, centre.latitude), LATITUDE_MAX);
        let is_too_fine = cell.moved(0, 1).corners()[1].latitude < high.latitude
            || cell.moved(0, -1).corners()[0].latitude > low.latitude
            || cell.moved(1, 0).corners()[1].longitude < high.longitude
            || cell.moved(-1, 0).corners()[0].longitude > low.longitude;
        if is_too_fine && cell.bits > 1 {
            cell = Cell::of(centre, cell.bits - 1, LATITUDE_MAX);
        }

        let [from, to] = cell.corners();
        let is_beyond = |east: i32, north: i32| {
            north < 0 && from.latitude < low.latitude
                || north > 0 && to.latitude > high.latitude
                || east < 0 && from.longitude < low.longitude
                || east > 0 && to.longitude > high.longitude
        };
        let mut ranges = vec![cell.scores()];
        for (east, north) in [(0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)]
        {
            let scores = cell.moved(east, north).scores();
            if (cell.bits == 1 || !is_beyond(east, north)) && !ranges.contains(&scores) {
                ranges.push(scores);
            }
        }
        ranges
    }
}

/// The bits of a grid whose cells are wider than `reach` metres.
fn grid_bits(reach: f64, latitude: f64) -> u32 {
    let doublings = (0..32).take_while(|times| reach * 2_f64.powi(*times) < HALF_EQUATOR).count();
    // Cells are narrower near the poles.
    let polar = u32::from(latitude.abs() > 66.0) + u32::from(latitude.abs() > 80.0);
    (doublings as u32).saturating_sub(1 + polar).clamp(1, BITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are from Redis 7.2.
    #[test]
    fn scores_hashes_and_distances_are_those_of_redis() {
        let palermo = Point::new(13.361_389, 38.115_556).unwrap().score();
        let catania = Point::new(15.087_269, 37.502_669).unwrap().score();
        assert_eq!((palermo, catania), (3_479_099_956_230_698.0, 3_479_447_370_796_909.0));
        let (palermo, catania) = (Point::of_score(palermo), Point::of_score(catania));
        assert_eq!(format!("{:.17}", palermo.longitude), "13.36138933897018433");
        assert_eq!(&palermo.geohash(), b"sqc8b49rny0");
        assert_eq!(format!("{:.4}", palermo.distance(catania)), "166274.1516");
        assert_eq!(Point::new(0.0, 86.0), None);
    }

    #[test]
    fn a_search_reads_each_point_of_its_shape_once() {
        let mut found = 0;
        for (longitude, latitude) in [(0.0, 0.0), (179.9, 40.0), (-179.99, -55.0), (12.3, 69.0)] {
            let centre = Point { longitude, latitude };
            for size in [30.0, 9_000.0, 400_000.0, 30_000_000.0] {
                let degrees = f64::min(size / 400_000.0, 17.0);
                let points = (0..441).filter_map(|at| {
                    let east = longitude + f64::from(at % 21 - 10) * degrees;
                    let north = latitude + f64::from(at / 21 - 10) * degrees / 2.0;
                    Point::new((east + 540.0) % 360.0 - 180.0, north).map(Point::score)
                });
                for shape in
                    [Shape::Circle { radius: size }, Shape::Box { width: size, height: size }]
                {
                    let ranges = shape.score_ranges(centre);
                    let is_within = |score: &f64| {
                        shape.distance_within(centre, Point::of_score(*score)).is_some()
                    };
                    for score in points.clone().filter(is_within) {
                        let reads = ranges.iter().filter(|range| range.contains(&score)).count();
                        assert_eq!(reads, 1, "{shape:?} around {centre:?}: {score}");
                        found += 1;
                    }
                }
            }
        }
        assert!(found > 2000, "{found}");
    }
}
