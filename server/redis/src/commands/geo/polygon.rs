//! The area of `BYPOLYGON`. Its edges are straight in degrees of longitude and latitude.

use super::point;
use crate::commands::CommandError;
use crate::commands::options::integer;
use crate::error::{refusal, refuse};
use slotcask_collections::geo::{Point, Shape};
use slotcask_resp::Arguments;

/// At least three vertices.
#[derive(Debug)]
pub struct Polygon(pub Vec<Point>);

impl Polygon {
    /// Parses `count longitude latitude ...`.
    pub fn parse(arguments: Arguments<'_>, at: usize) -> Result<Self, CommandError> {
        let count =
            integer(arguments.get(at)).map_err(|_| refusal("invalid number of vertices"))?;
        if count < 3 || count as usize > (arguments.len() - at - 1) / 2 {
            return refuse("GEOSEARCH BYPOLYGON must have at least 3 vertices");
        }
        (0..count as usize)
            .map(|index| point(arguments, at + 1 + 2 * index))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// The mean of the vertices on the sphere. Distances count from it.
    pub fn centre(&self) -> Point {
        let [x, y, z] = self.0.iter().fold([0.0; 3], |[x, y, z], vertex| {
            let (east, north) = (vertex.longitude.to_radians(), vertex.latitude.to_radians());
            [x + north.cos() * east.cos(), y + north.cos() * east.sin(), z + north.sin()]
        });
        Point { longitude: y.atan2(x).to_degrees(), latitude: z.atan2(x.hypot(y)).to_degrees() }
    }

    /// A circle around the centre that covers the polygon.
    pub fn cover(&self) -> Shape {
        let ends = |of: fn(&Point) -> f64| {
            self.0
                .iter()
                .map(of)
                .fold([f64::MAX, f64::MIN], |[low, high], it| [low.min(it), high.max(it)])
        };
        let (longitudes, latitudes) = (ends(|it| it.longitude), ends(|it| it.latitude));
        // The farthest point of a wider box need not be a corner.
        if longitudes[1] - longitudes[0] > 90.0 {
            return Shape::Circle { radius: f64::INFINITY };
        }
        let centre = self.centre();
        let distances = longitudes.map(|longitude| {
            latitudes.map(|latitude| centre.distance(Point { longitude, latitude }))
        });
        Shape::Circle { radius: distances.into_iter().flatten().fold(0.0, f64::max) }
    }

    /// Returns whether a line from `point` to the east crosses an odd number of edges.
    pub fn contains(&self, point: Point) -> bool {
        let crosses = |(from, to): &(&Point, &Point)| {
            let share = (point.latitude - from.latitude) / (to.latitude - from.latitude);
            (from.latitude > point.latitude) != (to.latitude > point.latitude)
                && point.longitude < from.longitude + share * (to.longitude - from.longitude)
        };
        self.0.iter().zip(self.0.iter().cycle().skip(1)).filter(crosses).count() % 2 == 1
    }
}
