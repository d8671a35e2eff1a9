//! `docs/reference/ERRORS.md` explains every error of the library.

const PAGE: &str = include_str!("../../../docs/reference/ERRORS.md");
const CODE: &str = include_str!("../../../engine/shard/src/error.rs");

#[test]
fn the_page_explains_every_error() {
    let (_, errors) = CODE.split_once("pub enum Error {\n").expect("the enum of errors");
    let (errors, _) = errors.split_once("\n}\n").expect("its end");
    let names: Vec<&str> = errors
        .lines()
        .filter_map(|line| line.strip_prefix("    "))
        .filter(|line| line.starts_with(char::is_uppercase))
        .map(|line| line.split(|end: char| !end.is_alphanumeric()).next().unwrap_or(line))
        .collect();
    assert!(names.len() > 40 && names.contains(&"DiskFull"), "{names:?}");
    let missing: Vec<&str> =
        names.into_iter().filter(|name| !PAGE.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "{missing:?}");
}
