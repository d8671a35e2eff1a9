//! `slotcask serve`: the process that hosts the servers for Redis and etcd clients.
//!
//! `run` opens the ports, and `states` goes from one `role` to the next. `serving` is the host of the Redis server while
//! there is a store, and `loading` while there is none. `admin` has the commands that they run for clients.

mod admin;
mod archiving;
pub mod args;
mod backups;
mod descriptors;
pub mod etcd;
pub mod etcd_auth;
mod etcd_listeners;
mod foreign_server;
mod hand_over;
mod http;
mod last_backup;
mod leader_address;
mod loading;
mod member;
mod metrics;
mod monitor;
mod page;
mod ports;
mod process;
mod replication;
pub mod reserved;
mod restored;
mod role;
mod run;
mod serving;
mod signals;
mod startup;
mod states;
mod status;
mod users;

pub use admin::groups::split as split_address;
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
            include_str!("../../../docs/operating/ARCHIVE.md"),
            include_str!("../../../docs/operating/REPLICATION.md"),
            include_str!("../../../docs/operating/CLUSTER.md"),
            include_str!("../../../docs/reference/COMMANDS.md"),
            include_str!("../../../docs/reference/OPTIONS.md")
        );
        for name in slotcask_redis::names() {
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
