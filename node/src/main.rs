//! The `slotcask` binary. `lib.rs` lists its modules.

#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    slotcask_node::run()
}
