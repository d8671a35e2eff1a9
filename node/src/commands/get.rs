//! `get`: prints the value of one key.

use super::put::{bytes, fitted_key};
use crate::errors::{Exit, Failure};
use crate::marks::Heads;
use crate::opening::{self, TableArgs};
use crate::output::Output;
use crate::text::{Style, insert_stored, unpadded};
use serde_json::{Map, Value};
use std::ffi::OsString;

const EXAMPLES: &str = "\
The exit code is 1 if the key does not exist. With --json, key and value are text; if their bytes are not UTF-8, these \
fields are null, and key_hex or value_hex has hex digits.

Examples:
  slotcask get db users alice --pad --unpad
  slotcask get db users alice --pad --raw > value.bin
  slotcask --hex get db users 00010203
  slotcask --json get db users alice --pad";

/// Arguments of `get`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct GetArgs {
    #[command(flatten)]
    at: TableArgs,
    /// Key as text, or as hex digits with --hex
    key: OsString,
    /// Fill a shorter key with zeros
    #[arg(long)]
    pad: bool,
    /// Print the value without trailing zeros
    #[arg(long)]
    unpad: bool,
    /// Print only the bytes of the value, without escapes or a newline
    #[arg(long, conflicts_with_all = ["json", "hex"])]
    raw: bool,
}

/// Prints the value.
pub fn run(args: &GetArgs, output: &mut Output) -> Result<Exit, Failure> {
    let key = bytes(&args.key, output, "key")?;
    let store = opening::for_table(&args.at, false, output.wait())?;
    let table = args.at.open(&store)?;
    let key = fitted_key(key, table.lengths(), args.pad)?;
    let heads = Heads::of(&store, &table)?;
    let value = table.get(&key)?.map(|stored| heads.value(&key, stored)).transpose()?;
    store.close()?;
    let style = output.style();
    let Some(value) = value else {
        if output.is_json() {
            output.json(&object(&key, None, style))?;
        }
        return Ok(Exit::No);
    };
    let string =
        heads.marks().unescape(&value).map(|it| if args.unpad { unpadded(it) } else { it });
    let value = string.unwrap_or(&value);
    if args.raw {
        output.bytes(value)?;
        return Ok(Exit::Done);
    }
    output.result(&object(&key, Some(value), style), &style.text(value))?;
    Ok(Exit::Done)
}

fn object(key: &[u8], value: Option<&[u8]>, style: Style) -> Value {
    let mut object = Map::new();
    object.insert("found".to_owned(), Value::from(value.is_some()));
    insert_stored(&mut object, "key", key, style);
    match value {
        Some(value) => insert_stored(&mut object, "value", value, style),
        None => drop(object.insert("value".to_owned(), Value::Null)),
    }
    Value::Object(object)
}
