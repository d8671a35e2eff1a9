//! `GEOSEARCH`, `GEOSEARCHSTORE`, and the forms of `GEORADIUS`.

use super::polygon::Polygon;
use super::{point, unit, write_distance, write_point};
use crate::commands::doubles::double;
use crate::commands::elements::expect_work;
use crate::commands::options::{integer, is, text};
use crate::commands::{CommandError, Context, Done, refusal, refuse};
use crate::keyspace::Until;
use slotcask_collections::SortedSet;
use slotcask_collections::geo::{Point, Shape};
use slotcask_resp::{Arguments, Replies};

/// The place of the centre and the shape among the arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// Both are options.
    Search,
    /// `key longitude latitude radius unit`.
    AroundPoint,
    /// `key member radius unit`.
    AroundMember,
}

/// The position of the key after the last `STORE` or `STOREDIST`, among the options that begin at `FIRST`.
pub fn stored_key<const FIRST: usize>(arguments: Arguments<'_>) -> Vec<usize> {
    let (mut at, mut found) = (FIRST, None);
    while at + 1 < arguments.len() {
        if is(arguments.get(at), "STORE") || is(arguments.get(at), "STOREDIST") {
            at += 1;
            found = Some(at);
        }
        at += 1;
    }
    found.into_iter().collect()
}

#[derive(Debug, Default)]
struct Search<'a> {
    /// The centre, and whether it is a member.
    centre: Option<(Point, bool)>,
    /// The shape, and its unit in metres.
    shape: Option<(Shape, f64)>,
    /// The area within the shape, if it is not all of it.
    polygon: Option<Polygon>,
    count: Option<usize>,
    /// The first matches will do, instead of the nearest ones.
    takes_any: bool,
    is_descending: Option<bool>,
    with_distance: bool,
    with_score: bool,
    with_point: bool,
    destination: Option<&'a [u8]>,
    stores_distances: bool,
}

/// A place within the shape. The distance is in the unit of the shape.
struct Match {
    member: Vec<u8>,
    score: f64,
    distance: f64,
}

fn length(word: &[u8], name: &str) -> Result<f64, CommandError> {
    double(word).map_err(|_| refusal(format!("need numeric {name}")))
}

/// Parses `radius unit`.
fn circle(arguments: Arguments<'_>, at: usize) -> Result<(Shape, f64), CommandError> {
    let radius = length(arguments.get(at), "radius")?;
    if radius < 0.0 {
        return refuse("radius cannot be negative");
    }
    unit(arguments.get(at + 1)).map(|unit| (Shape::Circle { radius: radius * unit }, unit))
}

/// Parses `width height unit`.
fn rectangle(arguments: Arguments<'_>, at: usize) -> Result<(Shape, f64), CommandError> {
    let width = length(arguments.get(at), "width")?;
    let height = length(arguments.get(at + 1), "height")?;
    if width < 0.0 || height < 0.0 {
        return refuse("height or width cannot be negative");
    }
    let unit = unit(arguments.get(at + 2))?;
    Ok((Shape::Box { width: width * unit, height: height * unit }, unit))
}

/// The place of a member. Any place will do if the key is missing.
fn place_of(set: &SortedSet, member: &[u8]) -> Result<Point, CommandError> {
    match set.score(member)? {
        Some(score) => Ok(Point::of_score(score)),
        None if set.is_empty() => Ok(Point::default()),
        None => refuse("could not decode requested zset member"),
    }
}

impl<'a> Search<'a> {
    fn parse(
        arguments: Arguments<'a>,
        (form, may_store): (Form, bool),
        set: &SortedSet,
    ) -> Result<Self, CommandError> {
        let mut search = Self::default();
        let mut at = match form {
            Form::Search => {
                search.destination = may_store.then(|| arguments.get(1));
                2 + usize::from(may_store)
            }
            Form::AroundPoint => {
                search.centre = Some((point(arguments, 2)?, false));
                search.shape = Some(circle(arguments, 4)?);
                6
            }
            // Redis checks neither radius nor unit if the key is missing.
            Form::AroundMember if set.is_empty() => 5,
            Form::AroundMember => {
                search.centre = Some((place_of(set, arguments.get(2))?, true));
                search.shape = Some(circle(arguments, 3)?);
                5
            }
        };
        while at < arguments.len() {
            at += 1 + search.parse_option(arguments, at, (form, may_store), set)?;
        }
        let (is_search, name) = (form == Form::Search, || text(arguments.get(0)));
        Err(CommandError::Text(if search.destination.is_some() && search.details() > 0 {
            let subject = if is_search { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            format!("ERR {subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
        } else if is_search && search.centre.is_none() {
            format!("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for {}", name())
        } else if is_search && search.shape.is_none() {
            format!("ERR exactly one of BYRADIUS and BYBOX can be specified for {}", name())
        } else if search.takes_any && search.count.is_none() {
            "ERR the ANY argument requires COUNT argument".to_owned()
        } else {
            return Ok(search);
        }))
    }

    /// Parses the option at a position, and returns the number of its values.
    fn parse_option(
        &mut self,
        arguments: Arguments<'a>,
        at: usize,
        (form, may_store): (Form, bool),
        set: &SortedSet,
    ) -> Result<usize, CommandError> {
        let has = |name, values| is(arguments.get(at), name) && at + values < arguments.len();
        let is_search = form == Form::Search;
        let takes_area = is_search && self.polygon.is_none();
        let is_member = self.centre.map(|(_, is_member)| is_member);
        let is_box = self.shape.map(|(shape, _)| matches!(shape, Shape::Box { .. }));
        if has("COUNT", 1) {
            let count = usize::try_from(integer(arguments.get(at + 1))?).ok().filter(|it| *it > 0);
            self.count = Some(count.ok_or_else(|| refusal("COUNT must be > 0"))?);
            Ok(1)
        } else if may_store && !is_search && (has("STORE", 1) || has("STOREDIST", 1)) {
            self.destination = Some(arguments.get(at + 1));
            self.stores_distances = has("STOREDIST", 1);
            Ok(1)
        } else if takes_area && has("FROMMEMBER", 1) && is_member != Some(false) {
            self.centre = Some((place_of(set, arguments.get(at + 1))?, true));
            Ok(1)
        } else if takes_area && has("FROMLONLAT", 2) && is_member != Some(true) {
            self.centre = Some((point(arguments, at + 1)?, false));
            Ok(2)
        } else if takes_area && has("BYRADIUS", 2) && is_box != Some(true) {
            self.shape = Some(circle(arguments, at + 1)?);
            Ok(2)
        } else if takes_area && has("BYBOX", 3) && is_box != Some(false) {
            self.shape = Some(rectangle(arguments, at + 1)?);
            Ok(3)
        } else if takes_area && has("BYPOLYGON", 2) && is_member.or(is_box).is_none() {
            let polygon = self.polygon.insert(Polygon::parse(arguments, at + 1)?);
            self.centre = Some((polygon.centre(), false));
            self.shape = Some((polygon.cover(), 1.0));
            Ok(1 + 2 * polygon.0.len())
        } else if has("ASC", 0) || has("DESC", 0) {
            self.is_descending = Some(has("DESC", 0));
            Ok(0)
        } else {
            *match () {
                () if has("WITHDIST", 0) => &mut self.with_distance,
                () if has("WITHHASH", 0) => &mut self.with_score,
                () if has("WITHCOORD", 0) => &mut self.with_point,
                () if has("ANY", 0) => &mut self.takes_any,
                () if has("STOREDIST", 0) && is_search && may_store => &mut self.stores_distances,
                () => return Err(CommandError::Syntax),
            } = true;
            Ok(0)
        }
    }

    /// Number of elements after each member of the answer.
    fn details(&self) -> usize {
        [self.with_distance, self.with_score, self.with_point].into_iter().map(usize::from).sum()
    }

    /// Sorts the matches if the options ask for it, and keeps `count` of them.
    fn select(&self, matches: &mut Vec<Match>) {
        let nearest = (self.count.is_some() && !self.takes_any).then_some(false);
        match self.is_descending.or(nearest) {
            Some(true) => matches.sort_by(|one, other| other.distance.total_cmp(&one.distance)),
            Some(false) => matches.sort_by(|one, other| one.distance.total_cmp(&other.distance)),
            None => {}
        }
        matches.truncate(self.count.unwrap_or(usize::MAX));
    }

    fn find(&self, set: &SortedSet) -> Result<Vec<Match>, CommandError> {
        let Some(((centre, _), (shape, unit))) = self.centre.zip(self.shape) else {
            return Ok(Vec::new());
        };
        let count = self.count.unwrap_or(usize::MAX);
        let enough = if self.takes_any { count } else { usize::MAX };
        let (mut matches, mut read, mut may_go_on) = (Vec::new(), 0, Ok(()));
        for scores in shape.score_ranges(centre) {
            if matches.len() >= enough || may_go_on.is_err() {
                break;
            }
            let begin = set.count_below(scores.start, false)?;
            set.visit(begin..set.count_below(scores.end, false)?, false, |member, score| {
                let point = Point::of_score(score);
                if let Some(metres) = shape.distance_within(centre, point)
                    && self.polygon.as_ref().is_none_or(|it| it.contains(point))
                {
                    matches.push(Match { member: member.to_vec(), score, distance: metres / unit });
                }
                // Memory follows the count, not the number of matches.
                if matches.len() / 2 > count.max(256) {
                    self.select(&mut matches);
                }
                read += 1 + self.polygon.as_ref().map_or(0, |it| it.0.len() / 16);
                may_go_on = expect_work(read);
                matches.len() < enough && may_go_on.is_ok()
            })?;
        }
        may_go_on?;
        self.select(&mut matches);
        Ok(matches)
    }

    fn write(&self, replies: &mut Replies, place: &Match) {
        if self.details() > 0 {
            replies.array(1 + self.details());
        }
        replies.bulk(&place.member);
        if self.with_distance {
            write_distance(replies, place.distance);
        }
        if self.with_score {
            replies.integer(place.score as i64);
        }
        if self.with_point {
            write_point(replies, Point::of_score(place.score));
        }
    }
}

/// Runs a search. With `may_store`, `GEORADIUS` accepts `STORE`, and `GEOSEARCH` begins with a destination.
pub fn search(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    form: Form,
    may_store: bool,
) -> Done {
    let source = arguments.get(1 + usize::from(form == Form::Search && may_store));
    let set = context.read_or_empty::<SortedSet>(source)?;
    let search = Search::parse(arguments, (form, may_store), &set)?;
    let matches = search.find(&set)?;
    let Some(destination) = search.destination else {
        context.replies.array(matches.len());
        for place in &matches {
            search.write(context.replies, place);
            if context.replies.is_too_long() {
                break;
            }
        }
        return Ok(());
    };
    let mut stored = context.view.new_collection::<SortedSet>();
    for place in &matches {
        let score = if search.stores_distances { place.distance } else { place.score };
        stored.change(&place.member, None, score)?;
    }
    context.replies.count(matches.len() as u64);
    let event = if form == Form::Search { "geosearchstore" } else { "georadiusstore" };
    context.view.store(destination, stored, (Until::Forever, event))
}
