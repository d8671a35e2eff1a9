//! Messages of etcd's protocol, and those between a member and the leader. `prost` derives their encoding, so a build needs no
//! `protoc`. Fields have the protocol's names and numbers; enumerations are plain numbers, with constants.

#![expect(missing_docs, reason = "etcd's API reference describes the fields")]

/// Defines a message. Each field is written as `NUMBER name: type`. `[T]` is a repeated field, `(T)` an optional
/// message, and `{T "T" "1, 2"}` a `oneof` of type `T` with the listed field numbers.
macro_rules! message {
    ($(#[$doc:meta])* $name:ident { $($fields:tt)* }) => {
        message!(@ [$(#[$doc])* $name] [] $($fields)*);
    };
    (@ [$(#[$doc:meta])* $name:ident] [$($done:tt)*]) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, prost::Message)]
        pub struct $name { $($done)* }
    };
    (@ $head:tt [$($done:tt)*] $field:ident: {$type:ident $path:tt $tags:tt}, $($rest:tt)*) => {
        message!(@ $head [$($done)* #[prost(oneof = $path, tags = $tags)] pub $field: Option<$type>,] $($rest)*);
    };
    (@ $head:tt $done:tt $tag:tt $field:ident: $type:tt, $($rest:tt)*) => {
        message!(@type $type [$head $done $tag $field $($rest)*]);
    };
    (@type i32 $all:tt) => { message!(@add [int32] [i32] $all); };
    (@type i64 $all:tt) => { message!(@add [int64] [i64] $all); };
    (@type u32 $all:tt) => { message!(@add [uint32] [u32] $all); };
    (@type u64 $all:tt) => { message!(@add [uint64] [u64] $all); };
    (@type bool $all:tt) => { message!(@add [bool] [bool] $all); };
    (@type String $all:tt) => { message!(@add [string] [String] $all); };
    (@type Bytes $all:tt) => { message!(@add [bytes = "bytes"] [bytes::Bytes] $all); };
    (@type [i32] $all:tt) => { message!(@add [int32, repeated] [Vec<i32>] $all); };
    (@type [String] $all:tt) => { message!(@add [string, repeated] [Vec<String>] $all); };
    (@type [Bytes] $all:tt) => { message!(@add [bytes = "bytes", repeated] [Vec<bytes::Bytes>] $all); };
    (@type [$type:ident] $all:tt) => { message!(@add [message, repeated] [Vec<$type>] $all); };
    (@type ($type:ident) $all:tt) => { message!(@add [message, optional] [Option<$type>] $all); };
    (@add [$($kind:tt)*] [$($type:tt)*] [$head:tt [$($done:tt)*] $tag:tt $field:ident $($rest:tt)*]) => {
        message!(@ $head [$($done)* #[prost($($kind)*, tag = $tag)] pub $field: $($type)*,] $($rest)*);
    };
}

/// Defines a protobuf `oneof`. Each variant is written as `NUMBER Variant(Message)`.
macro_rules! one_of {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $tag:literal $variant:ident($type:ident),)* }) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, prost::Oneof)]
        pub enum $name { $($(#[$about])* #[prost(message, tag = $tag)] $variant($type),)* }
    };
}

mod auth;
mod internal;
mod kv;
mod services;

pub use auth::*;
pub use internal::*;
pub use kv::*;
pub use prost::Message;
pub use services::*;
