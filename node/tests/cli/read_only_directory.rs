//! A directory without write permission. Writes are refused with the reason.

use crate::common::{Place, Run, slotcask};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Command;

#[test]
fn writing_is_refused() {
    let place = Place::new();
    let outer = place.path("outer");
    std::fs::create_dir(&outer).unwrap();
    std::fs::set_permissions(&outer, std::fs::Permissions::from_mode(0o555)).unwrap();
    let create = ["create", &format!("{outer}/db")];
    let run = if std::fs::metadata(&outer).unwrap().uid() == 0 {
        // Root may write anywhere, unless it gives up that capability.
        let mut limited = Command::new("setpriv");
        limited.args(["--bounding-set=-dac_override", "--inh-caps=-dac_override"]);
        match limited.arg(env!("CARGO_BIN_EXE_slotcask")).args(create).output() {
            Ok(output) => Run::from_output(output),
            Err(error) => return crate::skip::skip("setpriv", &error.to_string()),
        }
    } else {
        slotcask(&create)
    };
    run.fails(6).says("ermission denied");
}
