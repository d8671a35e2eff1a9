//! Stops a build for Windows with one error. `compile_error!` would be followed by an error for
//! each missing call.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_WINDOWS").is_some() {
        println!("cargo::error=slotcask does not support Windows: build and run it in WSL 2");
    }
}
