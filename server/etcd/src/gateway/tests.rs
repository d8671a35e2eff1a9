//! The table of routes, and the translations at their edges.

use super::encode::{Encoder, whole};
use super::requests::{DEPTH_MAX, Scanner};
use super::{METHODS, decode};
use prost::Message;
use slotcask_mvcc::wire::schema::Described;
use slotcask_mvcc::wire::{Operand, TxnRequest};

#[test]
fn each_route_leads_to_one_method() {
    let mut routes: Vec<_> = METHODS.iter().flat_map(|method| method.routes).collect();
    let count = routes.len();
    routes.sort_unstable();
    routes.dedup();
    assert_eq!(routes.len(), count);
    assert!(METHODS.iter().all(|it| it.routes.is_empty() == it.path.starts_with("/grpc.health")));
}

#[test]
fn the_end_of_an_object_is_found_wherever_its_text_is_split() {
    let text = br#" {"a":"}\\","b\"{":[{}]}"#;
    let mut scanner = Scanner::default();
    for len in 0..text.len() {
        assert_eq!(scanner.scan(&text[..len]).unwrap(), None);
    }
    assert_eq!(scanner.scan(&[&text[..], b"{}"].concat()).unwrap(), Some(text.len()));
}

#[test]
fn the_deepest_transaction_is_decoded() {
    let nested = |count| {
        [r#"{"success":[{"request_txn":"#.repeat(count), "{}".to_owned(), "}]}".repeat(count)]
            .concat()
    };
    let (count, scan) =
        (DEPTH_MAX as usize / 3, |text: &str| Scanner::default().scan(text.as_bytes()));
    assert!(scan(&nested(count)).is_ok() && scan(&nested(count + 1)).is_err());
    let message = decode::message(nested(count).as_bytes(), TxnRequest::fields()).unwrap();
    assert!(TxnRequest::decode(&message[..]).is_ok());
}

#[test]
fn a_zero_in_a_oneof_is_kept_and_pieces_equal_the_whole() {
    let text = br#"{"compare":[{"target":"CREATE","key":"YQ==","create_revision":"0"},{}],"failure":[{"request_put":{}}]}"#;
    let fields = TxnRequest::fields();
    let request = TxnRequest::decode(&decode::message(text, fields).unwrap()[..]).unwrap();
    assert!(request.compare[0].operand == Some(Operand::Create(0)));
    assert_eq!(whole(request.encode_to_vec().into(), fields).unwrap(), text);
    let mut pieces = Vec::new();
    let mut encoder = Encoder::new(request.encode_to_vec().into(), fields, &mut pieces);
    let mut len = 0;
    while !encoder.write(&mut pieces, len).unwrap() {
        len += 1;
    }
    assert_eq!(pieces, text);
}
