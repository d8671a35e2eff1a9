//! Commands for places, which are members of sorted sets.

mod polygon;
mod search;

use crate::commands::command::{Command, commands};
use crate::commands::doubles::double;
use crate::commands::options::is;
use crate::commands::sorted_sets::{AddOptions, add_members};
use crate::commands::{CommandError, Context, Done};
use search::{Form, search, stored_key};
use slotcask_collections::SortedSet;
use slotcask_collections::geo::Point;
use slotcask_resp::{Arguments, Replies};

/// The group `geo`.
pub static COMMANDS: &[Command] = commands! { GEO:
    "geoadd" -5 PUT ONE/UPDATES geoadd, "Adds places to a sorted set";
    "geopos" -2 READ_PART ONE describe[write_point, Replies::null_array], "Returns the longitudes and latitudes of places";
    "geohash" -2 READ_PART ONE describe[write_geohash, Replies::null], "Returns the geohashes of places";
    "geodist" -4 READ_PART ONE geodist, "Returns the distance between two places";
    "geosearch" -7 READ_PART ONE search[Form::Search, false], "Returns the places in a circle or box",
        is_newer: |words| words.from(2).any(|word| is(word, "BYPOLYGON"));
    "geosearchstore" -8 PUT TWO/STORES search[Form::Search, true], "Stores the places in a circle or box",
        is_newer: |words| words.from(2).any(|word| is(word, "BYPOLYGON"));
    "georadius" -6 PUT_MOVABLE ONE/COPIES search[Form::AroundPoint, true], "Returns or stores the places around a point",
        more_keys: Some(stored_key::<6>);
    "georadius_ro" -6 READ_PART ONE search[Form::AroundPoint, false], "Returns the places around a point";
    "georadiusbymember" -5 PUT_MOVABLE ONE/COPIES search[Form::AroundMember, true], "Returns or stores the places around a place",
        more_keys: Some(stored_key::<5>);
    "georadiusbymember_ro" -5 READ_PART ONE search[Form::AroundMember, false], "Returns the places around a place";
};

/// Parses `longitude latitude` at a position.
fn point(arguments: Arguments<'_>, at: usize) -> Result<Point, CommandError> {
    let (longitude, latitude) = (double(arguments.get(at))?, double(arguments.get(at + 1))?);
    Point::new(longitude, latitude).ok_or_else(|| {
        CommandError::Text(format!(
            "ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
        ))
    })
}

/// Parses a unit, and returns its length in metres.
fn unit(word: &[u8]) -> Result<f64, CommandError> {
    let units = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];
    let metres = units.into_iter().find_map(|(name, metres)| is(word, name).then_some(metres));
    metres.ok_or_else(|| {
        CommandError::text("ERR unsupported unit provided. please use M, KM, FT, MI")
    })
}

fn write_point(replies: &mut Replies, point: Point) {
    replies.array(2);
    for degrees in [point.longitude, point.latitude] {
        replies.double(format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.'));
    }
}

fn write_geohash(replies: &mut Replies, point: Point) {
    replies.bulk(&point.geohash());
}

fn write_distance(replies: &mut Replies, distance: f64) {
    let scaled = (distance * 10_000.0).round_ties_even() as u64;
    replies.bulk(format!("{}.{:04}", scaled / 10_000, scaled % 10_000).as_bytes());
}

/// `GEOADD key [NX | XX] [CH] longitude latitude member ...`.
fn geoadd(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let (mut options, mut first) = (AddOptions::default(), 2);
    for word in arguments.from(2) {
        *match word {
            _ if is(word, "NX") => &mut options.only_new,
            _ if is(word, "XX") => &mut options.only_old,
            _ if is(word, "CH") => &mut options.counts_changes,
            _ => break,
        } = true;
        first += 1;
    }
    let words = arguments.len() - first;
    if words == 0 || !words.is_multiple_of(3) || options.only_new && options.only_old {
        return Err(CommandError::Syntax);
    }
    let place = |at| Ok((arguments.get(at + 2), point(arguments, at)?.score()));
    let places = (first..arguments.len()).step_by(3).map(place);
    add_members(
        context,
        arguments.get(1),
        options,
        &places.collect::<Result<Vec<_>, CommandError>>()?,
    )
}

/// `GEOPOS` and `GEOHASH key [member ...]`.
fn describe(
    context: &mut Context<'_>,
    arguments: Arguments<'_>,
    write: fn(&mut Replies, Point),
    write_missing: fn(&mut Replies),
) -> Done {
    let set = context.read_or_empty::<SortedSet>(arguments.get(1))?;
    context.replies.array(arguments.len() - 2);
    for member in arguments.from(2) {
        match set.score(member)? {
            Some(score) => write(context.replies, Point::of_score(score)),
            None => write_missing(context.replies),
        }
    }
    Ok(())
}

/// `GEODIST key member member [unit]`.
fn geodist(context: &mut Context<'_>, arguments: Arguments<'_>) -> Done {
    let unit = match arguments.len() {
        4 => 1.0,
        5 => unit(arguments.get(4))?,
        _ => return Err(CommandError::Syntax),
    };
    let set = context.read_or_empty::<SortedSet>(arguments.get(1))?;
    let place = |at| set.score(arguments.get(at)).map(|score| score.map(Point::of_score));
    match place(2)?.zip(place(3)?) {
        Some((from, to)) => write_distance(context.replies, from.distance(to) / unit),
        None => context.replies.null(),
    }
    Ok(())
}
