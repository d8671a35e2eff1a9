//! `slotcask serve`: a store behind the Redis protocol.
//!
//! `run` starts and stops the server. `connection` reads commands (`request`), runs them (`commands`) on the keys
//! (`view`), and sends their answers (`reply`) in order (`outbox`). It sends the answer to a write when the write is
//! durable (`sync_queue`) and followers have it (`replicas`). Commands that may block run on the threads of `lanes`.

pub mod admin;
pub mod backups;
pub mod config;
pub mod descriptors;
pub mod etcd;
pub mod foreign_server;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod hand_over;
pub mod http;
pub mod leader_address;
pub mod loading;
pub mod member;
pub mod metrics;
pub mod ports;
pub mod process;
pub mod replication;
pub mod reserved;
pub mod restored;
pub mod role;
pub mod run;
pub mod serving;
pub mod signals;
pub mod startup;
pub mod status;

pub use crate::redis::connection::handshake::TLS_ONLY;
pub use crate::redis::keyspace::maxmemory::Policy;
pub use crate::redis::types::value::{Value as StoredValue, encode_string};
pub use config::with_file;
pub use ports::AuthClients;
pub use restored::advance_counters;
pub use role::promote_directory;
pub use run::run;

#[cfg(test)]
mod tests {
    /// The pages for users must name every command and every option.
    #[test]
    fn the_page_has_all_commands_and_options() {
        let page = concat!(
            include_str!("../../../docs/operating/SERVING.md"),
            include_str!("../../../docs/operating/REPLICATION.md"),
            include_str!("../../../docs/operating/CLUSTER.md"),
            include_str!("../../../docs/operating/ETCD.md")
        );
        for name in crate::redis::commands::table::names() {
            let name = name.to_ascii_uppercase();
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
        let cli = <crate::args::Cli as clap::CommandFactory>::command();
        let serve = cli.find_subcommand("serve").expect("it is a verb");
        for option in serve.get_arguments().filter_map(clap::Arg::get_long) {
            let is_there =
                [' ', '`'].iter().any(|end| page.contains(&format!("| `--{option}{end}")));
            assert!(is_there, "{option}");
        }
    }
}
