//! Counts the items of repeated fields in an encoded message. An item of two bytes may take a hundred when decoded.

use crate::service::status;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use slotcask_mvcc::Error;
use slotcask_mvcc::wire::schema::{Field, Fields, Kind, find};
use tonic::Status;

/// Maximum nesting of messages, as in prost.
const DEPTH_MAX: u32 = 100;

pub(super) fn malformed(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

/// Returns the number of items, also of nested messages. Fails as soon as it exceeds `max`.
pub(crate) fn count_items(message: &[u8], fields: Fields, max: usize) -> Result<usize, Status> {
    let mut left = max;
    subtract(message, fields, DEPTH_MAX, &mut left).map(|()| max - left)
}

fn subtract(mut rest: &[u8], fields: Fields, depth: u32, left: &mut usize) -> Result<(), Status> {
    while !rest.is_empty() {
        let (tag, wire_type) = decode_key(&mut rest).map_err(malformed)?;
        let mut content = None;
        if wire_type == WireType::LengthDelimited {
            let len = decode_varint(&mut rest).map_err(malformed)?;
            let found = usize::try_from(len).ok().and_then(|len| rest.split_off(..len));
            content = Some(found.ok_or_else(|| malformed("a field of the request is cut short"))?);
        } else {
            skip_field(wire_type, tag, &mut rest, DecodeContext::default()).map_err(malformed)?;
        }
        let Some(field) = find(fields, tag) else { continue };
        if field.is_repeated {
            let count = match (field.kind, content) {
                (Kind::Message(_) | Kind::String | Kind::Bytes, _) | (_, None) => 1,
                // Each byte may be a number.
                (_, Some(packed)) => packed.len(),
            };
            *left = left.checked_sub(count).ok_or_else(|| too_many(field))?;
        }
        if let (Kind::Message(fields), Some(content)) = (field.kind, content) {
            let depth = depth.checked_sub(1).ok_or_else(|| malformed("recursion limit reached"))?;
            subtract(content, fields(), depth, left)?;
        }
    }
    Ok(())
}

fn too_many(field: &Field) -> Status {
    match field.kind {
        // No other request has repeated messages.
        Kind::Message(_) => status(Error::TooManyOps),
        _ => Status::invalid_argument(format!("slotcask: too many items in {}", field.name)),
    }
}
