use super::*;
use slotcask::Durability;
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use slotcask_redis::{Backend, Clients, Keyspace, Settings};
use std::sync::mpsc::channel;

const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn the_upkeep_and_the_status_wait_for_no_disk() {
    let (disk, runtime) =
        (SimDisk::new(SimOptions::default()), tokio::runtime::Runtime::new().unwrap());
    let options = crate::keys::options().shards(1).segment_size(2 << 20).log_size(16 << 20);
    let options = options.background(false).huge_pages(false).durability(Durability::Buffered);
    let store = options.open_in(env_of(1, &disk), "/s").unwrap();
    let table = store.cask("keys").unwrap();
    let host = Arc::new(Serving {
        role: Role::Leads {
            store: store.clone(),
            leader: None,
            former: None,
            trouble: Arc::default(),
        },
        store: store.clone(),
        table: "keys".to_owned(),
        member: None,
        backups: Backups::new(None, "/s".as_ref()),
        archiving: Arc::default(),
        monitor: Weak::new(),
        has_etcd: false,
        value_cache: None,
        announced: None,
        was_full: AtomicBool::new(false),
        heir: Mutex::default(),
        next_role: Mutex::new(NextRole::End),
        ending: Notify::new(),
    });
    let clients = Arc::new(Clients::new(Settings::without_ports(), None, 100));
    let (keyspace, backend) = (Keyspace::new(store.clone(), table.clone()), Backend::Local(None));
    let server =
        Server::start(&clients, keyspace, backend, host.clone(), runtime.handle()).unwrap();
    server.look();
    table.put("key", "value").unwrap();
    let sequence = store.stats().unwrap().shards[0].last_sequence;

    // Each call of a checkpoint hangs in turn. Those for the manifest hold the lock of the log's files.
    for call in 0.. {
        table.put("key", "value").unwrap();
        let ((found, status), (host, server)) =
            (channel(), (Arc::clone(&host), Arc::clone(&server)));
        disk.pause_at(disk.calls() + call, move || {
            let (done, looked) = channel();
            std::thread::spawn(move || {
                // Without a sender, the upkeep runs once.
                let (_, stopped) = channel();
                host.upkeep(&server, &stopped);
                done.send(host.role.status().unwrap().shards[0].sequence)
            });
            found.send(looked.recv_timeout(LIMIT)).unwrap();
        });
        store.checkpoint().unwrap();
        if disk.unpause() {
            return assert!(call > 0);
        }
        assert!(status.recv().unwrap().expect("they have not waited") > sequence);
    }
}
