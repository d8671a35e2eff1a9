//! The fields of certificates and revocation lists that the library webpki does not expose or accept.

use super::asn1;
use rustls::pki_types::CertificateDer;
use std::sync::Arc;
use yasna::Tag;

/// First bytes of DER items.
const INTEGER: u8 = 0x02;
const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

const VERSION_3: [u8; 5] = [VERSION, 3, INTEGER, 1, 2];
/// The id of the extension basicConstraints, and the content with which it marks an authority.
const BASIC_CONSTRAINTS: [u8; 5] = [6, 3, 85, 29, 19];
const IS_AUTHORITY: [u8; 3] = [1, 1, 0xff];
/// The id of the attribute commonName.
const COMMON_NAME: [u8; 5] = [6, 3, 85, 4, 3];

/// The issuer of a certificate, and its serial number in DER.
pub type Serial = (Name, Vec<u8>);

/// The attributes of a name: the id of each, and the ASCII letters and digits of its value in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Name(Arc<[(Vec<u8>, Vec<u8>)]>);

impl Name {
    fn of(der: &[u8]) -> Option<Self> {
        let mut attributes = Vec::new();
        for set in items(der)? {
            // Earlier releases of Go do not sort the set as DER requires.
            for pair in asn1::parse_ber(&set, |it| it.collect_set_of(|it| it.read_der())).ok()? {
                let [id, value] = items(&pair)?.try_into().ok()?;
                let value = asn1::parse_der(&value, |it| it.read_tagged_der()).ok()?;
                let text = value.value().iter().filter(|byte| byte.is_ascii_alphanumeric());
                attributes.push((id, text.map(u8::to_ascii_lowercase).collect()));
            }
        }
        Some(Self(attributes.into()))
    }

    /// Returns whether a revocation list with this name may be that of `issuer`. Go, and so cfssl, writes the name of a
    /// list anew: with other types of strings, in another order, and without attributes such as `emailAddress`.
    pub fn may_be(&self, issuer: &Self) -> bool {
        self.0.iter().all(|attribute| issuer.0.contains(attribute))
    }
}

/// Splits a sequence into its items, which stay encoded.
fn items(der: &[u8]) -> Option<Vec<Vec<u8>>> {
    asn1::parse_der(der, |reader| reader.collect_sequence_of(|item| item.read_der())).ok()
}

fn sequence(items: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| items.iter().for_each(|item| writer.next().write_der(item)));
    })
}

/// Returns the fields of a certificate or a revocation list, without the version, which begins with `version`.
fn fields(der: &[u8], version: u8) -> Option<Vec<Vec<u8>>> {
    let mut fields = items(items(der)?.first()?)?;
    if fields.first()?.first() == Some(&version) {
        fields.remove(0);
    }
    Some(fields)
}

/// Returns the name by which revocation lists know a certificate.
pub fn serial(certificate: &[u8]) -> Option<Serial> {
    let fields = fields(certificate, VERSION)?;
    Some((Name::of(fields.get(2)?)?, fields.first()?.clone()))
}

/// Returns the common name of a certificate's subject; of several, the last, as Go does. `None` if it is missing, empty
/// or not UTF-8.
pub fn common_name(certificate: &[u8]) -> Option<String> {
    let mut name = None;
    for set in items(fields(certificate, VERSION)?.get(4)?)? {
        for pair in asn1::parse_ber(&set, |it| it.collect_set_of(|it| it.read_der())).ok()? {
            let [id, value] = items(&pair)?.try_into().ok()?;
            if id == COMMON_NAME {
                name = Some(asn1::parse_der(&value, |it| it.read_tagged_der()).ok()?);
            }
        }
    }
    String::from_utf8(name?.value().to_vec()).ok().filter(|name| !name.is_empty())
}

/// Returns whether a certificate names itself as its issuer.
pub fn is_root(certificate: &[u8]) -> bool {
    fields(certificate, VERSION).is_some_and(|fields| fields.get(2) == fields.get(4))
}

/// Returns the certificates in a revocation list of version 1 or 2; `None` if it is malformed.
pub fn revoked(list: &[u8]) -> Option<Vec<Serial>> {
    let fields = fields(list, INTEGER)?;
    let [algorithm, issuer, time, rest @ ..] = &fields[..] else { return None };
    // A certificate has the same outline, but other types.
    if !matches!([algorithm[0], issuer[0], time[0]], [SEQUENCE, SEQUENCE, 0x17 | 0x18]) {
        return None;
    }
    let issuer = Name::of(issuer)?;
    let entries = rest.iter().find(|field| field[0] == SEQUENCE);
    let entries = entries.map_or(Some(Vec::new()), |entries| items(entries))?;
    entries.iter().map(|entry| Some((issuer.clone(), items(entry)?.first()?.clone()))).collect()
}

/// Returns whether a certificate may sign others: it is marked as an authority, or is a root without basicConstraints,
/// such as one of version 1.
pub fn may_sign(certificate: &[u8]) -> bool {
    let all = fields(certificate, VERSION).and_then(|fields| extensions(fields.last()?));
    let is_constraint = |extension: &&Vec<u8>| {
        items(extension).unwrap_or_default().first().is_some_and(|id| *id == BASIC_CONSTRAINTS)
    };
    match all.iter().flatten().find(is_constraint) {
        Some(constraints) => marks_authority(constraints),
        None => is_root(certificate),
    }
}

/// Splits the last field of a certificate into its extensions; `None` if it is another field.
fn extensions(field: &[u8]) -> Option<Vec<Vec<u8>>> {
    items(&asn1::parse_der(field, |it| it.read_tagged(Tag::context(3), |it| it.read_der())).ok()?)
}

fn marks_authority(extension: &[u8]) -> bool {
    let look = || {
        let parts = items(extension).filter(|parts| parts.len() > 1)?;
        let value = asn1::parse_der(parts.last()?, |reader| reader.read_bytes()).ok()?;
        Some(parts[0] == BASIC_CONSTRAINTS && items(&value)?.first()?[..] == IS_AUTHORITY)
    };
    look().unwrap_or(false)
}

/// The certificate of a client or a server, in a form that webpki accepts.
///
/// OpenSSL and Go accept two kinds that webpki refuses: those of version 1, which `openssl x509 -req` makes, and those
/// that are marked as authorities, which `openssl req -x509` makes. Such a certificate is rewritten as version 3 and
/// without that mark. All other fields stay, so webpki checks them as usual.
#[derive(Debug)]
pub struct Leaf<'a> {
    /// The certificate for webpki.
    pub der: CertificateDer<'a>,
    /// After a rewrite: the new signed part, and the original one, which the signature covers.
    signed: Option<[Vec<u8>; 2]>,
}

impl<'a> Leaf<'a> {
    /// Rewrites `certificate` if webpki would refuse its form.
    pub fn of(certificate: &'a CertificateDer<'_>) -> Self {
        let unchanged = || Self { der: CertificateDer::from(&certificate[..]), signed: None };
        Self::rewrite(certificate).unwrap_or_else(unchanged)
    }

    fn rewrite(certificate: &[u8]) -> Option<Self> {
        let mut parts = items(certificate)?;
        let mut fields = items(parts.first()?)?;
        if fields.first()?[0] != VERSION {
            // Version 1 has six fields, and no extensions.
            (fields.len() == 6).then(|| fields.insert(0, VERSION_3.to_vec()))?;
        } else {
            let field = fields.pop().filter(|field| field[0] == EXTENSIONS)?;
            let tag = Tag::context(3);
            let mut extensions = extensions(&field)?;
            extensions.remove(extensions.iter().position(|it| marks_authority(it))?);
            fields.extend((!extensions.is_empty()).then(|| {
                let list = sequence(&extensions);
                yasna::construct_der(|it| it.write_tagged(tag, |it| it.write_der(&list)))
            }));
        }
        let rewritten = sequence(&fields);
        let original = std::mem::replace(&mut parts[0], rewritten.clone());
        Some(Self { der: sequence(&parts).into(), signed: Some([rewritten, original]) })
    }

    /// Returns the bytes that a signature over `message` has to cover.
    pub fn as_signed<'m>(&'m self, message: &'m [u8]) -> &'m [u8] {
        match &self.signed {
            Some([rewritten, original]) if rewritten == message => original,
            _ => message,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    #[test]
    fn damaged_certificates_cause_no_panic() {
        let mut parameters = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = parameters.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let whole = certificate.der();
        assert!(
            Leaf::of(whole).signed.is_some() && Leaf::of(&Leaf::of(whole).der).signed.is_none()
        );
        assert!(serial(whole).is_some() && revoked(whole).is_none());
        assert_eq!(common_name(whole).as_deref(), Some("rcgen self signed cert"));
        for at in 0..whole.len() {
            assert_eq!(serial(&whole[..at]), None);
            for byte in [0, 1, SEQUENCE, 0x80, 0xff] {
                let mut damaged = whole.to_vec();
                damaged[at] = byte;
                drop(common_name(&damaged));
                drop((serial(&damaged), revoked(&damaged), Leaf::of(&damaged.clone().into())));
            }
        }
    }
}
