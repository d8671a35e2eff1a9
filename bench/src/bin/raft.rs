//! `raft [DIRECTORY [JSON_FILE]]`: three rounds of the group `raft` of `compare`.

#![forbid(unsafe_code)]

fn main() -> slotcask_bench::Outcome<std::process::ExitCode> {
    let mut arguments = std::env::args().skip(1);
    let dir = arguments.next().unwrap_or_else(|| "raft.tmp".to_owned());
    let json = arguments.next().unwrap_or_else(|| "/dev/null".to_owned());
    slotcask_bench::compare::run_group("raft", &["--rounds", "3", "--dir", &dir, "--json", &json])
}
