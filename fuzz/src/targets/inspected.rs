//! Input that the servers inspect, but never store.

use rustls::pki_types::CertificateDer;
use slotcask_foreign::{Start, options, start_of};
use slotcask_net::tls::validity;
use slotcask_net::tls::x509::{Leaf, common_name, revoked, serial};

/// Input that the binary only inspects: certificates, revocation lists, files of other products, and the header
/// `grpc-timeout`. A rewritten certificate must keep its issuer, its number and its dates.
#[must_use]
pub fn inspected(data: &[u8]) -> bool {
    let original = CertificateDer::from(data);
    let (leaf, number) = (Leaf::of(&original), serial(data));
    assert_eq!(serial(&leaf.der), number);
    assert!(validity(&original).is_none_or(|dates| validity(&leaf.der) == Some(dates)));
    assert!(common_name(data).is_none_or(|name| (1..data.len()).contains(&name.len())));
    let list = revoked(data);
    assert!(list.as_ref().is_none_or(|list| 4 * list.len() < data.len()));
    let timeout = slotcask_etcd::parse_timeout(data);
    assert!(timeout.is_none_or(|timeout| timeout.as_secs() < 3600 * 100_000_000));
    let is_foreign = matches!(start_of(data), Start::Foreign(_));
    let product = options::of_file(&String::from_utf8_lossy(data));
    number.is_some() || list.is_some() || timeout.is_some() || is_foreign || product.is_some()
}
