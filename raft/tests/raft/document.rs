//! Compares the layouts in `docs/internals/FORMAT.md` with the code.

const PAGE: &str = include_str!("../../../docs/internals/FORMAT.md");

#[test]
fn the_page_has_every_layout() {
    for table in slotcask_raft::format::tables() {
        let expected = table.markdown();
        assert!(PAGE.contains(&expected), "docs/internals/FORMAT.md should have:\n\n{expected}");
    }
}
