//! The two packets of discovery: the query, and the announcement of a hub.
//!
//! An announcement has an address, and no other fact. Its instance name is a *tag*: a keyed hash of
//! that address. The key comes from the public half of the hubs' key, which every member and every
//! invitation has, and which a routine change of the secret keeps. So a stranger learns neither the
//! cluster nor the node from it, and cannot announce another address.
//!
//! A stolen leaf has the key of the tags. Its flood can fill the table of found addresses, but
//! displaces none.

use std::net::SocketAddrV4;

use grapevine_secret::PublicKey;
use simple_dns::{
    CLASS, Name, Packet, PacketFlag, ParsingOptions, Question, ResourceRecord, TYPE,
    rdata::{A, RData, SRV, TXT},
};

use super::TTL;

const SERVICE: &str = "_grapevine._tcp.local";
const KEY_CONTEXT: &str = "grapevine 2027 discovery v1";
/// The length of a tag in hexadecimal digits: 128 bits.
const TAG_DIGITS: usize = 32;

/// A packet about our service.
pub(super) enum Received {
    Query,
    Announcement(Announcement),
}

/// The claim that a hub listens at `address`. Anybody may have sent it.
pub(super) struct Announcement {
    pub(super) address: SocketAddrV4,
    tag: Vec<u8>,
}

/// Makes and checks the announcements of one cluster.
pub(super) struct ClusterKey([u8; 32]);

impl ClusterKey {
    /// The name counts too, because a copy of a cluster has the same hubs' key.
    pub(super) fn new(hub_key: &PublicKey, cluster: &str) -> Self {
        let material = [hub_key.bytes(), cluster.as_bytes()].concat();
        Self(blake3::derive_key(KEY_CONTEXT, &material))
    }

    fn tag(&self, address: SocketAddrV4) -> String {
        let hash = blake3::keyed_hash(&self.0, address.to_string().as_bytes());
        hash.to_hex()[..TAG_DIGITS].to_owned()
    }

    /// Returns true if a member of this cluster has made the announcement.
    pub(super) fn verify(&self, announcement: &Announcement) -> bool {
        self.tag(announcement.address).as_bytes() == announcement.tag
    }

    /// Returns the response that says that a hub listens at `address`.
    pub(super) fn announce(&self, address: SocketAddrV4) -> Vec<u8> {
        let tag = self.tag(address);
        let instance = format!("{tag}.{SERVICE}");
        let host = format!("{tag}.local");
        let location = SRV {
            priority: 0,
            weight: 0,
            port: address.port(),
            target: Name::new_unchecked(&host),
        };
        let pointer = Name::new_unchecked(&instance).into();
        let mut packet = Packet::new_reply(0);
        packet.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        packet.answers = vec![
            record(SERVICE, RData::PTR(pointer)),
            record(&instance, RData::SRV(location)),
            // Browsers of services wait for this record, although it is empty.
            record(&instance, RData::TXT(TXT::new())),
            record(&host, RData::A(A::from(*address.ip()))),
        ];
        encode(&packet)
    }
}

fn record<'a>(name: &'a str, data: RData<'a>) -> ResourceRecord<'a> {
    let ttl = u32::try_from(TTL.as_secs()).unwrap_or(u32::MAX);
    ResourceRecord::new(Name::new_unchecked(name), CLASS::IN, ttl, data)
}

/// Returns the query for all hubs, of any cluster.
pub(super) fn query() -> Vec<u8> {
    let service = Name::new_unchecked(SERVICE);
    let mut packet = Packet::new_query(0);
    let question = Question::new(service, TYPE::PTR.into(), CLASS::IN.into(), false);
    packet.questions.push(question);
    encode(&packet)
}

fn encode(packet: &Packet<'_>) -> Vec<u8> {
    packet
        .build_bytes_vec_compressed()
        .expect("our names are short and valid")
}

/// Returns `None` for an invalid packet, and for one about another service.
pub(super) fn parse(bytes: &[u8]) -> Option<Received> {
    let options = ParsingOptions::new().mdns(true);
    let packet = Packet::parse_with(bytes, options.with_derived_budget(bytes.len())).ok()?;
    let service = Name::new_unchecked(SERVICE);
    if !packet.has_flags(PacketFlag::RESPONSE) {
        let mut questions = packet.questions.iter();
        return questions
            .any(|question| question.qname == service)
            .then_some(Received::Query);
    }
    // A reflector between two networks can move the records, and add those of other services.
    let records = || packet.answers.iter().chain(&packet.additional_records);
    let (instance, location) = records().find_map(|record| match &record.rdata {
        RData::SRV(srv) if record.name.is_subdomain_of(&service) => Some((&record.name, srv)),
        _ => None,
    })?;
    let ip = records().find_map(|record| match &record.rdata {
        RData::A(host) if record.name == location.target => Some(host.address),
        _ => None,
    })?;
    Some(Received::Announcement(Announcement {
        address: SocketAddrV4::new(ip.into(), location.port),
        tag: instance.as_bytes().next()?.to_vec(),
    }))
}

#[cfg(test)]
mod tests {
    use grapevine_secret::{Key, KeyPair};
    use proptest::prelude::*;

    use super::*;

    fn announcement() -> (ClusterKey, Vec<u8>) {
        let hub_key = KeyPair::from_private(Key::from_bytes([1; 32])).public();
        let key = ClusterKey::new(&hub_key, "shops");
        let bytes = key.announce("192.0.2.1:7901".parse().expect("an address"));
        (key, bytes)
    }

    #[test]
    fn a_query_is_recognized() {
        assert!(matches!(parse(&query()), Some(Received::Query)));
    }

    proptest! {
        #[test]
        fn a_changed_announcement_never_gives_another_address(index: usize, byte: u8) {
            let (key, mut bytes) = announcement();
            let index = index % bytes.len();
            bytes[index] = byte;
            if let Some(Received::Announcement(changed)) = parse(&bytes) && key.verify(&changed) {
                prop_assert_eq!(changed.address.to_string(), "192.0.2.1:7901");
            }
        }
    }
}
