//! An encrypted file behaves as a plain one, and tells a wrong key from damage.

use super::{BLOCK, FILE, content, disk, env, plain, read, write};
use crate::file::BUFFER_SIZE;
use slotcask_format::key_header::KeyHeader;
use slotcask_io::sim::Profile;
use slotcask_io::{AlignedBuf, IoErrorKind, OpenMode, SimDisk, SimOptions, Write, hold, lend};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::path::Path;
use zerocopy::IntoBytes;

fn with_file(blocks: usize) -> SimDisk {
    let disk = disk(Profile::Sector512);
    write(&env(&disk, &[1]), FILE, blocks).unwrap();
    disk
}

fn refusal(disk: &SimDisk, key: u8) -> IoErrorKind {
    let before = disk.read_all(Path::new(FILE));
    let error = env(disk, &[key]).disk.open(Path::new(FILE), OpenMode::ReadWrite).unwrap_err();
    assert_eq!(disk.read_all(Path::new(FILE)), before);
    error.kind
}

#[test]
pub(super) fn sizes_exclude_the_header() {
    let disk = with_file(3);
    let (env, path) = (env(&disk, &[1]), Path::new(FILE));
    let file = env.disk.open(path, OpenMode::ReadWrite).unwrap();
    let sizes = || {
        let (stat, listed) = (env.disk.stat(path).unwrap(), env.disk.list(Path::new("/")).unwrap());
        [file.size().unwrap(), stat.unwrap().len, listed[0].stat.len].map(|len| len / BLOCK as u64)
    };
    assert_eq!(sizes(), [3; 3]);
    file.allocate(5 * BLOCK as u64).unwrap();
    assert_eq!(sizes(), [5; 3]);
    assert!(file.truncate(100).unwrap_err().message.contains("whole blocks"));
    file.truncate(BLOCK as u64).unwrap();
    assert_eq!(sizes(), [1; 3]);
    let mut bytes = AlignedBuf::zeroed(2 * BLOCK);
    assert_eq!(file.read_at(0, &mut bytes).unwrap_err().kind, IoErrorKind::UnexpectedEof);
    assert_eq!(bytes[..BLOCK], content(1)[..]);
}

#[test]
pub(super) fn reserved_space_reads_as_zeros_and_written_zeros_are_hidden() {
    let disk = with_file(1);
    let file = env(&disk, &[1]).disk.open(Path::new(FILE), OpenMode::ReadWrite).unwrap();
    file.allocate(3 * BLOCK as u64).unwrap();
    file.write_at(BLOCK as u64, &AlignedBuf::zeroed(BLOCK)).unwrap();
    assert!(disk.read_raw(Path::new(FILE), 3 * BLOCK as u64, 16) != [0; 16]);
    // A torn write leaves some sectors of a block unwritten.
    disk.zero_sector(Path::new(FILE), 2 * 8 + 3);
    let mut expected = [&content(1)[..], &[0; 2 * BLOCK]].concat();
    expected[3 * 512..4 * 512].fill(0);
    assert!(read(&env(&disk, &[1]), FILE).unwrap() == expected);
}

#[test]
fn a_part_is_decrypted_and_distant_sectors_are_not() {
    let disk = with_file(4);
    let file = env(&disk, &[1]).disk.open(Path::new(FILE), OpenMode::Read).unwrap();
    let (plain, mut bytes) = (&content(4)[BLOCK..], AlignedBuf::zeroed(3 * BLOCK));
    let edges = [0, 1, 511, 512, 513, BLOCK - 1, BLOCK, BLOCK + 700, 3 * BLOCK - 1, 3 * BLOCK];
    for (at, from) in edges.into_iter().enumerate() {
        for to in edges[at + 1..].iter().copied() {
            let wanted = (BLOCK + from) as u64..(BLOCK + to) as u64;
            file.read_part(BLOCK as u64, &mut bytes, wanted).unwrap();
            for (sector, (found, plain)) in bytes.chunks(512).zip(plain.chunks(512)).enumerate() {
                let is_wanted = (from / 512..to.div_ceil(512)).contains(&sector);
                assert_eq!(found == plain, is_wanted, "sector {sector} for {from}..{to}");
            }
        }
    }
}

#[test]
pub(super) fn pieces_arrive_decrypted() {
    let disk = with_file(8);
    let file = env(&disk, &[1]).disk.open(Path::new(FILE), OpenMode::Pooled).unwrap();
    let (mut bytes, mut lens) = (AlignedBuf::zeroed(7 * BLOCK), Vec::new());
    let mut arrived = |there: &mut [u8]| {
        assert!(there[..] == content(8)[BLOCK..][..there.len()]);
        lens.push(there.len() / BLOCK);
        ControlFlow::Continue(())
    };
    file.read_in_pieces(BLOCK as u64, &mut bytes, 3 * BLOCK, &mut arrived).unwrap();
    assert_eq!(lens, [3, 6, 7]);
}

#[test]
fn writes_may_be_longer_than_a_buffer() {
    let blocks = 2 * BUFFER_SIZE / BLOCK + 5;
    let (disk, data) = (with_file(blocks), content(blocks));
    let env = env(&disk, &[1]);
    let file = env.disk.open(Path::new("/many"), OpenMode::Create).unwrap();
    let part = |range: std::ops::Range<usize>| Write {
        offset: (range.start * BLOCK) as u64,
        data: &data[range.start * BLOCK..range.end * BLOCK],
    };
    file.allocate(data.len() as u64).unwrap();
    file.write_many(&[part(blocks - 2..blocks), part(3..blocks - 2), part(0..1), part(1..3)])
        .unwrap();
    file.write_many(&[]).unwrap();
    assert!([FILE, "/many"].iter().all(|path| read(&env, path).unwrap() == data[..]));
}

#[test]
pub(super) fn equal_files_have_no_ciphertext_in_common() {
    let disk = with_file(2);
    write(&env(&disk, &[1]), "/other", 2).unwrap();
    let raw = |path| disk.read_raw(Path::new(path), 2 * BLOCK as u64, 2 * BLOCK);
    let all = [raw(FILE), raw("/other"), content(2).to_vec()].concat();
    assert_eq!(all.chunks(16).collect::<BTreeSet<_>>().len(), all.len() / 16);
}

#[test]
pub(super) fn one_copy_of_the_header_is_enough() {
    let whole = with_file(2);
    for bit in 0..8 * KeyHeader::SIZE as u64 {
        for copy in [0, 8 * BLOCK as u64] {
            let disk = whole.fork();
            disk.flip_bit(Path::new(FILE), copy + bit);
            assert!(read(&env(&disk, &[1]), FILE).unwrap() == content(2)[..]);
            let file = env(&disk, &[1]).disk.open(Path::new(FILE), OpenMode::Read).unwrap();
            assert!(file.notice().unwrap().contains("damaged"));
            assert_eq!(refusal(&disk, 2), IoErrorKind::WrongKey);
            disk.flip_bit(Path::new(FILE), 8 * BLOCK as u64 - copy + bit);
            assert_eq!(refusal(&disk, 1), IoErrorKind::KeyDamaged);
        }
    }
}

#[test]
fn the_header_of_another_file_or_release_is_refused() {
    let disk = with_file(2);
    let mut header = KeyHeader::decode(&disk.read_raw(Path::new(FILE), 0, BLOCK)).unwrap();
    write(&env(&disk, &[1]), "/other", 2).unwrap();
    disk.copy_sector(Path::new("/other"), 0, Path::new(FILE), 0);
    assert_eq!(refusal(&disk, 1), IoErrorKind::KeyDamaged);
    header.cipher = 2.into();
    header.seal();
    disk.write_raw(Path::new(FILE), 0, header.as_bytes());
    assert_eq!(refusal(&disk, 1), IoErrorKind::NewerCipher);
}

#[test]
fn a_spare_whose_key_is_lost_gets_a_new_one() {
    let (disk, spare) = (disk(Profile::Sector512), "/log-0000000000000001.spare");
    write(&env(&disk, &[1]), spare, 2).unwrap();
    assert_eq!(read(&env(&disk, &[2]), spare).unwrap_err().kind, IoErrorKind::WrongKey);
    let file = env(&disk, &[2]).disk.open(Path::new(spare), OpenMode::ReadWrite).unwrap();
    file.write_at(0, &content(2)).unwrap();
    assert!(read(&env(&disk, &[2]), spare).unwrap() == content(2)[..]);
}

#[test]
pub(super) fn the_reserve_makes_room_for_a_new_file() {
    let capacity_bytes = Some(16 * BLOCK as u64);
    let disk = SimDisk::new(SimOptions { capacity_bytes, ..SimOptions::default() });
    let (env, reserve) = (env(&disk, &[1]), Path::new("/reserve"));
    hold(&*env.disk, reserve, 14 * BLOCK as u64).unwrap();
    assert_eq!(write(&env, FILE, 1).unwrap_err().kind, IoErrorKind::DiskFull);
    assert_eq!(plain(&disk).disk.stat(Path::new(FILE)).unwrap(), None);
    assert!(lend(&*env.disk, reserve, BLOCK as u64).unwrap());
    write(&env, FILE, 1).unwrap();
}
