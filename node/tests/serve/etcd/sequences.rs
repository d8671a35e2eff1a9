//! Seeded sequences of calls, and transcripts of their responses. Parts that may differ between servers are removed.

use super::*;
use slotcask_etcd::wire::*;
use std::collections::BTreeMap;
use std::fmt::Debug;

/// Together with the keys of three elections, there are fewer than 13 keys. etcd's sort is stable only for so few.
const KEYS: [&str; 8] = ["a", "a\0", "ab", "b", "b/1", "b/2", "c", "\u{ff}"];
const CALLS: usize = 40;

pub struct Sequence<'a> {
    random: u64,
    /// Each call goes to one of these clients.
    clients: &'a [Client],
    revision: i64,
    /// True if deletes may be open-ended. Puts then never ask to keep the value or lease, because etcd would panic on
    /// that after such a delete.
    has_open_ends: bool,
    transcript: Vec<String>,
}

/// Removes the values of fields that name a server.
fn anonymous(text: &str) -> String {
    let mut parts = text.split("cluster_id: ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        let revision = part.split("revision: ").nth(1).and_then(|rest| rest.split(',').next());
        text + revision.unwrap() + &part[part.find('}').unwrap()..]
    })
}

impl<'a> Sequence<'a> {
    pub const fn new(number: usize, clients: &'a [Client]) -> Self {
        let (random, has_open_ends) = (number as u64, number.is_multiple_of(2));
        Self { random, clients, revision: 0, has_open_ends, transcript: Vec::new() }
    }

    /// Runs the sequence with this number. Both servers must have run the same sequences before.
    pub async fn run(number: usize, clients: &'a [Client]) -> Vec<String> {
        let mut this = Self::new(number, clients);
        if number == 0 {
            this.chosen().await;
        }
        this.refresh().await;
        // Whether a live event has its previous value depends on a race with compactions.
        let compacts = number.is_multiple_of(3);
        let live = this.open_watchers(false, !compacts).await;
        for _ in 0..CALLS {
            this.step(compacts && number % 2 == 1).await;
        }
        this.close_watchers(live).await;
        if compacts {
            this.compact().await;
        }
        let past = this.open_watchers(true, true).await;
        this.close_watchers(past).await;
        this.call::<_, RangeResponse>(RANGE, everything()).await;
        this.transcript
    }

    pub fn below(&mut self, end: usize) -> usize {
        self.random = xxhash_rust::xxh3::xxh3_64(&self.random.to_le_bytes());
        (self.random % end as u64) as usize
    }

    pub fn number(&mut self, end: usize) -> i64 {
        self.below(end) as i64
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn client(&mut self) -> &'a Client {
        &self.clients[self.below(3) % self.clients.len()]
    }

    pub fn key(&mut self) -> Bytes {
        if self.one_in(100) { Bytes::new() } else { bytes(KEYS[self.below(KEYS.len())]) }
    }

    pub fn end(&mut self, may_be_open: bool) -> Bytes {
        match self.below(6) {
            0 if may_be_open => bytes("\0"),
            1 => bytes("b0"),
            2 | 3 => self.key(),
            _ => Bytes::new(),
        }
    }

    fn value(&mut self) -> Bytes {
        bytes(["", "1", "2", "value"][self.below(4)])
    }

    /// A recent revision, or the next one.
    fn recent(&mut self) -> i64 {
        (self.revision + 1 - self.number(16)).max(0)
    }

    fn recent_or_zero(&mut self, rarity: usize) -> i64 {
        if self.one_in(rarity) { self.recent() } else { 0 }
    }

    pub fn range(&mut self) -> RangeRequest {
        let is_sorted = self.one_in(2);
        RangeRequest {
            key: self.key(),
            range_end: if self.one_in(2) { bytes("\0") } else { self.end(true) },
            limit: self.number(5) - 1,
            revision: if self.one_in(30) { -1 } else { self.recent_or_zero(3) },
            sort_order: if is_sorted { self.below(3) as i32 } else { 0 },
            sort_target: if is_sorted { self.below(5) as i32 } else { 0 },
            serializable: false,
            keys_only: self.one_in(6),
            count_only: self.one_in(10),
            min_mod_revision: self.recent_or_zero(10),
            max_mod_revision: self.recent_or_zero(10),
            min_create_revision: self.recent_or_zero(10),
            max_create_revision: self.recent_or_zero(10),
        }
    }

    pub fn put(&mut self) -> PutRequest {
        PutRequest {
            key: self.key(),
            value: self.value(),
            lease: if self.one_in(4) { self.number(4) } else { 0 },
            prev_kv: self.one_in(2),
            ignore_value: self.one_in(10) && !self.has_open_ends,
            ignore_lease: self.one_in(10) && !self.has_open_ends,
        }
    }

    pub fn delete(&mut self) -> DeleteRangeRequest {
        let (key, range_end) = (self.key(), self.end(self.has_open_ends));
        DeleteRangeRequest { key, range_end, prev_kv: self.one_in(2) }
    }

    fn compare(&mut self) -> Compare {
        let target = self.below(5) as i32;
        let operand = match if self.one_in(20) { self.below(5) as i32 } else { target } {
            Compare::VERSION => Operand::Version(self.number(3)),
            Compare::CREATE => Operand::Create(self.recent_or_zero(2)),
            Compare::MOD => Operand::Mod(self.recent_or_zero(2)),
            Compare::VALUE => Operand::Value(self.value()),
            _ => Operand::Lease(self.number(3)),
        };
        let (result, key, range_end) = (self.below(4) as i32, self.key(), self.end(true));
        Compare { result, target, key, operand: Some(operand), range_end }
    }

    pub fn txn(&mut self, depth: usize) -> TxnRequest {
        let compare = (0..self.below(3)).map(|_| self.compare()).collect();
        let [success, failure] = [(); 2].map(|()| {
            let count = self.below(4);
            let op = |_| match self.below(8) {
                0 if depth < 2 => Op::Txn(self.txn(depth + 1)),
                1 => Op::Delete(self.delete()),
                2..=4 => Op::Range(self.range()),
                _ => Op::Put(self.put()),
            };
            (0..count).map(op).map(Into::into).collect()
        });
        TxnRequest { compare, success, failure }
    }

    fn note<B: Debug>(&mut self, request: &str, result: Result<B, Status>) {
        let response = match result {
            Ok(response) => anonymous(&format!("{response:?}")),
            Err(error) => format!("{:?}: {}", error.code(), error.message()),
        };
        self.transcript.push(format!("{request:.1200} -> {response}"));
    }

    async fn call<A, B>(&mut self, path: &'static str, request: A)
    where
        A: Message + Default + Debug + 'static,
        B: Message + Default + Debug + 'static,
    {
        let text = format!("{path} {request:?}");
        let result = self.client().call::<A, B>(path, request).await;
        self.note(&text, result);
    }

    async fn refresh(&mut self) {
        self.revision = range(self.client(), key("a")).await.header.unwrap().revision;
    }

    async fn compact(&mut self) {
        let request = CompactionRequest { revision: self.recent(), physical: self.one_in(2) };
        self.call::<_, HeaderResponse>(COMPACT, request).await;
    }

    async fn step(&mut self, compacts: bool) {
        let id = 1 + self.number(3);
        match self.below(40) {
            0..=10 => {
                let request = self.put();
                self.call::<_, PutResponse>(PUT, request).await;
            }
            11..=18 => {
                let request = self.range();
                self.call::<_, RangeResponse>(RANGE, request).await;
            }
            19..=20 => {
                let request = self.delete();
                self.call::<_, DeleteRangeResponse>(DELETE, request).await;
            }
            21..=22 => {
                self.call::<_, LeaseResponse>(GRANT, LeaseGrantRequest { id, ttl: 90_000 }).await
            }
            23 => self.call::<_, HeaderResponse>(REVOKE, LeaseId { id }).await,
            24..=25 => self.look_at_leases(id).await,
            26..=27 => self.elect(id).await,
            28 if compacts => self.compact().await,
            _ => {
                let request = self.txn(0);
                self.call::<_, TxnResponse>(TXN, request).await;
            }
        }
        self.refresh().await;
    }

    async fn look_at_leases(&mut self, id: i64) {
        let client = self.client();
        let mut renewals =
            client.responses::<_, LeaseResponse>(KEEP_ALIVE, LeaseId { id }).await.unwrap();
        self.note("renew", renewals.message().await);
        let lease = client.call(TIME_TO_LIVE, LeaseTimeToLiveRequest { id, keys: true }).await;
        let lease = lease.map(|mut lease: LeaseTimeToLiveResponse| {
            lease.keys.sort();
            lease.ttl = lease.ttl.min(89_000);
            lease
        });
        self.note("time to live", lease);
        let leases = client.call("/etcdserverpb.Lease/LeaseLeases", Empty {}).await;
        let leases = leases.map(|mut leases: LeaseLeasesResponse| {
            leases.leases.sort_by_key(|lease| lease.id);
            leases
        });
        self.note("leases", leases);
    }

    /// Each lease has an election of its own, so no call waits.
    async fn elect(&mut self, lease: i64) {
        let (name, key) = (bytes(&format!("e{lease}")), bytes(&format!("e{lease}/{lease}")));
        let found =
            range(self.client(), RangeRequest { key: key.clone(), ..Default::default() }).await;
        let rev = found.kvs.first().map_or(1, |kv| kv.create_revision) + self.number(4) / 3;
        let leader = LeaderKey { name: name.clone(), key: key.clone(), rev, lease };
        let proclaim =
            ProclaimRequest { leader: (!self.one_in(8)).then_some(leader), value: self.value() };
        let campaign = CampaignRequest { name: name.clone(), lease, value: self.value() };
        match self.below(7) {
            0 => self.call::<_, LockResponse>(LOCK, campaign).await,
            1 => {
                self.call::<_, HeaderResponse>("/v3lockpb.Lock/Unlock", UnlockRequest { key }).await
            }
            2 => self.call::<_, HeaderResponse>(PROCLAIM, proclaim).await,
            3 => self.call::<_, HeaderResponse>(RESIGN, proclaim).await,
            4 => {
                let request = LeaderRequest { name };
                self.call::<_, LeaderResponse>("/v3electionpb.Election/Leader", request).await;
            }
            _ => self.call::<_, CampaignResponse>(CAMPAIGN, campaign).await,
        }
    }

    /// Opens a stream with some watchers. Returns it with the responses so far.
    async fn open_watchers(&mut self, is_past: bool, prev_kv: bool) -> (Watch, Vec<WatchResponse>) {
        // The first watcher never ends, so that the stream reports its progress.
        let client = self.client();
        get(client, "a").await;
        let first = WatchCreateRequest { key: bytes("none"), ..Default::default() };
        let mut watch = Watch::open(client, first).await.unwrap();
        for _ in 0..5 {
            let create = WatchCreateRequest {
                key: self.key(),
                range_end: if self.one_in(2) { bytes("\0") } else { self.end(true) },
                start_revision: if is_past { self.recent().min(self.revision) } else { 0 },
                filters: (0..2).filter(|_| self.one_in(5)).collect(),
                prev_kv: self.one_in(2) && prev_kv,
                watch_id: if self.one_in(3) { self.number(4) } else { 0 },
                ..Default::default()
            };
            self.transcript.push(format!("{create:?}"));
            watch.send(WatchAction::Create(create));
        }
        let mut responses: Vec<WatchResponse> = Vec::new();
        while responses.iter().filter(|response| response.created).count() < 6 {
            responses.push(watch.next().await);
        }
        (watch, responses)
    }

    /// Notes the responses of each watcher. Servers may group events differently.
    async fn close_watchers(&mut self, (mut watch, mut responses): (Watch, Vec<WatchResponse>)) {
        let is_progress = |it: &WatchResponse| it.watch_id == -1 && !it.created;
        let is_last = |it: &WatchResponse| {
            is_progress(it) && it.header.as_ref().unwrap().revision >= self.revision
        };
        // etcd ignores a progress request while a watcher lags, and permanently once a watcher was compacted.
        until("progress", async || {
            for response in responses.iter().filter(|it| it.compact_revision != 0) {
                watch.send(WatchAction::Cancel(WatchCancelRequest { watch_id: response.watch_id }));
            }
            watch.send(WatchAction::Progress(Empty {}));
            while !responses.last().is_some_and(is_last) {
                responses.push(
                    tokio::time::timeout(Duration::from_millis(30), watch.next()).await.ok()?,
                );
            }
            Some(())
        })
        .await;
        let mut watchers = BTreeMap::<i64, Vec<String>>::new();
        let is_cancel = |it: &WatchResponse| it.canceled && !it.created && it.compact_revision == 0;
        for response in responses.iter().filter(|it| !is_progress(it) && !is_cancel(it)) {
            let lines = watchers.entry(response.watch_id).or_default();
            lines.extend(events(response).iter().map(|event| format!("{event:?}")));
            lines.extend(response.events.is_empty().then(|| anonymous(&format!("{response:?}"))));
        }
        self.transcript.extend(watchers.iter().map(|watcher| format!("watcher {watcher:?}")));
    }

    /// A fixed sequence that covers limits, alarms and a new store.
    async fn chosen(&mut self) {
        self.call::<_, RangeResponse>(RANGE, everything()).await;
        for revision in [2, -1, 0, 0, 1, 1] {
            self.call::<_, HeaderResponse>(COMPACT, CompactionRequest { revision, physical: true })
                .await;
        }
        let failure = vec![Op::Put(pair("long", &"x".repeat(1_570_000), 0)).into()];
        self.call::<_, TxnResponse>(TXN, TxnRequest { failure, ..Default::default() }).await;
        for len in [100_000, 1_573_000, 2_200_000] {
            self.call::<_, PutResponse>(PUT, pair("long", &"x".repeat(len), 0)).await;
        }
        self.call::<_, PutResponse>(PUT, pair(&"k".repeat(65_000), "", 0)).await;
        let puts = |count: usize| (0..count).map(|at| Op::Put(pair(&at.to_string(), "", 0)).into());
        let txn = |success: Vec<RequestOp>| TxnRequest { success, ..Default::default() };
        let nested = |count| txn(vec![Op::Txn(txn(puts(count).collect())).into()]);
        let empty = txn(vec![RequestOp::default()]);
        for request in
            [txn(puts(128).collect()), txn(puts(129).collect()), nested(127), nested(128), empty]
        {
            self.call::<_, TxnResponse>(TXN, request).await;
        }
        for ttl in [-1, 0, 1, 9_000_000_000, 9_000_000_001] {
            self.call::<_, LeaseResponse>(GRANT, LeaseGrantRequest { id: -9, ttl }).await;
            self.call::<_, HeaderResponse>(REVOKE, LeaseId { id: -9 }).await;
        }
        let all = DeleteRangeRequest { key: bytes("\0"), range_end: bytes("\0"), prev_kv: false };
        for action in [AlarmRequest::ACTIVATE, AlarmRequest::GET, AlarmRequest::DEACTIVATE] {
            let request = AlarmRequest { action, member_id: 7, alarm: AlarmMember::NO_SPACE };
            self.call::<_, AlarmResponse>("/etcdserverpb.Maintenance/Alarm", request).await;
            self.call::<_, PutResponse>(PUT, pair("a", "", 0)).await;
            self.call::<_, TxnResponse>(TXN, txn(puts(1).collect())).await;
            self.call::<_, LeaseResponse>(GRANT, LeaseGrantRequest { id: 1, ttl: 90_000 }).await;
            self.call::<_, DeleteRangeResponse>(DELETE, all.clone()).await;
        }
        let stranger = || MemberId { id: 7 };
        self.call::<_, HeaderResponse>("/etcdserverpb.Cluster/MemberRemove", stranger()).await;
        self.call::<_, HeaderResponse>("/etcdserverpb.Cluster/MemberPromote", stranger()).await;
        self.call::<_, HeaderResponse>("/etcdserverpb.Auth/Authenticate", Empty {}).await;
    }
}
