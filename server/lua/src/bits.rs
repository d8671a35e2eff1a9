//! The library `bit`: operations on numbers of 32 bits.

use mlua::{Lua, Table, Variadic};

/// Takes the lowest 32 bits of a number, which may be negative or beyond 2^32. Numbers with a fraction are rounded.
fn bits(number: f64) -> u32 {
    // The lowest bits of the sum are those of the number as an integer.
    (number + 6_755_399_441_055_744.0).to_bits() as u32
}

/// Converts 32 bits to a signed number, as all results of the library are.
fn signed(bits: u32) -> f64 {
    bits.cast_signed().into()
}

type Unary = (&'static str, fn(u32) -> u32);
type Binary = (&'static str, fn(u32, u32) -> u32);

/// Creates the library.
pub fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    let unary: [Unary; 3] =
        [("tobit", |all| all), ("bnot", |all| !all), ("bswap", u32::swap_bytes)];
    for (name, run) in unary {
        library.raw_set(name, lua.create_function(move |_, a: f64| Ok(signed(run(bits(a)))))?)?;
    }
    let folds: [Binary; 3] =
        [("band", |a, b| a & b), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)];
    for (name, run) in folds {
        let fold = move |_: &Lua, (first, rest): (f64, Variadic<f64>)| {
            Ok(signed(rest.iter().fold(bits(first), |all, next| run(all, bits(*next)))))
        };
        library.raw_set(name, lua.create_function(fold)?)?;
    }
    let shifts: [Binary; 5] = [
        ("lshift", |a, by| a << by),
        ("rshift", |a, by| a >> by),
        ("arshift", |a, by| (a.cast_signed() >> by).cast_unsigned()),
        ("rol", u32::rotate_left),
        ("ror", u32::rotate_right),
    ];
    for (name, run) in shifts {
        let shift = move |_: &Lua, (a, by): (f64, f64)| Ok(signed(run(bits(a), bits(by) & 31)));
        library.raw_set(name, lua.create_function(shift)?)?;
    }
    library.raw_set("tohex", lua.create_function(|_, (a, digits)| Ok(hex(a, digits)))?)?;
    Ok(library)
}

/// `bit.tohex(number, digits)`. A negative number of digits gives capital letters.
fn hex(number: f64, digits: Option<f64>) -> String {
    let digits = digits.map_or(8, |digits| bits(digits).cast_signed());
    let text = format!("{:08x}", bits(number));
    let text = &text[8 - digits.unsigned_abs().min(8) as usize..];
    if digits < 0 { text.to_uppercase() } else { text.to_owned() }
}
