//! The fuzz target: damages a stored collection, and then reads and changes it.

use crate::stream::{BlockLimits, Id, Keep, Pending, Stream};
use crate::{Collection, End, Hash, Kind, List, LongString, Memory, Result, SortedSet, Source};
use std::rc::Rc;

/// Damaged counts can ask for any amount of work. The server's limits end that; here, the source does.
const READS_MAX: usize = 20_000;

struct Limited(Rc<Memory>);

impl Source for Limited {
    fn read(&self, id: u64, number: u32) -> Result<Option<Vec<u8>>> {
        if self.0.reads.get() > READS_MAX { Ok(None) } else { self.0.read(id, number) }
    }

    fn may_split(&self) -> bool {
        true
    }

    fn secret(&self) -> u64 {
        self.0.secret()
    }
}

fn word(number: usize) -> Vec<u8> {
    format!("{number:0>width$}", width = if number % 7 == 3 { 300 } else { 40 }).into_bytes()
}

/// The first byte selects the type, and the second its size. Each further 4 bytes select a part or the head, an offset, and
/// the new byte there. Nothing may panic, and a collection that passes its check must pass it after changes too. Returns
/// whether it has passed.
#[must_use]
pub fn collection(data: &[u8]) -> bool {
    let [kind, len, damage @ ..] = data else { return false };
    let len = usize::from(*len);
    match Kind::ALL[usize::from(*kind) % Kind::ALL.len()] {
        Kind::Hash => run(len, damage, |hash: &mut Hash, at| {
            let now_ms = at as u64;
            hash.set_time(now_ms)?;
            hash.put_until(
                &word(at),
                &word(at + 1),
                (at % 3 > 0).then_some(now_ms + 1 + now_ms % 5 * 40),
            )?;
            hash.set_expiry(&word(at / 2), (at % 4 > 0).then_some(now_ms + 99))?;
            hash.remove(&word(at * 5 + 1))?;
            hash.purge(usize::from(at % 8 == 7) * 3)?;
            hash.visit_timed(true, |_, _, at| at > Some(now_ms + 9))?;
            hash.scan((now_ms * 0x0123_4567, 3), |_, _| {}).map(drop)
        }),
        Kind::Set => run(len, damage, |hash: &mut Hash, at| {
            hash.put(&word(at), &word(at + 1))?;
            hash.remove(&word(at * 5 + 1))?;
            hash.scan((at as u64 * 0x0123_4567, 3), |_, _| {}).map(drop)
        }),
        Kind::SortedSet => run(len, damage, |set: &mut SortedSet, at| {
            set.put(&word(at), (at % 11) as f64)?;
            set.rank(&word(at / 2))?;
            set.visit(at / 2..at, true, |_, _| true)?;
            set.remove_range(at / 3..at / 3 + usize::from(at % 16 == 15) * 4)
        }),
        Kind::List => run(len, damage, |list: &mut List, at| {
            list.insert(list.len() / (1 + at % 3), &word(at))?;
            list.push(End::Head, &word(at))?;
            list.set(list.len() / 2, &word(at + 3))?;
            list.pop(End::Tail)?;
            list.remove_range(at / 3..at / 3 + usize::from(at % 16 == 15) * 4)
        }),
        Kind::LongString => run(len, damage, |string: &mut LongString, at| {
            string.write(at * 3000, &word(at))?;
            string.read(at * 2000..at * 2000 + 9000).map(drop)
        }),
        Kind::Stream => run(len, damage, |stream: &mut Stream, at| {
            let id = |ms: usize| Id { ms: ms as u64 + 1, sequence: 0 };
            stream.append(
                id(2 * at),
                [&b"field"[..], &word(at)],
                BlockLimits { entries: 9, size: 0 },
            )?;
            stream.delete(id(at))?;
            stream.trim_blocks(Keep::Newest(100), 1000)?;
            stream.create_group(&word(at % 4), Id::MIN, None)?;
            let Some(group) = stream.group(&word(at % 4))? else { return Ok(()) };
            stream.create_consumer(&group, &word(at % 9), 0, None)?;
            for consumer in stream.consumers(&group)?.into_iter().take(1) {
                let pending = Pending {
                    id: id(at),
                    consumer: consumer.number(),
                    delivered_at: 0,
                    deliveries: 1,
                };
                stream.put_pending(&group, &pending)?;
            }
            stream.remove_pending(&group, id(at / 3))?;
            stream.visit(0..at, false, |_, mut words| words.all(|word| !word.is_empty()))
        }),
    }
}

fn run<C: Collection>(len: usize, damage: &[u8], step: fn(&mut C, usize) -> Result<()>) -> bool {
    let memory = Rc::<Memory>::default();
    let mut collection = C::new(memory.clone());
    (0..=len).try_for_each(|at| step(&mut collection, at)).expect("a new collection is intact");
    let mut head = memory.store(collection);
    for [part, low, high, byte] in damage.as_chunks().0 {
        let mut parts = memory.parts.borrow_mut();
        let at = usize::from(*part) % (2 * parts.len() + 1);
        let bytes = parts.values_mut().nth(at).unwrap_or(&mut head);
        let offset = usize::from(u16::from_le_bytes([*low, *high])) % bytes.len();
        bytes[offset] = *byte;
    }
    let open = |head: &[u8]| C::open(Rc::new(Limited(Rc::clone(&memory))), head);
    let Ok(mut collection) = open(&head) else { return false };
    let is_intact = collection.check().is_ok();
    let changed = (len / 2..len / 2 + 20).try_for_each(|at| step(&mut collection, at));
    if changed.is_ok() {
        head = memory.store(collection);
    }
    if is_intact {
        changed.and_then(|()| open(&head)?.check()).expect("changes keep a collection intact");
    }
    is_intact
}
