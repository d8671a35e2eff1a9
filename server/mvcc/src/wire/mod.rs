//! Messages of etcd's protocol, and those between a member and the leader. `prost` derives their encoding, so a build needs no
//! `protoc`. Fields have the protocol's names and numbers; enumerations are plain numbers, with constants.

#![expect(missing_docs, reason = "etcd's API reference describes the fields")]

/// Defines a message, with its description for JSON. Each field is written as `NUMBER name: type`, or as
/// `NUMBER name as "protocolName": type` if etcd spells it differently.
///
/// | type | meaning |
/// | --- | --- |
/// | `[T]` | repeated |
/// | `(T)` | an optional message |
/// | `[(T)]` | repeated messages that stay encoded |
/// | `{A B C}` | an enumeration with the names of 0, 1 and 2 |
/// | `{T "T" "1, 2"}`, without a number | a `oneof` of type `T` with the listed field numbers |
macro_rules! message {
    ($(#[$doc:meta])* $name:ident { $($fields:tt)* }) => {
        message!(@ [$(#[$doc])* $name] [] [] $($fields)*);
    };
    (@ [$(#[$doc:meta])* $name:ident] [$($done:tt)*] [$($described:tt)*]) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, prost::Message)]
        pub struct $name { $($done)* }
        describe!($name $($described)*);
    };
    (@ $head:tt [$($done:tt)*] [$($described:tt)*] $field:ident: {$type:ident $path:tt $tags:tt}, $($rest:tt)*) => {
        message!(
            @ $head [$($done)* #[prost(oneof = $path, tags = $tags)] pub $field: Option<$type>,]
            [$($described)* (0 [$field] [OneOf($type::fields)] false)] $($rest)*
        );
    };
    (@ $head:tt $done:tt $described:tt $tag:tt $field:ident $(as $json:literal)?: $type:tt, $($rest:tt)*) => {
        message!(@type $type [$head $done $described $tag $field [$field $($json)?] $($rest)*]);
    };
    (@type i32 $all:tt) => { message!(@add [int32] [i32] [I32] false $all); };
    (@type i64 $all:tt) => { message!(@add [int64] [i64] [I64] false $all); };
    (@type u32 $all:tt) => { message!(@add [uint32] [u32] [U32] false $all); };
    (@type u64 $all:tt) => { message!(@add [uint64] [u64] [U64] false $all); };
    (@type bool $all:tt) => { message!(@add [bool] [bool] [Bool] false $all); };
    (@type String $all:tt) => { message!(@add [string] [String] [String] false $all); };
    (@type Bytes $all:tt) => { message!(@add [bytes = "bytes"] [bytes::Bytes] [Bytes] false $all); };
    (@type {$($name:ident)*} $all:tt) => {
        message!(@add [int32] [i32] [Enum(&[$(stringify!($name)),*])] false $all);
    };
    (@type [{$($name:ident)*}] $all:tt) => {
        message!(@add [int32, repeated] [Vec<i32>] [Enum(&[$(stringify!($name)),*])] true $all);
    };
    (@type [String] $all:tt) => { message!(@add [string, repeated] [Vec<String>] [String] true $all); };
    (@type [Bytes] $all:tt) => {
        message!(@add [bytes = "bytes", repeated] [Vec<bytes::Bytes>] [Bytes] true $all);
    };
    (@type [($type:ident)] $all:tt) => {
        message!(@add [bytes = "bytes", repeated] [Vec<bytes::Bytes>] [Message($type::fields)] true $all);
    };
    (@type [$type:ident] $all:tt) => {
        message!(@add [message, repeated] [Vec<$type>] [Message($type::fields)] true $all);
    };
    (@type ($type:ident) $all:tt) => {
        message!(@add [message, optional] [Option<$type>] [Message($type::fields)] false $all);
    };
    (
        @add [$($prost:tt)*] [$($type:tt)*] $kind:tt $is_repeated:tt
        [$head:tt [$($done:tt)*] [$($described:tt)*] $tag:tt $field:ident $names:tt $($rest:tt)*]
    ) => {
        message!(
            @ $head [$($done)* #[prost($($prost)*, tag = $tag)] pub $field: $($type)*,]
            [$($described)* ($tag $names $kind $is_repeated)] $($rest)*
        );
    };
}

/// Defines a protobuf `oneof`. Each variant is written as `NUMBER Variant(Message)`, followed by `as "protocol_name"` if
/// clients see it.
macro_rules! one_of {
    (
        $(#[$doc:meta])* $name:ident {
            $($(#[$about:meta])* $tag:literal $variant:ident($type:ident) $(as $json:literal)?,)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, prost::Oneof)]
        pub enum $name { $($(#[$about])* #[prost(message, tag = $tag)] $variant($type),)* }
        describe!($name $(($tag [$variant $($json)?] [Message($type::fields)] false))*);
    };
}

/// Implements [`schema::Described`]. Each field is written as `(NUMBER [name "protocolName"] [Kind] IS_REPEATED)`.
macro_rules! describe {
    (@name $field:ident) => { stringify!($field) };
    (@name $field:ident $json:literal) => { $json };
    ($name:ident $(($tag:tt [$($names:tt)*] [$($kind:tt)*] $is_repeated:tt))*) => {
        impl $crate::wire::schema::Described for $name {
            fn fields() -> $crate::wire::schema::Fields {
                const {
                    &[$($crate::wire::schema::Field {
                        tag: $tag,
                        name: describe!(@name $($names)*),
                        kind: $crate::wire::schema::Kind::$($kind)*,
                        is_repeated: $is_repeated,
                    }),*]
                }
            }
        }
    };
}

mod auth;
mod internal;
mod kv;
pub mod schema;
mod services;

pub use auth::*;
pub use internal::*;
pub use kv::*;
pub use prost::Message;
pub use services::*;
