//! An import writes a large value about once.

use crate::common::{Place, Server, run};

/// Writes a dump with one key `k`. `item` returns the bytes of each item.
fn dump(place: &Place, code: u8, len: u32, item: impl Fn(u32) -> Vec<u8>) -> String {
    let mut dump = [b"REDIS0011", &[code, 1, b'k', 0x80][..]].concat();
    dump.extend(len.to_le_bytes().iter().rev());
    dump.extend((0..len).flat_map(item).chain([0xff]).chain([0; 8]));
    let path = place.path("dump.rdb");
    std::fs::write(&path, dump).unwrap();
    path.to_str().unwrap().to_owned()
}

fn member(number: u32) -> Vec<u8> {
    format!("\x0cuser:{number:07}").into_bytes()
}

#[test]
fn a_set_a_hash_a_sorted_set_and_a_list_are_written_about_once() {
    const LEN: u32 = 40_000;
    for (code, count) in [(1, "LLEN"), (2, "SCARD"), (4, "HLEN"), (5, "ZCARD")] {
        let place = Place::new();
        let file = dump(&place, code, LEN, |number| match code {
            4 => [member(number), member(number)].concat(),
            5 => [member(number), f64::from(LEN - number).to_le_bytes().into()].concat(),
            _ => member(number),
        });
        let server = Server::start(&place.db(), &[]);
        let before = server.figure("io", "wchar");
        run(&["redis", "import", &file, &server.address.to_string()], 0);
        let (written, size) =
            (server.figure("io", "wchar") - before, std::fs::metadata(&file).unwrap().len());
        assert_eq!(server.client().ask(&format!("{count} k")), format!(":{LEN}"));
        assert!(written < 6 * size, "{count}: {written} bytes for {size}");
    }
}

/// The set needs all large pieces, and small ones after them. Its last member is a repeated one.
#[test]
fn large_pieces_fit_the_requests_of_the_target() {
    let place = Place::new();
    let server = Server::start(&place.db(), &["--request-max", "400K"]);
    let item = |number: u32| format!("\x3f{:063}", number % 29_999).into_bytes();
    let file = dump(&place, 2, 30_000, item);
    run(&["redis", "import", &file, &server.address.to_string()], 0);
    assert_eq!(server.client().ask("SCARD k"), ":29999");
}
