//! The validity period of a certificate.

use super::asn1;
use rustls::pki_types::CertificateDer;
use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Result, BERReader, BERReaderSeq, Tag};

/// Start or end of a certificate's validity period.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moment {
    /// Seconds since 1970.
    pub seconds: u64,
    /// The day, as in `2027-12-24`.
    pub day: String,
}

/// Returns the start and end of a certificate's validity period; `None` if the certificate is malformed.
pub fn validity(certificate: &CertificateDer<'_>) -> Option<[Moment; 2]> {
    let moments = asn1::parse_der(certificate, |reader| {
        reader.read_sequence(|parts| {
            let moments = parts.next().read_sequence(|fields| {
                fields.read_optional(|version| {
                    version.read_tagged(Tag::context(0), |number| number.read_u8())
                })?;
                for _ in ["serial number", "algorithm", "issuer"] {
                    fields.next().read_der()?;
                }
                let moments = fields
                    .next()
                    .read_sequence(|both| Ok([moment(both.next())?, moment(both.next())?]))?;
                skip_rest(fields)?;
                Ok(moments)
            })?;
            skip_rest(parts)?;
            Ok(moments)
        })
    });
    moments.ok()
}

fn moment(reader: BERReader<'_, '_>) -> ASN1Result<Moment> {
    let time = match reader.lookahead_tag()? {
        TAG_UTCTIME => *reader.read_utctime()?.datetime(),
        _ => *reader.read_generalized_time()?.datetime(),
    };
    let seconds = u64::try_from(time.unix_timestamp()).unwrap_or(0);
    Ok(Moment { seconds, day: time.date().to_string() })
}

fn skip_rest(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<()> {
    while fields.read_optional(|field| field.read_der())?.is_some() {}
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    #[test]
    fn begin_and_end_of_a_certificate() {
        let mut parameters = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        parameters.not_before = date_time_ymd(2001, 9, 9);
        // Years from 2050 on have another format.
        parameters.not_after = date_time_ymd(2096, 10, 2);
        let certificate = parameters.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let moment = |seconds, day: &str| Moment { seconds, day: day.to_owned() };
        let expected = [moment(999_993_600, "2001-09-09"), moment(3_999_974_400, "2096-10-02")];
        assert_eq!(validity(certificate.der()), Some(expected));
        assert_eq!(validity(&CertificateDer::from(&certificate.der()[..99])), None);
    }
}
