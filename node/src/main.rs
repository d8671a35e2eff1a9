//! The `slotcask` binary. `lib.rs` lists its modules.

fn main() -> std::process::ExitCode {
    slotcask_node::run()
}
