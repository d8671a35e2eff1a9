//! Tests of the ownership of hash slots.

#[path = "../../../../tests/common/alone.rs"]
mod alone;
#[path = "../../../../tests/common/planted.rs"]
mod planted;

mod actors;
mod members;
mod messages;
mod rules;
mod simulation;
mod world;
