//! Scripts in Lua, as Redis has them.
//!
//! `library` caches the texts of scripts, and lends out interpreters. An `interpreter` runs a script in the environment
//! that `sandbox.lua` prepares, with the functions of `redis` (`api`) and the libraries `cjson`, `cmsgpack`, `struct`
//! and `bit`. Commands are a script's only access to the outside; `answer` converts their answers. `limits` ends a
//! script that takes too much time or memory.

#![forbid(unsafe_code)]

mod answer;
mod api;
mod bits;
mod fault;
mod interpreter;
mod json;
mod library;
mod limits;
mod msgpack;
mod number;
mod packing;
mod patterns;
mod script;
mod strings;

pub use interpreter::{Call, Guard, Interpreter, Outcome, Stop};
pub use library::{Lent, Library};
pub use number::shortest;
pub use script::{Script, Sha};
