//! Skips the values that have no items.

use crate::Error;
use crate::input::Input;
use std::io::Read;

/// Skips the data of a module after its id: values that are tagged with their types, and then a zero.
pub fn module_data(input: &mut Input<impl Read>) -> Result<(), Error> {
    loop {
        match input.number()? {
            0 => return Ok(()),
            1 | 2 => _ = input.number()?,
            3 => _ = input.array::<4>()?,
            4 => _ = input.array::<8>()?,
            5 => _ = input.string()?,
            _ => return Err(input.damaged("data of a module")),
        }
    }
}

/// Skips an array: its length, an optional index for insertions, and the index, tag and value of each element.
pub fn array(input: &mut Input<impl Read>) -> Result<(), Error> {
    let len = input.number()?;
    if input.number()? != 0 {
        input.number()?;
    }
    (0..len).try_for_each(|_| match (input.number()?, input.number()?) {
        (_, 0 | 3) => input.string().map(drop),
        (_, 1 | 2) => input.array::<8>().map(drop),
        _ => Err(input.damaged("element of an array")),
    })
}
