//! Permissions in batches, against a model of ranges, and at their limits.

use super::*;
use crate::auth::*;

fn principal(name: &str) -> Principal {
    Principal { name: name.to_owned(), ..Principal::default() }
}

/// Each change gets other random bytes.
fn change(change: AuthChange) -> Command {
    static COUNT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
    let count = COUNT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    let random =
        Bytes::copy_from_slice(&<sha2::Sha256 as sha2::Digest>::digest(count.to_le_bytes()));
    Command::Auth(AuthCommand { change: Some(change), random })
}

fn add_user(name: &str) -> Command {
    change(AuthChange::AddUser(NewPassword { name: name.to_owned(), ..NewPassword::default() }))
}

fn add_role(name: &str) -> Command {
    change(AuthChange::AddRole(AuthRoleAddRequest { name: name.to_owned() }))
}

fn grant_role(user: &str, role: &str) -> Command {
    change(AuthChange::GrantRole(AuthUserGrantRoleRequest { user: user.into(), role: role.into() }))
}

fn permit(role: &str, perm_type: i32, keys: DeleteRangeRequest) -> Command {
    let perm = Some(Permission { perm_type, key: keys.key, range_end: keys.range_end });
    change(AuthChange::GrantPermission(AuthRoleGrantPermissionRequest { name: role.into(), perm }))
}

fn withdraw(role: &str, DeleteRangeRequest { key, range_end, .. }: DeleteRangeRequest) -> Command {
    let revoke = AuthRoleRevokePermissionRequest { role: role.into(), key, range_end };
    change(AuthChange::RevokePermission(revoke))
}

impl Server {
    /// A server with authentication, and the user `ann` with the empty roles `a` and `b`.
    fn with_users() -> Self {
        let mut server = Self::default();
        let root = [add_user(ROOT), grant_role(ROOT, ROOT), change(AuthChange::Enable(Empty {}))];
        let ann = [add_user("ann"), add_role("a"), add_role("b")];
        let all =
            root.into_iter().chain(ann).chain([grant_role("ann", "a"), grant_role("ann", "b")]);
        all.for_each(|command| assert_eq!(server.codes(&[(ROOT, command)], true), [0]));
        server
    }

    /// Evaluates a batch, and returns the code of each outcome.
    fn codes(&mut self, batch: &[(&str, Command)], is_applied: bool) -> Vec<i32> {
        let callers: Vec<_> = batch.iter().map(|(name, _)| principal(name)).collect();
        let mut each = batch.iter().zip(&callers).map(|(it, caller)| (&it.1, Some(caller)));
        let context = BatchContext { term: 1, now: self.now, room: 4 * ROOM, is_shared: false };
        let (outcomes, writes) = self.machine.run_as(&self.tables, &mut each, context).unwrap();
        if is_applied {
            self.apply(&writes);
        }
        let code = |outcome: Outcome| match outcome.reply.unwrap() {
            Reply::Failed(failure) => failure.code,
            Reply::Again(_) => -1,
            _ => 0,
        };
        outcomes.into_iter().map(code).collect()
    }
}

#[test]
fn a_command_has_the_permissions_of_its_place_in_the_batch_and_none_of_a_lost_batch() {
    let (mut server, put) = (Server::with_users(), || ("ann", Command::Put(pair(5, 0))));
    let allow = |keys| (ROOT, permit("a", Permission::WRITE, keys));
    let batch = [put(), allow(between(0, 9)), put(), (ROOT, withdraw("a", between(0, 9))), put()];
    assert_eq!(server.codes(&batch, true), [7, 0, 0, 0, 7]);
    // Both batches reach the same revision of the users.
    assert_eq!(server.codes(&[allow(between(0, 9)), put()], false), [0, 0]);
    assert_eq!(server.codes(&[allow(between(6, 9)), put()], true), [0, 7]);
    assert!(matches!(server.run(put().1), Reply::Failed(Failure { code: 3, .. })));
}

#[test]
fn ranges_and_leases_are_permitted_exactly_if_each_of_their_keys_is() {
    let mut random = 7_u64;
    let mut below = |end: u64| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (random >> 33) % end
    };
    let mut counts = [0; 2];
    for _ in 0..100 {
        let (mut server, mut is_allowed) = (Server::with_users(), [false; 16]);
        for role in ["a", "b", "a", "b", "a"] {
            // No grant may replace another.
            let (from, kind) = (below(11), below(3) as i32);
            let to = from + 1 + below(5);
            let known = View::new(&server.tables, server.state()).role(role).unwrap().unwrap();
            if known.key_permission.iter().all(|it| it.key != pair(from, 0).key) {
                assert_eq!(
                    server.codes(&[(ROOT, permit(role, kind, between(from, to)))], true),
                    [0]
                );
                (from..to).for_each(|key| is_allowed[key as usize] |= kind != Permission::READ);
            }
        }
        for lease in 1..10 {
            let (from, attached) = (below(12), [below(16), below(16)]);
            let to = from + 1 + below(4);
            let puts = attached.map(|key| (ROOT, Command::Put(pair(key, lease))));
            server.codes(&[&[(ROOT, grant(lease, 100))], &puts[..]].concat(), true);
            let batch =
                [Command::Revoke(LeaseId { id: lease }), Command::Delete(between(from, to))];
            let expected = [attached.to_vec(), (from..to).collect()]
                .map(|keys| keys.iter().all(|key| is_allowed[*key as usize]));
            expected.iter().for_each(|it| counts[usize::from(*it)] += 1);
            let codes = server.codes(&batch.map(|command| ("ann", command)), true);
            assert_eq!(
                codes,
                expected.map(|it| if it { 0 } else { 7 }),
                "{is_allowed:?} {from}..{to}"
            );
        }
    }
    assert!(counts.iter().all(|count| *count > 300), "{counts:?}");
}

#[test]
fn each_limit_refuses_the_first_change_beyond_it() {
    let mut server = Server::with_users();
    let mut fill = |free: usize, command: &dyn Fn(usize) -> Command| {
        let codes: Vec<_> =
            (0..=free).flat_map(|at| server.codes(&[(ROOT, command(at))], true)).collect();
        assert_eq!(codes.iter().position(|code| *code != 0), Some(free));
        assert_eq!(codes[free], 3);
    };
    fill(1, &|at| add_user(&"n".repeat(NAME_LEN_MAX + at)));
    fill(1, &|at| add_role(&"n".repeat(NAME_LEN_MAX + at)));
    fill(1, &|at| {
        let hash = format!("$2a${}$", COST_MAX as usize + at).into();
        change(AuthChange::ChangePassword(NewPassword {
            name: "ann".into(),
            hash,
            ..Default::default()
        }))
    });
    fill(USERS_MAX - 3, &|at| add_user(&at.to_string()));
    fill(ROLES_MAX - 3, &|at| add_role(&at.to_string()));
    fill(USER_ROLES_MAX - 2, &|at| grant_role("ann", &at.to_string()));
    fill(PERMISSIONS_MAX, &|at| permit("a", 0, between(at as u64, 9999)));
    fill(3, &|at| {
        permit(
            "b",
            0,
            DeleteRangeRequest {
                key: vec![at as u8; ROLE_LEN_MAX / 4].into(),
                ..Default::default()
            },
        )
    });
}

#[test]
fn only_the_first_user_changes_the_format_that_earlier_releases_accept() {
    let format = |server: &Server| server.tables.0[Table::Meta as usize][State::KEY][..2].to_vec();
    let mut server = Server::default();
    server.batch(&[Command::Put(pair(1, 0)), add_user(""), change(AuthChange::Disable(Empty {}))]);
    assert_eq!(format(&server), [8, 1]);
    server.run(add_user("ann"));
    assert_eq!(format(&server), [8, 2]);
}

#[test]
fn a_token_with_any_other_digit_or_secret_is_refused() {
    let (auth, other) = (Server::with_users().state().auth, Server::with_users().state().auth);
    let (auth, token) = (auth.unwrap(), Token { name: "ann".into(), revision: 9, issued_ms: 5 });
    let text = token.sign(&auth).into_bytes();
    let verified = |text: &[u8], auth| {
        Token::parse(text).filter(|(it, signature)| it.is_signed(signature, auth)).map(|it| it.0)
    };
    assert_eq!(verified(&text, &auth), Some(token));
    assert_eq!(verified(&text, other.as_ref().unwrap()), None);
    for at in 0..text.len() {
        let mut changed = text.clone();
        changed[at] = if text[at] == b'1' { b'2' } else { b'1' };
        assert_eq!([verified(&changed, &auth), verified(&text[..at], &auth)], [None, None]);
    }
}

/// The member that has received these writes may not know yet that authentication is disabled.
#[test]
fn a_caller_that_needs_authentication_writes_nothing_without_it() {
    let mut server = Server::with_users();
    let [anonymous, root] =
        ["", ROOT].map(|name| Principal { needs_auth: true, ..principal(name) });
    let put = Command::Put(PutRequest { key: "key".into(), ..PutRequest::default() });
    let disable = change(AuthChange::Disable(Empty {}));
    let batch =
        [(&put, &anonymous), (&put, &root), (&disable, &root), (&put, &anonymous), (&put, &root)];
    let mut each = batch.into_iter().map(|(command, caller)| (command, Some(caller)));
    let context = BatchContext { term: 1, now: server.now, room: 4 * ROOM, is_shared: false };
    let (outcomes, _) = server.machine.run_as(&server.tables, &mut each, context).unwrap();
    let code = |outcome: Outcome| match outcome.reply {
        Some(Reply::Failed(failure)) => failure.code,
        _ => 0,
    };
    assert_eq!(outcomes.into_iter().map(code).collect::<Vec<_>>(), [3, 0, 0, 7, 7]);
}
