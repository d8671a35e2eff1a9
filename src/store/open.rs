//! Opening a store.

use crate::options::Options;
use crate::pool::Pool;
use crate::store::catalogue::Catalogue;
use crate::store::epoch::EpochState;
use crate::store::found_images::FoundImages;
use crate::store::names::{Names, TableParts};
use crate::store::restored::{is_restored, note_restore};
use crate::store::role::Role;
use crate::store::{Store, StoreHandle, StoreInner};
use parking_lot::{Mutex, RwLock};
use slotcask_directory::{
    self as directory, Found, LiveHistory, Visit, guarded, guarded_writer, lock, lock_to_read,
    look, look_before_lock, poison_when_lost, read_history, swap, write_history, write_superblock,
};
use slotcask_format::StoreId;
use slotcask_format::feature::Feature;
use slotcask_format::history::{Epoch, EpochKind, History};
use slotcask_format::superblock::{FEATURE_COPY, FEATURES_NEW, Superblock};
use slotcask_io::Handle;
use slotcask_io::{Env, FileLock, Using};
use slotcask_shard::readers::KeptFiles;
use slotcask_shard::{
    ClockMarks, Error, Leases, OpenedShard, RecoveryReport, Result, Shard, ShardContext,
    ShardOptions, Snapshots, Timer, WatchOptions, Watches, Worker, latest, open_shards,
    serve_shard, settle_log, time_ahead, time_of,
};
use slotcask_watch::{Ident, Routing};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

impl Options {
    /// Opens the store in the directory `path`, or creates it.
    ///
    /// # Errors
    /// [`Error`]. Nothing on disk changes if the options are invalid, or if the store is locked, foreign, newer or
    /// corrupt.
    pub fn open(self, path: impl AsRef<Path>) -> Result<Store> {
        let env = self.env();
        self.open_in(env, path)
    }

    /// Creates a [temporary](Options::temporary) store in a new directory under [`std::env::temp_dir`].
    ///
    /// # Errors
    /// As [`Options::open`].
    pub fn open_temporary(self) -> Result<Store> {
        let (env, mut random) = (self.env(), [0; 16]);
        env.entropy.fill(&mut random);
        let name = format!("slotcask-{:032x}", u128::from_le_bytes(random));
        self.temporary(true).open_in(env, std::env::temp_dir().join(name))
    }

    /// As [`Options::open`], with another environment: for example a simulated disk and clock.
    ///
    /// # Errors
    /// As [`Options::open`].
    pub fn open_in(self, env: Env, path: impl AsRef<Path>) -> Result<Store> {
        self.validate()?;
        if path.as_ref().as_os_str().is_empty() {
            let reason =
                "it is empty; give the directory of the store, or \".\" for the current one";
            return Err(Error::Options { option: "path", reason: reason.to_owned() });
        }
        #[cfg(feature = "replication")]
        if let Some(leader) = self.leader.address.clone() {
            let env = self.encrypting(env);
            return self.open_follower(env, path.as_ref(), leader);
        }
        // Errors about a full disk should name the opening as the refused operation, not a write.
        Store::open_with(self.encrypting(env), path.as_ref(), self)
            .map_err(|error| error.refusing("the opening of the store"))
    }
}

/// The access of an opening to its directory.
struct Access {
    /// Limited to that directory.
    env: Env,
    /// For other directories.
    outside: Env,
    file_lock: Option<Box<dyn FileLock>>,
    /// Set for a reader that lets writers in.
    visit: Option<Visit>,
    /// Set for a writer that lets readers in.
    kept_files: Option<Arc<KeptFiles>>,
}

impl Store {
    pub(crate) fn open_with(env: Env, root: &Path, options: Options) -> Result<Self> {
        // Use an absolute path, because the working directory may change while the store is open.
        let root = &*env.disk.absolute(root)?;
        if options.temporary {
            let file_lock = directory::lock_temporary(&env, root, options.lock_timeout)?;
            return Self::open_held(env, root, options, Some(file_lock), None);
        }
        match look_before_lock(&env, root)? {
            // Do not create a new lock file: the store would look like a copied directory.
            Some(Found::Store(..)) if !options.may_adopt() && !options.read_only => {
                return Err(Error::LockMissing { path: root.to_owned() });
            }
            Some(found) if !options.may_create() => drop(found.store(root)?),
            Some(Found::Nothing) => directory::make_root(&env, root)?,
            _ => {}
        }
        if options.read_only && !options.locks_out_writers {
            return Self::open_reader(env, root, options);
        }
        Self::lock_and_open(env, root, options)
    }

    /// Opens the current state of a store for reading.
    pub(super) fn open_state(env: &Env, root: &Path, options: &Options) -> Result<Self> {
        let open = |visit: Visit| {
            let pins = Box::new(Arc::clone(&visit.pins));
            Self::open_held(env.clone(), root, options.clone(), Some(pins), Some(visit))
        };
        let opened = directory::read_beside(env, root, options.lock_timeout, open)?;
        opened.map_or_else(|| Self::lock_and_open(env.clone(), root, options.clone()), Ok)
    }

    fn lock_and_open(env: Env, root: &Path, options: Options) -> Result<Self> {
        let file_lock = if options.read_only {
            lock_to_read(&env, root, options.lock_timeout)?
        } else {
            Some(lock(&env, root, options.lock_timeout)?)
        };
        Self::open_locked(env, root, options, file_lock)
    }

    /// Opens the store whose directory is locked by `file_lock`. Without a lock, opens it for reading, and fails if
    /// another process writes to it during the opening.
    pub(crate) fn open_locked(
        env: Env,
        root: &Path,
        options: Options,
        file_lock: Option<Box<dyn FileLock>>,
    ) -> Result<Self> {
        if file_lock.is_some() {
            return Self::open_held(env, root, options, file_lock, None);
        }
        let of_store = env.clone();
        directory::undisturbed(&env, root, || Self::open_held(of_store, root, options, None, None))
    }

    fn open_held(
        env: Env,
        root: &Path,
        mut options: Options,
        mut file_lock: Option<Box<dyn FileLock>>,
        visit: Option<Visit>,
    ) -> Result<Self> {
        let outside = env.clone();
        let (mut env, guard) = match file_lock.as_deref() {
            Some(lock) => {
                let (env, disk) = if options.read_only {
                    guarded(env, lock)
                } else {
                    guarded_writer(env, root, lock)
                };
                (env, Some(disk))
            }
            None => (env, None),
        };
        let mut kept_files = None;
        if !options.read_only {
            swap::finish(&env, root)?;
        }
        // The store of a cluster's member lacks the newest writes, which are durable in its Raft log.
        if !options.read_only && !options.is_guarded {
            kept_files = KeptFiles::admit_readers(&mut env, root, &mut file_lock)?;
        }
        // Look again under the lock, because another process may have created or adopted the store.
        let mut report = RecoveryReport::default();
        let found = look(&env, root)?;
        let is_vacant = !matches!(found, Found::Store(..));
        let mut superblock = if is_vacant && options.may_create() {
            directory::sweep(&env, root)?;
            report.created = true;
            directory::create(&env, root, &options.creation())?
        } else {
            let (superblock, damage) = found.store(root)?;
            if let Some(reason) = damage {
                let what = super::health::SUPERBLOCK_DAMAGED;
                report.warnings.push(format!("{what} ({reason}); the other was used"));
            }
            *superblock
        };
        options.creation().compare(&superblock)?;
        options.check_waves(superblock.features_required.get())?;
        // Reading works without a lock file and with a changed inode number. Copies may lie on read-only media, and
        // some file systems renumber files at each mount.
        options.promote &=
            superblock.features_required.get() & FEATURE_COPY != 0 || options.awaits_acceptance;
        let adopted = !options.read_only && {
            let features = options.features(superblock.features_required.get());
            let node = superblock.node;
            let changed =
                directory::adopt(&env, root, &mut superblock, features, options.may_adopt())?;
            let is_adopted = superblock.node != node;
            note_restore(&mut superblock, is_adopted, &options) | changed
        };
        if !options.read_only && !slotcask_format::mutants::active("trust_found_names") {
            // A killed process may have renamed the superblock or the history without syncing the directory. Sync it
            // before writing anything that depends on them.
            env.disk.sync_dir(root)?;
        }
        let access = Access { env, outside, file_lock, visit, kept_files };
        let store = Self::recover(access, root, options, &mut superblock, report, adopted)?;
        if let Some(disk) = guard {
            poison_when_lost(&disk, &store.inner.shards);
        }
        store.inner.require_field_expiry()?;
        if store.inner.options.reset_time && !store.inner.read_only {
            // Take a checkpoint, so that records with the wrong time leave the log. Otherwise the next opening would
            // restore the wrong time.
            store.checkpoint()?;
        }
        if store.inner.options.promote
            && !slotcask_format::mutants::active("promote_at_first_write")
        {
            // Begin the epoch now, even without writes. Followers that are ahead of this copy learn from the epoch that
            // they must undo their extra records.
            store.inner.begin_epoch()?;
        }
        store.inner.shards.iter().for_each(|shard| shard.merge_at_opening());
        if store.inner.options.background && !store.inner.read_only {
            let mut workers = store.inner.workers.lock();
            for shard in &store.inner.shards {
                workers.push(Worker::start(shard, store.inner.options.batch_threads)?);
            }
        }
        if store.inner.check_unguarded("drop a table").is_ok() {
            store.inner.drop_discarded();
        }
        store.inner.take_in_leases()?;
        store.log_lead();
        Ok(store)
    }

    /// Recovers the shards and creates the store.
    fn recover(
        Access { env, outside, file_lock, visit, kept_files }: Access,
        root: &Path,
        options: Options,
        superblock: &mut Superblock,
        mut report: RecoveryReport,
        adopted: bool,
    ) -> Result<Self> {
        let id = StoreId(superblock.store);
        let shard_count = superblock.shard_count.get();
        let mut history = read_history(&env, root, id, shard_count as u8)?;
        history.epochs.extend(options.went_on.iter().map(|epoch| Epoch::clone(epoch)));
        let mut context = context(&env, root, &options, superblock, &history);
        report.beside_writer = visit.as_ref().is_some_and(|visit| visit.is_live);
        let has_lock_file = visit.as_ref().map_or(file_lock.is_some(), |visit| visit.has_lock_file);
        (context.pins, context.is_live) = (visit.map(|visit| visit.pins), report.beside_writer);
        context.kept_files = kept_files;
        let live =
            context.is_live.then(|| LiveHistory::open_end(&mut context.history, shard_count));
        // A copied file may have lost its reserved space, and a reset must leave the segment with the wrong time.
        context.resumes = !adopted && !context.reset_time;
        let marks = ClockMarks::read(&env, root)?;
        context.clock_mark = marks.newest().filter(|_| !context.reset_time);
        let has_waves = superblock.features_required.get() & Feature::WAVES.bit != 0;
        // Write the new identity of an adopted copy first.
        let mut opened = open_shards(&context, shard_count, has_waves, || {
            if options.went_on.is_some() {
                // From now on, each opening cuts the logs at this epoch.
                write_history(&env, root, id, &history, shard_count as u8)?;
            }
            if adopted { write_superblock(&env, root, superblock) } else { Ok(()) }
        })?;
        if let Some(live) = live {
            let newest = opened.iter().map(|shard| shard.epoch).max().unwrap_or(0);
            history = live.settle(&env, root, superblock, newest)?;
            opened
                .iter_mut()
                .flat_map(|shard| &mut shard.found)
                .for_each(|it| it.epoch = history.last());
        }
        if !has_lock_file {
            report.warnings.push(
                "the lock file could not be used without write permission; the store was checked for concurrent writes \
                 instead, and none were found"
                    .to_owned(),
            );
        }
        report.clean = report.created || opened.iter().all(|shard| shard.clean);
        report.epoch = history.last();
        for shard in &opened {
            report.shards.push(shard.report.clone());
        }
        report.warnings.extend(env.disk.fallbacks());
        let marked_ms = context.clock_mark.map(|mark| mark.time_ms);
        let seen_ms = latest(opened.iter().map(|shard| shard.time_floor_ms).chain(marked_ms));
        if let Some(warning) = time_ahead(seen_ms, env.clock.wall_ms()) {
            tracing::warn!("{warning}");
            report.warnings.push(warning);
        }
        let follows = superblock.features_required.get() & FEATURE_COPY != 0 || options.follow;
        let kind = if options.promote {
            EpochKind::Promoted
        } else if is_restored(superblock) && options.notes_restore {
            EpochKind::Restored
        } else if history.epochs.is_empty() {
            EpochKind::Created
        } else if report.clean {
            EpochKind::Reopened
        } else {
            EpochKind::Recovered
        };
        let now = env.clock.monotonic();
        let floors = || opened.iter().map(|shard| shard.time_floor_ms);
        let (time, recorded) =
            (time_of(&context, floors()), Duration::from_millis(latest(floors())));
        let (base, omitted) = match options.keeps_time {
            true => (recorded, Some(time - recorded)),
            // The source of a cluster keeps its mark, because it may be refused.
            false => {
                (time, (options.is_time_driven && options.notes_restore).then(Duration::default))
            }
        };
        let driven = options.is_time_driven.then(Default::default);
        let timer = Arc::new(Timer::new(base, now, driven, marks, omitted));
        if !options.read_only {
            timer.keep_mark(&env);
        }
        let shelves = opened.iter().map(|shard| shard.shelf.clone()).collect();
        let found = opened.iter().filter_map(|shard| shard.found.clone()).collect();
        let images = opened.iter_mut().filter_map(|shard| shard.image.take()).collect();
        let images = FoundImages::new(&env, images, &history, &report);
        let (catalogue, names, shards) = assemble(&options, &context, opened, &timer);
        slotcask_shard::share_history(&shards);
        if options.promote {
            shards.iter().for_each(|shard| shard.log.expect_former_leader());
        }
        let leases = Leases::new(&shards, &env.clock, options.background);
        let routing = Routing {
            shard_count: shard_count as u8,
            prefix_bits: superblock.shard_prefix_bits.get(),
        };
        let ident = Ident { store: id, routing, hash_seed: context.hash_seed };
        let (watchers_max, background) = (options.watchers_max, options.background);
        let watch_options = WatchOptions { watchers_max, background };
        let watches = Watches::new(shards.clone(), ident, watch_options);
        let mut inner = StoreInner {
            leases: Arc::new(leases),
            root: root.to_owned(),
            id,
            shard_count,
            outside,
            shard_prefix_bits: superblock.shard_prefix_bits.get(),
            route_mask: match superblock.shard_prefix_bits.get() {
                0 if shard_count.is_power_of_two() => shard_count - 1,
                _ => u32::MAX,
            },
            torn_page_protection: context.torn_page_protection,
            durability: options.durability,
            read_only: options.read_only,
            is_restricted: options.read_only || options.is_guarded,
            hash_seed: context.hash_seed,
            batch_len_max: match shard_count == 1 || options.independent_shards {
                true => context.log.batch_len_max(),
                false => context.log.wave_len_max(shard_count as usize),
            },
            timer,
            shelves,
            shards,
            found,
            images,
            catalogue: Mutex::new(catalogue),
            step: Mutex::new(()),
            names: RwLock::new(names),
            names_taken: AtomicU64::new(0),
            pool: Pool::default(),
            plans: Mutex::default(),
            migrating: Mutex::default(),
            epoch: Mutex::new(EpochState {
                history,
                pending: (!follows).then_some(kind),
                inherited: 0,
                inherited_ms: 0,
            }),
            role: Role::new(superblock.features_required.get(), follows).demanding(&options),
            recovery: report,
            workers: Mutex::new(Vec::new()),
            watches,
            file_lock: Mutex::new(file_lock),
            using: Using::new(),
            closed_well: Mutex::new(false),
            options,
            proxy: None,
            env,
        };
        inner.resume_waves();
        let created = inner.recovery.created;
        for shard in &inner.shards {
            inner.recovery.warnings.extend(settle_log(shard, created)?);
        }
        if follows {
            inner.follow()?;
        }
        let completed = if follows { Vec::new() } else { inner.complete_ddl()? };
        if !completed.is_empty() {
            inner.refresh_readers();
            for shard in completed {
                inner.recovery.shards[shard as usize].ddl_completed += 1;
            }
        }
        inner.set_all_bars();
        Ok(Self { inner: StoreHandle(Handle::new(inner)) })
    }
}

fn context(
    env: &Env,
    root: &Path,
    options: &Options,
    superblock: &Superblock,
    history: &History,
) -> ShardContext {
    let shards = u64::from(superblock.shard_count.get().max(1));
    let mut context = ShardContext::to_read(env, root, superblock, history);
    context.log.history_size = options.history_size.map(|size| size / shards);
    context.log.history_limit = options.history_limit;
    context.log.history_time = options.history_time;
    if let Some(bytes) = options.flush_size {
        context.log.gather_size = context.log.gather_size.min(bytes);
        context.log.queue_size_max = context.log.queue_size_max.min(bytes.saturating_mul(16));
    }
    ShardContext {
        huge_pages: options.huge_pages,
        checkpoint_batch: options.checkpoint_batch,
        map_data: options.map_data,
        value_cache: options.value_cache / shards,
        cache_client: options.cache_pool(env).map(|pool| pool.client(options.background)),
        large_memory: options.large_memory,
        large_threads: options.background,
        snapshots: Arc::new(Snapshots::new(options.snapshot_size)),
        read_only: options.read_only,
        selection: options.selection.clone(),
        is_time_driven: options.is_time_driven,
        reset_time: options.reset_time && !options.read_only,
        keeps_time: options.keeps_time,
        ..context
    }
}

fn assemble(
    options: &Options,
    context: &ShardContext,
    opened: Vec<OpenedShard>,
    timer: &Arc<Timer>,
) -> (Catalogue, Names, Vec<Arc<Shard>>) {
    let (mut catalogue, mut names) = (Catalogue::default(), Names::default());
    for shard in &opened {
        catalogue.table_last = catalogue.table_last.max(shard.table_last);
        let ddl = shard.ddl.as_ref().map_or(0, |ddl| ddl.number);
        catalogue.ddl_last = catalogue.ddl_last.max(ddl);
    }
    // The shards with the newest change determine the tables. The other shards get the change before the store is used.
    let newest = opened.iter().max_by_key(|shard| shard.ddl.as_ref().map_or(0, |ddl| ddl.number));
    for (id, mut schema) in newest.map(|shard| shard.schemas.clone()).unwrap_or_default() {
        schema.ordered = options.selection.orders(&schema);
        let mut parts = TableParts::default();
        for shard in &opened {
            let slots = shard.readers.get(&id).cloned();
            let slots = slots.map(|reader| (reader, shard.orders.get(&id).cloned()));
            parts.add(slots, shard.keydirs.get(&id).cloned(), shard.parts.get(&id).cloned());
        }
        let (name, budget) = (schema.name.clone(), context.budgets.of(id, &schema));
        names.insert(name, parts.finish(id, schema, budget));
    }
    let scrub_rate = options.scrub_rate.div_ceil(opened.len().max(1) as u64);
    let shards = opened
        .into_iter()
        .enumerate()
        .filter_map(|(number, shard)| {
            let options = ShardOptions {
                flush_interval: options.flush_interval,
                background: options.background,
                merge_rate: options.merge_rate,
                map_data: options.map_data,
                sorts: options.sorts,
                scrub_rate,
                name_expired: options.name_expired_keys,
            };
            serve_shard(context, number as u8, shard, options, timer)
        })
        .collect();
    (catalogue, names, shards)
}

impl Options {
    fn may_create(&self) -> bool {
        self.create && !self.read_only
    }

    fn may_adopt(&self) -> bool {
        self.adopt_copy && !self.read_only
    }

    /// Required features of the store after this opening; `features` are the features required so far.
    fn features(&self, features: u64) -> u64 {
        let features = features | FEATURES_NEW;
        match (self.promote, self.follow) {
            (true, _) => features & !FEATURE_COPY,
            (_, true) if !self.awaits_acceptance => features | FEATURE_COPY,
            _ => features,
        }
    }
}
