//! The certificates that the client trusts for TLS: those in the options, or else those of the
//! system.
//!
//! An authority vouches for each certificate that it has signed. Any other certificate vouches only
//! for itself. `rustls` alone would take it for an authority, so the key of one node could sign a
//! certificate with the name of another.
//!
//! The certificates of the system are read only if there is an `https` node. The program has no
//! built-in list, because such a list gets out of date. Nothing is loaded over a network.

use std::{borrow::Cow, sync::Arc};

use rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{self, WebPkiSupportedAlgorithms, ring},
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
};
use yasna::{ASN1Result, BERReader, BERReaderSeq, Tag};

use crate::error::{ClientError, Result};

const DAMAGED: &str = "a certificate in the file is damaged; copy the file again";
const NOT_PEM: &str = "the file contains no PEM certificate; it needs a line BEGIN CERTIFICATE";
/// The id of the extension that says `CA:TRUE` (RFC 5280, section 4.2.1.9).
const BASIC_CONSTRAINTS: [u64; 4] = [2, 5, 29, 19];

/// Returns the TLS configuration. It trusts the certificates in `pem` if there are any, or else, if
/// `needed`, those of the system.
pub(crate) fn tls(pem: Option<&[u8]>, needed: bool) -> Result<ClientConfig> {
    let certificates = match pem {
        Some(pem) => read_pem(pem)?,
        None if needed => rustls_native_certs::load_native_certs().certs,
        None => Vec::new(),
    };
    Ok(tls_config(certificates))
}

/// Returns a TLS configuration that trusts `certificates`. It ignores those that cannot be parsed,
/// because many systems have some.
#[must_use]
pub fn tls_config(certificates: Vec<CertificateDer<'static>>) -> ClientConfig {
    #[expect(
        deprecated,
        reason = "post-quantum key exchange needs aws-lc, a long build in C"
    )]
    let provider = ring::default_provider();
    let (authorities, servers): (Vec<_>, Vec<_>) = certificates.into_iter().partition(is_authority);
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities);
    let verifier = Verifier {
        authorities: roots,
        servers,
        algorithms: provider.signature_verification_algorithms,
    };
    ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth()
}

fn read_pem(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    let unreadable =
        |reason| ClientError::Options(format!("cannot use the certificate authorities: {reason}"));
    let is_intact = |der: &CertificateDer<'_>| RootCertStore::empty().add(der.clone()).is_ok();
    let certificates: Option<Vec<_>> = CertificateDer::pem_slice_iter(pem)
        .map(|certificate| certificate.ok().filter(is_intact))
        .collect();
    match certificates {
        None => Err(unreadable(DAMAGED)),
        Some(certificates) if certificates.is_empty() => Err(unreadable(NOT_PEM)),
        Some(certificates) => Ok(certificates),
    }
}

/// Makes the checks of `rustls`, but chooses the trust anchors for each server.
#[derive(Debug)]
struct Verifier {
    authorities: RootCertStore,
    /// The trusted certificates that are no authorities.
    servers: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let mut roots = Cow::Borrowed(&self.authorities);
        if let Some(same) = self.servers.iter().find(|server| *server == end_entity) {
            roots.to_mut().add(same.clone())?;
        }
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, algorithms)?;
        verify_server_name(&parsed, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Returns true if `certificate` may sign others. RFC 5280, section 4.1, has its structure.
fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    let read = |fields: &mut BERReaderSeq<'_, '_>| {
        let is_authority = fields.next().read_sequence(read_signed_part)?;
        let _algorithm = fields.next().read_der()?;
        let _signature = fields.next().read_der()?;
        Ok(is_authority)
    };
    yasna::parse_ber(certificate, |reader| reader.read_sequence(read)).unwrap_or(false)
}

fn read_signed_part(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<bool> {
    // X.509 v1 has no version and no extensions. No node can serve such a certificate, but OpenSSL
    // accepts it as an authority.
    let mut is_authority = fields.next().lookahead_tag()? != Tag::context(0);
    while let Ok(tag) = fields.next().lookahead_tag() {
        if tag == Tag::context(3) {
            let read_all = |list: BERReader<'_, '_>| list.collect_sequence_of(read_ca_flag);
            is_authority = fields.next().read_tagged(tag, read_all)?.contains(&true);
        } else {
            fields.next().read_der()?;
        }
    }
    Ok(is_authority)
}

/// Reads an extension. Returns true if it says `CA:TRUE`.
fn read_ca_flag(extension: BERReader<'_, '_>) -> ASN1Result<bool> {
    let (id, value) = extension.read_sequence(|fields| {
        let id = fields.next().read_oid()?;
        let _is_critical = read_flag(fields)?;
        Ok((id, fields.next().read_bytes()?))
    })?;
    if *id.components() != BASIC_CONSTRAINTS {
        return Ok(false);
    }
    yasna::parse_ber(&value, |constraints| {
        constraints.read_sequence(|fields| {
            let is_authority = read_flag(fields)?;
            let _max_path_length = fields.read_optional(|number| number.read_u64().map(drop))?;
            Ok(is_authority)
        })
    })
}

/// Reads a boolean that may be left out if it is false.
#[expect(
    clippy::redundant_closure_for_method_calls,
    reason = "the method is not general over its lifetimes"
)]
fn read_flag(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<bool> {
    fields.read_default(false, |flag| flag.read_bool())
}
