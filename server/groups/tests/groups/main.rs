//! Tests of the ownership of hash slots.

mod actors;
mod members;
mod messages;
mod rules;
mod simulation;
mod world;

use slotcask_testing::planted;
