//! Descriptions of messages, from which the gateway derives their JSON.

/// A message or a `oneof` that describes its fields.
pub trait Described {
    /// The fields in the order of their declaration.
    fn fields() -> Fields;
}

/// The fields of a message.
pub type Fields = &'static [Field];

/// A field of a message.
#[derive(Debug, Clone, Copy)]
pub struct Field {
    /// The number in protobuf.
    pub tag: u32,
    /// The name in etcd's protocol.
    pub name: &'static str,
    pub kind: Kind,
    pub is_repeated: bool,
}

/// The type of a field.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    I32,
    I64,
    U32,
    U64,
    Bool,
    String,
    Bytes,
    /// The names of the numbers from 0 on.
    Enum(&'static [&'static str]),
    Message(fn() -> Fields),
    /// Fields of which at most one is set. The entry itself has no number.
    OneOf(fn() -> Fields),
}

/// Returns the field with the number `tag`, also within a `oneof`.
#[must_use]
pub fn find(fields: Fields, tag: u32) -> Option<&'static Field> {
    fields.iter().find_map(|field| match field.kind {
        Kind::OneOf(fields) => find(fields(), tag),
        _ => (field.tag == tag).then_some(field),
    })
}
