//! The cipher and the wrapping agree with the standard and with other implementations.

use super::{BLOCK, keys};
use crate::header::Copy;
use crate::xts::Xts;
use crate::{EncryptionKeys, InvalidKeys};
use aes::Aes256;
use aes::cipher::KeyInit;
use slotcask_format::key_header::KeyHeader;
use slotcask_io::Entropy;
use slotcask_io::sim::SimEntropy;

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

/// IEEE 1619-2007, annex B, vectors 10 to 14: the number of the unit, and the first and last 32 bytes of its ciphertext.
/// Their units have 512 bytes. XTS chains nothing, so these are the front of a longer unit.
const VECTORS: [(u64, &str, &str); 5] = [
    (
        0xff,
        "1c3b3a102f770386e4836c99e370cf9bea00803f5e482357a4ae12d414a3e63b",
        "773dad38014bd2092fa755c824bb5e54c4f36ffda9fcea70b9c6e693e148c151",
    ),
    (
        0xffff,
        "77a31251618a15e6b92d1d66dffe7b50b50bad552305ba0217a610688eff7e11",
        "54fbff89eeaeea791f4a7ab1f9868294a4f9e27b42af8100cb9d59cef9645803",
    ),
    (
        0xffffff,
        "e387aaa58ba483afa7e8eb469778317ecf4cf573aa9d4eac23f2cdf914e4e200",
        "ed242c8900dd1fa965bc950dfce09b132263a1eef52dd6888c309f5a7d712826",
    ),
    (
        0xffffffff,
        "bf53d2dade78e822a4d949a9bc6766b01b06a8ef70d26748c6a7fc36d80ae4c5",
        "f6516139420fcff3b7361d86322c4bd84c82f335abb152c4a93411373aaa8220",
    ),
    (
        0xffffffffff,
        "64497e5a831e4a932c09be3e5393376daa599548b816031d224bbf50a818ed23",
        "6975be5e0b4efce51cd3e70c25a1fbbbd609d273ad5b0d59631c531f6a0a57b9",
    ),
];

#[test]
fn the_vectors_of_the_standard_hold() {
    let key = bytes(concat!(
        "2718281828459045235360287471352662497757247093699959574966967627",
        "3141592653589793238462643383279502884197169399375105820974944592"
    ));
    let xts = Xts::new(&key.try_into().unwrap());
    let plain: Vec<u8> = (0..BLOCK).map(|at| at as u8).collect();
    for (unit, first, last) in VECTORS {
        let mut out = [0; BLOCK];
        xts.encrypt(unit * BLOCK as u64, &plain, &mut out);
        assert_eq!((&out[..32], &out[480..512]), (&bytes(first)[..], &bytes(last)[..]), "{unit:x}");
        xts.decrypt(unit * BLOCK as u64, &mut out);
        assert_eq!(out[..], plain);
    }
}

#[test]
fn random_blocks_equal_those_of_xts_mode() {
    let random = SimEntropy::new(1);
    for round in 0..200 {
        let (mut key, mut unit, mut plain) = ([0; 64], [0; 8], vec![0; (1 + round % 4) * BLOCK]);
        [&mut key[..], &mut unit, &mut plain].into_iter().for_each(|bytes| random.fill(bytes));
        let unit = u64::from_le_bytes(unit) >> (13 + round % 50);
        let half = |half| Aes256::new_from_slice(half).unwrap();
        let mut expected = plain.clone();
        let other = xts_mode::Xts128::new(half(&key[..32]), half(&key[32..]));
        other.encrypt_area(&mut expected, BLOCK, unit.into(), xts_mode::get_tweak_default);
        let (xts, mut out) = (Xts::new(&key), vec![0; plain.len()]);
        xts.encrypt(unit * BLOCK as u64, &plain, &mut out);
        assert!(out == expected, "round {round}");
        xts.decrypt(unit * BLOCK as u64, &mut out);
        assert!(out == plain, "round {round}");
    }
}

/// libsodium has wrapped the key of the golden file.
#[test]
fn the_golden_header_unwraps() {
    let header =
        KeyHeader::decode(include_bytes!("../../../format/golden/key_header_v1.bin")).unwrap();
    let Copy::Open(key, 1) = Copy::of(&header, &keys(&[0x22, 0x11])) else { panic!("no key fits") };
    assert!(key.iter().copied().eq(0..64));
    assert!(matches!(Copy::of(&header, &keys(&[0x22])), Copy::Foreign));
}

#[test]
fn key_files_are_parsed_and_never_shown() {
    let (new, old) = ("aB".repeat(32), "12".repeat(32));
    let parsed = EncryptionKeys::parse(format!("# 2027\r\n {new}\r\n\n{old}")).unwrap();
    assert_eq!(parsed, keys(&[0xab, 0x12]));
    assert_eq!(format!("{parsed:?}"), "EncryptionKeys { count: 2, .. }");
    assert_eq!(EncryptionKeys::parse("# none\n"), Err(InvalidKeys::Empty));
    for bad in [&old[1..], &format!("{old}0"), &format!("+{}", &old[1..]), "password"] {
        let refused = EncryptionKeys::parse(format!("{new}\n{bad}\n"));
        assert_eq!(refused, Err(InvalidKeys::Malformed { line: 2 }));
    }
    assert!(EncryptionKeys::parse(format!("{new}\n").repeat(64)).is_ok());
    assert_eq!(EncryptionKeys::parse(format!("{new}\n").repeat(65)), Err(InvalidKeys::TooMany));
}
