//! The deadlines of leases.

use super::*;

impl Server {
    /// Renews a lease beside the batches, and returns its time to live.
    fn renew(&self, id: i64) -> i64 {
        let attempt = |_| {
            let renewal = self.machine.renewals().begin(self.term, id, self.now);
            match renewal.finish(&View::new(&self.tables, self.state())).unwrap() {
                Reply::Lease(lease) => Some(lease.ttl),
                _ => None,
            }
        };
        (0..2).find_map(attempt).expect("the second attempt is answered")
    }

    /// Has one key, which belongs to the lease 1.
    fn with_lease(ttl: i64) -> Self {
        let mut server = Self::default();
        server.batch(&[grant(1, ttl), Command::Put(pair(0, 1))]);
        server
    }
}

#[test]
fn a_lease_expires_after_its_last_renewal_even_if_a_batch_is_lost() {
    let mut server = Server::default();
    server.batch(&[grant(1, 5), Command::Put(pair(0, 1))]);
    server.pass(4);
    server.run(Command::Renew(LeaseId { id: 1 }));
    server.evaluate(&[Command::Revoke(LeaseId { id: 1 })]);
    server.pass(4);
    assert_eq!(server.count(), 1);
    server.now += Duration::from_secs(1);
    assert!(!server.evaluate(&[TICK]).1.is_empty());
    let late = server.run(Command::Renew(LeaseId { id: 1 }));
    assert_eq!(late, Reply::Lease(LeaseResponse { header: None, id: 1, ttl: 0 }));
    server.run(TICK);
    assert_eq!((server.count(), server.state().leases, server.tables.0[2].len()), (0, 0, 1));
}

#[test]
fn a_new_leader_restarts_leases_and_a_stall_extends_them() {
    for (term, stall, left) in [(1, 0, 6), (0, 60, 3)] {
        let mut server = Server::default();
        server.batch(&[grant(1, 5), Command::Put(pair(0, 1))]);
        server.pass(2);
        (server.term, server.now) = (term, server.now + Duration::from_secs(stall));
        server.pass(left);
        assert_eq!(server.count(), 1);
        server.pass(1);
        assert_eq!(server.count(), 0);
    }
}

#[test]
fn a_series_of_stalls_keeps_no_lease_alive() {
    let mut server = Server::with_lease(5);
    for left in [1, 1, 0] {
        server.now += Duration::from_secs(3);
        server.run(TICK);
        assert_eq!(server.count(), left);
    }
}

#[test]
fn renewals_need_no_batch_and_end_with_the_tick_that_finds_the_lease_expired() {
    let mut server = Server::with_lease(5);
    assert_eq!(server.renew(2), 0);
    for _ in 0..10 {
        server.now += Duration::from_secs(4);
        assert_eq!(server.renew(1), 5);
    }
    server.run(TICK);
    server.pass(4);
    assert_eq!(server.count(), 1);
    // A renewal has read the clock before the tick, whose writes are not applied yet.
    server.now += Duration::from_secs(1);
    assert!(!server.evaluate(&[TICK]).1.is_empty());
    server.now -= Duration::from_secs(1);
    assert_eq!(server.renew(1), 0);
    server.now += Duration::from_secs(60);
    server.run(TICK);
    assert_eq!(server.count(), 0);
}

#[test]
fn a_renewal_before_the_first_batch_of_a_term_counts() {
    let mut server = Server::with_lease(5);
    server.pass(4);
    server.now += Duration::from_secs(1);
    server.evaluate(&[TICK]);
    (server.term, server.now) = (1, Duration::from_secs(100));
    assert_eq!(server.renew(1), 5);
    // The first batch has read the clock long before that renewal.
    server.now = Duration::from_secs(90);
    server.pass(14);
    assert_eq!(server.count(), 1);
    server.pass(1);
    assert_eq!(server.count(), 0);
}

#[test]
fn a_lost_grant_of_the_same_id_shortens_no_lease() {
    let mut server = Server::with_lease(60);
    server.evaluate(&[Command::Revoke(LeaseId { id: 1 }), grant(1, 2)]);
    server.pass(59);
    assert_eq!(server.renew(1), 60);
    server.pass(59);
    assert_eq!(server.count(), 1);
}

#[test]
fn a_lease_is_not_renewed_while_its_keys_are_deleted() {
    let mut server = Server::with_lease(100);
    (0..2000).for_each(|key| drop(server.run(Command::Put(pair(key, 1)))));
    assert!(server.batch(&[Command::Revoke(LeaseId { id: 1 })])[0].is_unfinished);
    assert_eq!(server.renew(1), 0);
    let late = server.run(Command::Renew(LeaseId { id: 1 }));
    assert!(server.state().removal.is_some());
    assert_eq!(late, Reply::Lease(LeaseResponse { header: None, id: 1, ttl: 0 }));
}

#[test]
fn the_id_of_a_large_lease_keeps_no_deadline_after_its_revocation() {
    let mut server = Server::with_lease(100);
    (0..200).for_each(|key| drop(server.run(Command::Put(pair(key, 1)))));
    assert!(server.batch(&[Command::Revoke(LeaseId { id: 1 })])[0].is_unfinished);
    while server.state().removal.is_some() {
        server.run(TICK);
    }
    server.batch(&[grant(1, 5), Command::Put(pair(0, 1))]);
    server.pass(4);
    assert_eq!(server.count(), 1);
    server.pass(1);
    assert_eq!(server.count(), 0);
}

#[test]
fn a_lease_keeps_no_deadline_of_an_earlier_one_with_its_id() {
    let mut server = Server::with_lease(100);
    server.batch(&[Command::Revoke(LeaseId { id: 1 }), grant(1, 5), Command::Put(pair(0, 1))]);
    server.evaluate(&[grant(2, 100)]);
    server.batch(&[grant(2, 5), Command::Put(pair(1, 2))]);
    // The next batch has read the clock before this renewal.
    server.now = Duration::from_secs(2);
    assert_eq!(server.renew(2), 5);
    server.now = Duration::ZERO;
    for (seconds, left) in [(4, 2), (1, 1), (1, 1), (1, 0)] {
        server.pass(seconds);
        assert_eq!(server.count(), left);
    }
}
