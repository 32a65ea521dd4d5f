//! The certificate that a node makes for itself if it listens beyond loopback without one
//! (invariant 47).
//!
//! Clients trust exactly this certificate, so the node never replaces it. Its dates are fixed,
//! because clocks can be wrong, and no node may stop on a date.

use std::{
    collections::BTreeSet, io, net::IpAddr, ops::Range, process::Command, sync::mpsc, thread,
    time::Duration,
};

use grapevine_config::NodeConfig;
use grapevine_secret::write_private;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};
use rustls::pki_types::ServerName;
use time::{OffsetDateTime, macros::datetime};
use uuid::Uuid;

use crate::NodeError;

/// A machine without a battery starts in 1970.
const VALIDITY: Range<OffsetDateTime> = OffsetDateTime::UNIX_EPOCH..datetime!(2100-01-01 0:00 UTC);
/// How long the node waits for its full host name, because the DNS server may be unreachable.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// A self-signed certificate and its private key, both in PEM.
pub struct SelfSigned {
    /// Clients need it to trust the server.
    pub certificate: String,
    /// Only the server may have it.
    pub key: String,
}

impl SelfSigned {
    /// Creates a certificate for `hosts`, which are DNS names or IP addresses. Its subject begins
    /// with `label`, which may have 27 characters.
    pub fn new(
        label: &str,
        hosts: Vec<String>,
        validity: Range<OffsetDateTime>,
    ) -> io::Result<Self> {
        // OpenSSL finds a trusted certificate by its subject, so it cannot trust two with the same.
        let subject = format!("{label} {}", Uuid::now_v7());
        let create = || {
            let mut params = CertificateParams::new(hosts)?;
            params.not_before = validity.start;
            params.not_after = validity.end;
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            params.distinguished_name.push(DnType::CommonName, subject);
            let pair = KeyPair::generate()?;
            Ok(Self {
                certificate: params.self_signed(&pair)?.pem(),
                key: pair.serialize_pem(),
            })
        };
        create().map_err(io::Error::other::<rcgen::Error>)
    }
}

impl std::fmt::Debug for SelfSigned {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SelfSigned").finish_non_exhaustive()
    }
}

/// Saves a certificate in the setup directory, if the node needs its own and has none yet.
pub fn create_own_certificate(config: &NodeConfig) -> Result<(), NodeError> {
    let setup = config.setup();
    if !config.uses_own_certificate() || setup.certificate().exists() {
        return Ok(());
    }
    let create = || {
        let own = SelfSigned::new("Grapevine node", own_hosts(config)?, VALIDITY)?;
        // The certificate is the last file, so that a crash leaves none without its key.
        write_private(&setup.certificate_key(), own.key.as_bytes())?;
        write_private(&setup.certificate(), own.certificate.as_bytes())
    };
    create().map_err(|source| NodeError::OwnCertificate {
        path: setup.certificate(),
        source,
    })
}

/// Returns the names and the addresses by which clients may know the node.
fn own_hosts(config: &NodeConfig) -> io::Result<Vec<String>> {
    let interfaces = if_addrs::get_if_addrs()?;
    let listening = [Some(config.http), config.redis, config.advertise_http];
    let addresses = (listening.into_iter().flatten().map(|address| address.ip()))
        .chain(interfaces.iter().map(if_addrs::Interface::ip))
        .filter(|ip| !ip.is_unspecified());
    let advertised = config.advertise_peer.as_deref();
    let advertised = advertised.and_then(|address| address.rsplit_once(':'));
    let machine = grapevine_platform::host_name();
    let short = machine.split('.').next().unwrap_or_default();
    let full = full_host_name();
    // mDNS makes a machine known under `.local`.
    let local = [config.name.as_str(), short].map(|name| format!("{name}.local"));
    let names = [config.name.as_str(), &machine, short, "localhost"]
        .into_iter()
        .chain(local.iter().chain(&full).map(String::as_str))
        .chain(advertised.map(|(host, _)| host.trim_matches(['[', ']'])))
        .filter(|name| ServerName::try_from(*name).is_ok());
    let hosts: BTreeSet<String> = (names.map(str::to_owned))
        .chain(addresses.map(|ip: IpAddr| ip.to_string()))
        .collect();
    Ok(Vec::from_iter(hosts))
}

/// Returns the host name with its domain. Usually only the resolver knows the domain, and the
/// standard library cannot ask it for that.
fn full_host_name() -> Option<String> {
    if !cfg!(unix) {
        return None;
    }
    let (sender, receiver) = mpsc::channel();
    let look_up = move || sender.send(Command::new("hostname").arg("-f").output());
    thread::Builder::new().spawn(look_up).ok()?;
    let output = receiver.recv_timeout(LOOKUP_TIMEOUT).ok()?.ok()?;
    let name = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| name.trim().to_owned())
}
