//! Seeded sequences of calls by several users, while root changes their passwords, roles and permissions.
//!
//! Releases of etcd up to 3.5.32 omit checks that later ones make, and slotcask too. Unless `is_strict` is set, a
//! sequence leaves out the calls on which those releases differ.

use super::*;
use crate::etcd::sequences::Sequence;
use slotcask_etcd::wire::schema::Described;
use std::collections::BTreeMap;
use std::fmt::Debug;

const USERS: [&str; 4] = ["ann", "bob", "\u{e9}ve", "root"];
const ROLES: [&str; 4] = ["a", "b", "c", "root"];
const CALLS: usize = 70;

pub struct UserSequence<'a> {
    /// The source of random numbers and of requests for keys.
    keys: Sequence<'a>,
    members: &'a [(String, Client)],
    is_json: bool,
    is_strict: bool,
    /// The passwords with which users can log in.
    passwords: BTreeMap<String, String>,
    /// The last token of each user, and whether it is valid.
    tokens: BTreeMap<String, (String, bool)>,
    /// The token of the current caller.
    token: Option<String>,
    pub transcript: Vec<String>,
}

/// Removes what may differ between servers.
fn normalize(value: &mut Value) {
    let Value::Object(object) = value else { return };
    for (name, value) in object.iter_mut() {
        match (&**name, value) {
            ("token" | "hash", value) => *value = Value::Null,
            ("TTL", value) if value != "-1" => *value = Value::Null,
            ("keys" | "leases", Value::Array(items)) => items.sort_by_key(Value::to_string),
            (_, Value::Array(items)) => items.iter_mut().for_each(normalize),
            (_, value) => normalize(value),
        }
    }
    // Debian builds etcd with a later gateway than etcd's own releases have. Its errors lack some keys.
    if let Some(code) = object.remove("grpc_code") {
        object.insert("code".into(), code);
    }
    let ignored = ["cluster_id", "member_id", "raft_term", "http_code", "http_status"];
    object.retain(|name, value| {
        !(ignored.contains(&&**name) || name == "error" && value.is_string())
    });
    object.sort_keys();
}

/// Swaps the ends of a range that ends before it begins. Whether etcd permits such a range depends on the shape of
/// its tree of permissions.
fn order(key: &mut Bytes, end: &mut Bytes) {
    if !matches!(**end, [] | [0]) && end < key {
        std::mem::swap(key, end);
    }
}

/// Orders all ranges of a transaction. Unless `is_free` is set, its puts get neither leases nor `prev_kv`.
fn adjust(txn: &mut TxnRequest, is_free: bool) {
    txn.compare.iter_mut().for_each(|it| order(&mut it.key, &mut it.range_end));
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match op.request.as_mut().unwrap() {
            Op::Range(it) => order(&mut it.key, &mut it.range_end),
            Op::Delete(it) => order(&mut it.key, &mut it.range_end),
            Op::Put(_) if is_free => {}
            Op::Put(put) => (put.prev_kv, put.lease) = (false, 0),
            Op::Txn(nested) => adjust(nested, is_free),
        }
    }
}

impl<'a> UserSequence<'a> {
    /// Prepares the sequences for a new server.
    pub fn new(members: &'a [(String, Client)], is_json: bool, is_strict: bool) -> Self {
        let (passwords, tokens, transcript) = Default::default();
        let keys = Sequence::new(0, &[]);
        Self { keys, members, is_json, is_strict, passwords, tokens, token: None, transcript }
    }

    /// Runs the sequence with this number. It begins and ends without authentication.
    pub async fn run(&mut self, number: usize) {
        self.keys = Sequence::new(number, &[]);
        self.transcript.clear();
        for _ in 0..12 {
            self.manage(false).await;
        }
        if self.keys.one_in(4) && self.call::<_, HeaderResponse>(ENABLE, Empty {}).await {
            self.log_in("root").await;
            self.disable().await;
        }
        self.set_password(true, "root").await;
        self.call::<_, HeaderResponse>(GRANT_ROLE, role_for("root", "root")).await;
        self.call::<_, HeaderResponse>(ENABLE, Empty {}).await;
        for _ in 0..CALLS {
            self.step().await;
        }
        self.log_in("root").await;
        self.call::<_, RangeResponse>(RANGE, everything()).await;
        self.call::<_, AuthStatusResponse>(AUTH_STATUS, Empty {}).await;
        self.disable().await;
    }

    async fn answer<A, B>(&mut self, path: &'static str, request: A) -> Value
    where
        A: Message + Default + Debug + Described + 'static,
        B: Message + Default + Described + 'static,
    {
        let (address, client) = &self.members[self.keys.below(3) % self.members.len()];
        if [WATCH, KEEP_ALIVE].contains(&path) {
            // These calls take the users and keys that the member has applied, as in etcd.
            read(client, "any").await;
        }
        let caller =
            Caller { address, client, token: self.token.as_deref(), is_json: self.is_json };
        let text = format!("{path} {request:?}");
        let answer = caller.call::<A, B>(path, request).await;
        let mut shown = answer.clone();
        normalize(&mut shown);
        let user = self.tokens.iter().find(|(_, (token, _))| Some(token) == self.token.as_ref());
        self.transcript.push(format!("{:?} {text:.900} -> {shown}", user.map(|it| it.0)));
        answer
    }

    /// Returns whether the call has succeeded.
    async fn call<A, B>(&mut self, path: &'static str, request: A) -> bool
    where
        A: Message + Default + Debug + Described + 'static,
        B: Message + Default + Described + 'static,
    {
        error_of(&self.answer::<A, B>(path, request).await).is_none()
    }

    async fn disable(&mut self) {
        assert!(self.call::<_, HeaderResponse>(DISABLE, Empty {}).await, "{:#?}", self.transcript);
        self.tokens.values_mut().for_each(|(_, is_valid)| *is_valid = false);
    }

    /// Makes a user the caller, with a new token if it needs and can get one. Returns whether its token is valid.
    async fn log_in(&mut self, name: &str) -> bool {
        if !self.tokens.get(name).is_some_and(|token| token.1)
            && let Some(password) = self.passwords.get(name).cloned()
        {
            let request = AuthenticateRequest { name: name.into(), password };
            let answer = self.answer::<_, AuthenticateResponse>(AUTHENTICATE, request).await;
            let token = answer["token"].as_str().unwrap_or_else(|| panic!("{name}: {answer}"));
            self.tokens.insert(name.into(), (token.into(), true));
        }
        self.token = self.tokens.get(name).map(|token| token.0.clone());
        self.tokens.get(name).is_some_and(|token| token.1)
    }

    fn name(&mut self, names: [&str; 4]) -> String {
        match self.keys.below(40) {
            0 => String::new(),
            1..=3 => names[3].into(),
            _ => names[self.keys.below(3)].into(),
        }
    }

    fn forget(&mut self, user: &str) {
        self.passwords.remove(user);
        self.tokens.entry(user.into()).and_modify(|token| token.1 = false);
    }

    /// Adds a user, or changes its password. Root always has one.
    async fn set_password(&mut self, is_new: bool, name: &str) {
        let is_plain = name == "root" || !self.keys.one_in(4);
        let mut password = format!("{name}{}", "*".repeat(1 + self.keys.below(70)));
        let has_password = name != "\u{e9}ve" || self.passwords.contains_key(name);
        let (is_done, has_password) = if is_new {
            let no_password = !is_plain && name == "\u{e9}ve";
            let (password, options) = (password.clone(), Some(UserAddOptions { no_password }));
            let request = AuthUserAddRequest { password, options, ..new_user(name) };
            (self.call::<_, HeaderResponse>(ADD_USER, request).await, !no_password)
        } else {
            let mut request =
                AuthUserChangePasswordRequest { name: name.into(), ..Default::default() };
            if is_plain {
                request.password.clone_from(&password);
            } else {
                request.hashed_password = if self.keys.one_in(4) { "?" } else { HASH }.into();
                password = HASHED.into();
            }
            (self.call::<_, HeaderResponse>(CHANGE_PASSWORD, request).await, has_password)
        };
        if is_done {
            self.forget(name);
            self.passwords.extend(has_password.then(|| (name.into(), password)));
        }
    }

    fn permission(&mut self) -> Permission {
        let (key, range_end) = match self.keys.below(8) {
            0 => (bytes("e"), bytes("f")),
            1 => (bytes("a"), bytes("b0")),
            2 => (bytes("b"), bytes("\0")),
            _ => (self.keys.key(), self.keys.end(true)),
        };
        Permission { perm_type: [0, 1, 2, 2, 2][self.keys.below(5)], key, range_end }
    }

    async fn manage(&mut self, is_enabled: bool) {
        let (name, role) = (self.name(USERS), self.name(ROLES));
        match self.keys.below(40) {
            0..=4 => self.set_password(true, &name).await,
            5..=6 => self.set_password(false, &name).await,
            7 => {
                let request = AuthUserRequest { name: name.clone() };
                if self.call::<_, HeaderResponse>(DELETE_USER, request).await {
                    self.forget(&name);
                }
            }
            8..=13 => _ = self.call::<_, HeaderResponse>(GRANT_ROLE, role_for(&name, &role)).await,
            14..=17 => {
                let role = if self.keys.one_in(2) { "root".into() } else { role };
                self.call::<_, HeaderResponse>(
                    REVOKE_ROLE,
                    AuthUserRevokeRoleRequest { name, role },
                )
                .await;
            }
            18..=20 => {
                _ = self
                    .call::<_, HeaderResponse>(ADD_ROLE, AuthRoleAddRequest { name: role })
                    .await
            }
            21..=22 => {
                _ = self.call::<_, HeaderResponse>(DELETE_ROLE, AuthRoleRequest { role }).await
            }
            23..=31 => {
                let perm = (!self.keys.one_in(20)).then(|| self.permission());
                // etcd's sort is stable only for up to 12 permissions.
                let known = self
                    .answer::<_, AuthRoleGetResponse>(
                        GET_ROLE,
                        AuthRoleRequest { role: role.clone() },
                    )
                    .await;
                if known["perm"].as_array().is_none_or(|known| known.len() < 12) {
                    let request = AuthRoleGrantPermissionRequest { name: role, perm };
                    self.call::<_, HeaderResponse>(GRANT_PERMISSION, request).await;
                }
            }
            32..=34 => {
                let Permission { key, range_end, .. } = self.permission();
                let request = AuthRoleRevokePermissionRequest { role, key, range_end };
                self.call::<_, HeaderResponse>(REVOKE_PERMISSION, request).await;
            }
            35..=36 => {
                _ = self.call::<_, AuthRolesResponse>(GET_USER, AuthUserRequest { name }).await
            }
            37 => _ = self.call::<_, AuthUserListResponse>(LIST_USERS, Empty {}).await,
            38 => _ = self.call::<_, AuthRolesResponse>(LIST_ROLES, Empty {}).await,
            // A failed login takes half a second, so it is rare.
            _ if !is_enabled || self.keys.one_in(3) => {
                let request = AuthenticateRequest { name, password: "wrong".into() };
                self.call::<_, AuthenticateResponse>(AUTHENTICATE, request).await;
            }
            _ => _ = self.call::<_, HeaderResponse>(ENABLE, Empty {}).await,
        }
    }

    async fn step(&mut self) {
        let name = USERS[self.keys.below(3)];
        let (is_root, is_known) = match self.keys.below(20) {
            0..=3 => {
                self.log_in("root").await;
                return self.manage(true).await;
            }
            4..=5 => (true, self.log_in("root").await),
            6 => {
                // No token, a false one, or one that may have become invalid.
                let old = self.tokens.get(name).map(|token| token.0.clone());
                self.token = [None, Some("false".into()), old][self.keys.below(3)].take();
                (false, false)
            }
            _ => (false, self.log_in(name).await),
        };
        let (is_free, may_lease) = (is_root || self.is_strict, is_known || self.is_strict);
        let id = 1 + self.keys.number(3);
        match self.keys.below(44) {
            0..=8 => {
                let request = self.keys.put();
                self.call::<_, PutResponse>(PUT, request).await
            }
            9..=14 => {
                let mut request = self.keys.range();
                order(&mut request.key, &mut request.range_end);
                self.call::<_, RangeResponse>(RANGE, request).await
            }
            15..=17 => {
                let mut request = self.keys.delete();
                order(&mut request.key, &mut request.range_end);
                self.call::<_, DeleteRangeResponse>(DELETE, request).await
            }
            18..=23 => {
                let mut request = self.keys.txn(if is_free { 0 } else { 2 });
                adjust(&mut request, is_free);
                // etcd tells an anonymous caller its revision if the transaction names no key.
                if self.token.is_none() && request == TxnRequest::default() {
                    return;
                }
                self.call::<_, TxnResponse>(TXN, request).await
            }
            24..=26 => {
                let (mut key, mut end) = (self.keys.key(), self.keys.end(is_free));
                order(&mut key, &mut end);
                self.call::<_, WatchResponse>(WATCH, watch_of(key, end)).await
            }
            27..=28 if may_lease => {
                self.call::<_, LeaseResponse>(GRANT, LeaseGrantRequest { id, ttl: 90_000 }).await
            }
            29 if may_lease => self.call::<_, HeaderResponse>(REVOKE, LeaseId { id }).await,
            30 if may_lease => {
                let request = LeaseTimeToLiveRequest { id, keys: !self.keys.one_in(3) };
                self.call::<_, LeaseTimeToLiveResponse>(TIME_TO_LIVE, request).await
            }
            31 if is_free => self.call::<_, LeaseResponse>(KEEP_ALIVE, LeaseId { id }).await,
            32 if is_free => self.call::<_, LeaseLeasesResponse>(LEASES, Empty {}).await,
            33 if is_free => {
                self.call::<_, HeaderResponse>(
                    COMPACT,
                    CompactionRequest { revision: 1 << 40, physical: false },
                )
                .await
            }
            34 if is_free => {
                let request = AlarmRequest { action: id as i32 - 1, ..Default::default() };
                self.call::<_, AlarmResponse>(ALARM, request).await
            }
            35 => {
                self.call::<_, HeaderResponse>(
                    "/etcdserverpb.Cluster/MemberRemove",
                    MemberId { id: 7 },
                )
                .await
            }
            36 => self.call::<_, HeaderResponse>("/etcdserverpb.Maintenance/Hash", Empty {}).await,
            37..=39 => self.elect(is_known).await,
            _ => return self.manage(true).await,
        };
    }

    /// The election has one lease, so no call waits. That lease has no other keys.
    async fn elect(&mut self, is_known: bool) -> bool {
        let (name, key, lease) = (bytes("e"), bytes("e/9"), 9);
        if is_known {
            self.call::<_, LeaseResponse>(GRANT, LeaseGrantRequest { id: lease, ttl: 90_000 })
                .await;
        }
        let leader = Some(LeaderKey { name: name.clone(), key: key.clone(), rev: 1, lease });
        let campaign = CampaignRequest { name: name.clone(), lease, value: bytes("value") };
        let proclaim = ProclaimRequest { leader, value: bytes("value") };
        match self.keys.below(6) {
            0 => {
                self.call::<_, LockResponse>(
                    LOCK,
                    CampaignRequest { value: Bytes::new(), ..campaign },
                )
                .await
            }
            1 => self.call::<_, HeaderResponse>(UNLOCK, UnlockRequest { key }).await,
            2 => self.call::<_, HeaderResponse>(PROCLAIM, proclaim).await,
            3 => {
                self.call::<_, HeaderResponse>(
                    RESIGN,
                    ProclaimRequest { value: Bytes::new(), ..proclaim },
                )
                .await
            }
            4 => self.call::<_, LeaderResponse>(LEADER, LeaderRequest { name }).await,
            _ => self.call::<_, CampaignResponse>(CAMPAIGN, campaign).await,
        }
    }
}
