//! The period in which a certificate chain is valid (RFC 5280, section 4.1.2.5).

use rustls::pki_types::CertificateDer;
use yasna::{ASN1Result, BERReader, BERReaderSeq, Tag, tags::TAG_UTCTIME};

/// A period in seconds since 1970-01-01T00:00:00Z. It includes both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Validity {
    pub(crate) not_before_s: i64,
    pub(crate) not_after_s: i64,
}

impl Validity {
    /// Returns the period in which all certificates are valid; `None` if one cannot be parsed.
    pub(crate) fn from_chain(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let mut common = Self {
            not_before_s: i64::MIN,
            not_after_s: i64::MAX,
        };
        for certificate in chain {
            let period = yasna::parse_der(certificate, read_certificate).ok()?;
            common.not_before_s = common.not_before_s.max(period.not_before_s);
            common.not_after_s = common.not_after_s.min(period.not_after_s);
        }
        Some(common)
    }

    /// Returns the reason why clients refuse the chain at `now_s`, if they do.
    pub(crate) const fn problem(self, now_s: i64) -> Option<&'static str> {
        if now_s > self.not_after_s {
            Some("has expired")
        } else if now_s < self.not_before_s {
            Some("is not valid yet")
        } else {
            None
        }
    }
}

fn read_certificate(reader: BERReader<'_, '_>) -> ASN1Result<Validity> {
    reader.read_sequence(|certificate| {
        let validity = certificate.next().read_sequence(read_signed_part)?;
        skip_rest(certificate)?;
        Ok(validity)
    })
}

fn read_signed_part(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<Validity> {
    // The optional version, the serial number, the algorithm and the issuer come first.
    let has_version = fields.next().lookahead_tag()? == Tag::context(0);
    for _ in 0..3 + usize::from(has_version) {
        fields.next().read_der()?;
    }
    let validity = fields.next().read_sequence(|times| {
        Ok(Validity {
            not_before_s: read_time(times.next())?,
            not_after_s: read_time(times.next())?,
        })
    })?;
    skip_rest(fields)?;
    Ok(validity)
}

fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<i64> {
    Ok(if reader.lookahead_tag()? == TAG_UTCTIME {
        reader.read_utctime()?.datetime().unix_timestamp()
    } else {
        reader.read_generalized_time()?.datetime().unix_timestamp()
    })
}

fn skip_rest(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<()> {
    while fields.next().lookahead_tag().is_ok() {
        fields.next().read_der()?;
    }
    Ok(())
}
