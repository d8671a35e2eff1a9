//! Golden files: the stored bytes of a format, their dumps, and the generated parts of the format's page.

#![expect(clippy::disallowed_methods, reason = "golden files and pages are source files")]

pub mod dump;
pub mod markers;

use slotcask_format::layout::Layout;
use std::path::Path;

/// One golden file.
pub struct Golden {
    /// File name without version and extension.
    pub name: &'static str,
    /// Description of the file.
    pub about: &'static str,
    /// Contents of the file.
    pub bytes: Vec<u8>,
    /// The layouts in the file, with their offsets.
    pub parts: Vec<(usize, Layout)>,
}

/// The golden files of a crate, and the page that describes their format.
pub struct Goldens {
    /// The directory of the crate.
    pub root: &'static str,
    /// The path of the page, from `root`.
    pub page: &'static str,
    /// The example that calls [`Goldens::write`].
    pub example: &'static str,
    /// The files as this build writes them.
    pub samples: Vec<Golden>,
    /// The generated parts of the page, with the keys of their markers.
    pub parts: Vec<(String, String)>,
}

impl Goldens {
    /// Reads a stored file: its bytes with the ending `bin`, or its dump with `txt`.
    pub fn read(&self, name: &str, ending: &str) -> Vec<u8> {
        let path = Path::new(self.root).join(format!("golden/{name}_v1.{ending}"));
        std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
    }

    /// Rewrites the files, dumps and page that differ, and prints their names.
    pub fn write(&self) {
        let replace = |path: &str, bytes: &[u8]| {
            let path = Path::new(self.root).join(path);
            let old = std::fs::read(&path).ok();
            if old.as_deref() != Some(bytes) {
                println!("{} {}", if old.is_some() { "changed" } else { "wrote" }, path.display());
                std::fs::write(path, bytes).expect("the checkout is writable");
            }
        };
        for golden in &self.samples {
            replace(&format!("golden/{}_v1.bin", golden.name), &golden.bytes);
            replace(&format!("golden/{}_v1.txt", golden.name), dump::text(golden).as_bytes());
        }
        replace(self.page, self.stored_and_fresh_page().1.as_bytes());
    }

    /// Asserts that the stored dumps are those of the samples.
    pub fn assert_dumps(&self) {
        for golden in &self.samples {
            let text = String::from_utf8(self.read(golden.name, "txt")).expect("dumps are text");
            assert_eq!(text, dump::text(golden), "run the example `{}`", self.example);
        }
    }

    /// Asserts that each layout is in a golden file, and that its fields leave no gap.
    pub fn assert_layouts(&self, layouts: impl IntoIterator<Item = Layout>) {
        for layout in layouts {
            let mut shown = self.samples.iter().flat_map(|golden| &golden.parts);
            assert!(shown.any(|(_, it)| it.name == layout.name), "{} is not shown", layout.name);
            let end = layout.fields.iter().fold(0, |end, field| {
                assert_eq!(field.offset, end, "{}.{}", layout.name, field.name);
                end + field.size
            });
            assert_eq!(end, layout.size, "{}", layout.name);
        }
    }

    /// Asserts that the generated parts of the page are current.
    pub fn assert_page(&self) {
        let (text, fresh) = self.stored_and_fresh_page();
        let differs = text.lines().zip(fresh.lines()).find(|(old, new)| old != new);
        assert!(text == fresh, "run the example `{}`; first difference: {differs:?}", self.example);
    }

    fn stored_and_fresh_page(&self) -> (String, String) {
        let text = std::fs::read_to_string(Path::new(self.root).join(self.page)).expect(self.page);
        let fresh = markers::render(&text, self.parts.clone()).expect(self.page);
        (text, fresh)
    }
}
