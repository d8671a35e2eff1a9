//! The smoke run: a seeded loop that mutates an input, repairs its checksums, runs the target, and keeps some accepted
//! inputs. It has no coverage feedback; `cargo fuzz` has.

use crate::mutate::mutate;
use crate::panics::catch;
use crate::target::{Outcome, Target};
use fastrand::Rng;

/// Number of accepted inputs to keep besides the seeds, so that mutations accumulate.
const POOL: usize = 64;

/// An input that caused a panic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// Message and place of the panic.
    pub message: String,
    /// The input.
    pub input: Vec<u8>,
}

/// Runs a target on mutated inputs, and returns the number of accepted ones. The same seed gives the same inputs.
///
/// # Errors
/// The first input that caused a panic.
pub fn smoke(target: &Target, seed: u64, executions: u64) -> Result<u64, Failure> {
    let mut rng = Rng::with_seed(seed);
    let mut pool = (target.seeds)();
    let (seeds, mut accepted) = (pool.len(), 0);
    for _ in 0..executions {
        let mut input = pool[rng.usize(..pool.len())].clone();
        let other = rng.usize(..pool.len());
        mutate(&mut rng, &mut input, &pool[other], target.layout.as_ref());
        if let Some(reseal) = target.reseal
            && rng.u8(..8) != 0
        {
            reseal(&mut input);
        }
        match catch(target.run, &input) {
            Ok(Outcome::Rejected) => continue,
            Ok(Outcome::Accepted) => accepted += 1,
            Err(message) => return Err(Failure { message, input }),
        }
        if rng.u8(..16) != 0 {
            continue;
        }
        if pool.len() < seeds + POOL {
            pool.push(input);
        } else {
            pool[seeds + rng.usize(..POOL)] = input;
        }
    }
    Ok(accepted)
}

/// Runs a target on one input.
///
/// # Errors
/// Message and place of the panic.
pub fn replay(target: &Target, input: &[u8]) -> Result<Outcome, String> {
    catch(target.run, input)
}
