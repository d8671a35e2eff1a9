//! The first program of the README. `cargo run --example quickstart`

use slotcask::Store;

fn main() -> slotcask::Result<()> {
    let store = Store::open("accounts")?; // a directory, created if missing
    let ages = store.map::<String, u32>("ages")?; // a table, created if missing

    ages.put("ann", &41)?; // durable when this returns
    ages.put("bob", &37)?;
    ages.modify("ann", 0, |age| *age += 1)?; // atomic: no other write comes between

    // In the order of the keys; `ages.range("b"..)` begins at "b".
    for pair in &ages {
        let (name, age) = pair?;
        println!("{name} is {age}");
    }
    store.close()
}
