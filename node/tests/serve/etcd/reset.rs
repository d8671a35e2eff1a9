//! A cluster that is made from a backup gives out no revision again. One that is made from an import skips none.

use super::*;
use crate::common::run;

#[tokio::test]
async fn revisions_of_a_cluster_continue_above_those_that_its_backup_lacks() {
    let mut old = Servers::start(1, &[]);
    let path = |name: &str| old.place.path(name).display().to_string();
    let [store, backup, imported] = ["db-0", "backup", "imported"].map(path);
    let first = put(&old.client(0).await, "key", "kept", 0).await;
    run(&["etcd", "import", &old.addresses[0], &imported], 0);
    old.kill(0);
    run(&["backup", &store, &backup], 0);
    // The first reset opens the backup, and the second must still recognise it.
    run(&["cluster", "reset", &backup, &format!("{backup}-unused"), "127.0.0.1:1"], 0);
    old.restart(0);
    let lost = put(&old.client(0).await, "key", "lost", 0).await;
    for (source, is_import) in [(backup, false), (imported, true)] {
        let mut new = Servers::start(0, &[]);
        (new.addresses, new.redis) = (vec![address()], vec![address()]);
        new.members = vec![address(), address()];
        let dir = new.place.path("db-0").display().to_string();
        run(&["cluster", "reset", &source, &dir, &new.members[0]], 0);
        new.running.push(Some(new.spawn(0)));
        let client = new.client(0).await;
        assert_eq!(get(&client, "key").await.unwrap().value, "kept");
        let next = put(&client, "key", "new", 0).await;
        assert!(if is_import { next == first + 1 } else { next > lost }, "{source}: {next}");
    }
}
