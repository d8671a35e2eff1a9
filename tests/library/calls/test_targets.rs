//! A library without tests or doctests turns them off in its manifest, which saves an executable or a run of rustdoc.
//! Such a line must not hide a test that is added later.

use super::unsafe_code::{ROOT, sources};
use std::path::Path;

fn has_test(text: &str) -> bool {
    text.contains("#[test]") || text.contains("#[tokio::test")
}

fn has_doctest(text: &str) -> bool {
    let fences = text
        .lines()
        .map(str::trim_start)
        .filter_map(|line| line.strip_prefix("/// ```").or_else(|| line.strip_prefix("//! ```")));
    fences.step_by(2).any(|language| !["text", "sh"].contains(&language))
}

#[test]
fn no_manifest_hides_a_test() {
    let (mut tests, mut doctests) = (0, 0);
    for (path, text) in sources() {
        let Some((package, _)) = path.split_once("src/") else { continue };
        let manifest = Path::new(ROOT).join(package).join("Cargo.toml");
        let manifest = std::fs::read_to_string(manifest).unwrap();
        let section = manifest.split("\n[").find(|section| section.starts_with("lib]"));
        let says = |line| section.is_some_and(|section| section.lines().any(|it| it == line));
        if has_test(&text) {
            tests += 1;
            assert!(!says("test = false"), "the tests of {path} never run");
        }
        if has_doctest(&text) {
            doctests += 1;
            assert!(!says("doctest = false"), "the doctests of {path} never run");
        }
    }
    assert!(tests > 50 && doctests > 10, "{tests} and {doctests} files");
}
