//! Converts invitations from and to their form in the API.

use grapevine_api::{InvitationDraft, InvitationInfo, InvitedNode, LeafScope};
use grapevine_cluster::{
    MemberStatus, Route, name_list,
    registry::{InvitationEntry, InvitationId, InvitationState, InvitationTerms, RegistrySnapshot},
};
use grapevine_config::{parse_name, parse_seed};
use grapevine_data::{ServiceError, to_api};
use grapevine_model::{AmbiguousPrefix, InvalidGrant, Role, ScopePrefixes};
use grapevine_secret::NodeKind;
use grapevine_util::network::is_loopback;

use crate::token_rights::read_role;

const DAY_S: u64 = 86_400;
const MAX_LIFETIME_DAYS: u64 = 366;
const MAX_USES: usize = 1_000;
/// Each seed makes the string longer, and a node learns the other hubs from the first.
const MAX_DEFAULT_SEEDS: usize = 4;
const MAX_SEEDS: usize = 8;

/// Checks the request for an invitation. The result has no creator.
pub(super) fn read_terms(
    draft: &InvitationDraft,
    has_tokens: bool,
) -> Result<InvitationTerms, ServiceError> {
    let (kind, default_lifetime_s, default_role) = match draft.kind.as_str() {
        "leaf" => (NodeKind::Leaf, 7 * DAY_S, Role::Write),
        "hub" => (NodeKind::Hub, DAY_S, Role::Admin),
        _ => return Err(invalid("kind", "leaf or hub")),
    };
    let name = draft.name.as_deref().map(parse_name).transpose();
    let name = name.map_err(|allowed| invalid("name", &allowed))?;
    // The name is a segment of the URL that locks its leaf out.
    if matches!(name.as_deref(), Some("." | "..")) {
        return Err(invalid("name", "more than dots"));
    }
    let uses = draft.uses.unwrap_or(1);
    if !(1..=MAX_USES).contains(&uses) {
        return Err(invalid("uses", &format!("from 1 to {MAX_USES}")));
    }
    if uses > 1 && name.is_some() {
        return Err(invalid(
            "uses",
            "1 with a name; for a disk image, leave the name out",
        ));
    }
    let lifetime_s = draft.expires_in.unwrap_or(default_lifetime_s);
    if !(1..=MAX_LIFETIME_DAYS * DAY_S).contains(&lifetime_s) {
        return Err(invalid(
            "expires_in",
            &format!("from 1 second to {MAX_LIFETIME_DAYS} days"),
        ));
    }
    let role = match draft.role.as_deref() {
        None => has_tokens.then_some(default_role),
        Some("none") => None,
        Some(role) => Some(read_role(role)?),
    };
    if kind == NodeKind::Leaf && role == Some(Role::Admin) {
        return Err(ServiceError::invalid(
            "role",
            InvalidGrant::AdminOnLeaf.to_string(),
        ));
    }
    if role.is_some() && !has_tokens {
        let detail = "this cluster has no access tokens; run `grapevine token bootstrap` first";
        return Err(ServiceError::conflict(Some("role"), detail));
    }
    let has_scope = !(draft.read.is_empty() && draft.write.is_empty());
    if has_scope && kind == NodeKind::Hub {
        return Err(invalid(
            "kind",
            "leaf with `read` or `write`; a hub has all data",
        ));
    }
    let scope = read_prefixes(&draft.read, &draft.write)?;
    Ok(InvitationTerms {
        kind,
        name,
        uses,
        lifetime_ms: lifetime_s * 1_000,
        role,
        creator: None,
        scope: has_scope.then_some(scope),
    })
}

/// Checks the prefixes of a scope.
pub(super) fn read_prefixes(
    read: &[String],
    write: &[String],
) -> Result<ScopePrefixes, ServiceError> {
    let resolve = |field, texts: &[String]| {
        let prefixes = texts
            .iter()
            .map(|text| AmbiguousPrefix::resolve(text).map(str::to_owned));
        let prefixes = prefixes.collect::<Result<Vec<_>, _>>();
        prefixes.map_err(|error| ServiceError::invalid(field, error.to_string()))
    };
    let read = resolve("read", read)?;
    let write = resolve("write", write)?;
    let field = match ScopePrefixes::new(read.clone(), Vec::new()) {
        Ok(_) => "write",
        Err(_) => "read",
    };
    ScopePrefixes::new(read, write).map_err(|error| ServiceError::invalid(field, error.to_string()))
}

/// Warns of the prefixes that end within a name.
pub(super) fn prefix_warnings(scope: &ScopePrefixes) -> impl Iterator<Item = String> {
    let prefixes = scope.read.iter().chain(&scope.write);
    let open = prefixes.filter(|prefix| prefix.ends_with(char::is_alphanumeric));
    open.map(|prefix| format!("the prefix {prefix} also includes {prefix}0; end it with `/`"))
}

pub(super) fn scope_info(prefixes: &ScopePrefixes) -> LeafScope {
    let ScopePrefixes { read, write } = prefixes.clone();
    LeafScope { read, write }
}

/// Checks the seeds that an admin has chosen.
pub(super) fn read_seeds(seeds: &[String], kind: NodeKind) -> Result<Vec<String>, ServiceError> {
    if seeds.len() > MAX_SEEDS {
        return Err(invalid("seeds", &format!("at most {MAX_SEEDS} addresses")));
    }
    if kind == NodeKind::Hub && seeds.iter().any(|seed| seed.contains("://")) {
        return Err(invalid(
            "seeds",
            "addresses host:port for a hub; only a leaf can use a URL",
        ));
    }
    let allowed = "addresses such as hub1.example:7901, or URLs such as https://office.example/";
    let parse = |seed: &String| parse_seed(seed).ok_or_else(|| invalid("seeds", allowed));
    seeds.iter().map(parse).collect()
}

/// Returns the addresses of hubs. This node comes first, because it has the invitation first.
pub(super) fn default_seeds(own: String, members: &[MemberStatus]) -> Vec<String> {
    let is_seed = |hub: &&MemberStatus| !hub.leaf && !hub.ephemeral && hub.route != Route::Local;
    let mut hubs: Vec<&MemberStatus> = members.iter().filter(is_seed).collect();
    hubs.sort_by_key(|hub| !hub.alive);
    let mut seeds = vec![own];
    for hub in hubs {
        if seeds.len() < MAX_DEFAULT_SEEDS && !seeds.contains(&hub.peer) {
            seeds.push(hub.peer.clone());
        }
    }
    // A hub without a network has no address.
    seeds.retain(|seed| !seed.is_empty());
    seeds
}

pub(super) fn loopback_warning(seeds: &[String]) -> Option<String> {
    if seeds.is_empty() {
        let warning = "no hub has a network address yet; invite or join with `--seed HOST:PORT`";
        return Some(warning.to_owned());
    }
    let local: Vec<&str> = seeds
        .iter()
        .map(String::as_str)
        .filter(|seed| is_loopback(seed))
        .collect();
    (!local.is_empty()).then(|| {
        format!(
            "other machines cannot reach a loopback address ({}); for them, invite with `--seed \
             HOST:PORT`, or start the hubs with a reachable `--peer` or `--advertise-peer`",
            name_list(&local)
        )
    })
}

pub(super) fn info(
    registry: &RegistrySnapshot,
    id: InvitationId,
    entry: &InvitationEntry,
    now_ms: u64,
) -> InvitationInfo {
    let mut joins: Vec<_> = registry.joins(id).collect();
    joins.sort_by_key(|(_, node)| node.joined_ms);
    let joined = joins.into_iter().map(|(key, node)| InvitedNode {
        name: node.name.clone(),
        key: key.to_string(),
        joined_at: to_api::time(node.joined_ms),
        revoked: node.is_revoked,
    });
    let state = match registry.state(id, now_ms) {
        InvitationState::Open => "open",
        InvitationState::Used => "used",
        InvitationState::Expired => "expired",
        InvitationState::Revoked => "revoked",
    };
    let terms = &entry.terms;
    InvitationInfo {
        id: id.to_string(),
        kind: terms.kind.to_string(),
        name: terms.name.clone(),
        role: terms.role.map(|role| role.name().to_owned()),
        scope: terms.scope.as_ref().map(scope_info),
        state: state.to_owned(),
        uses: terms.uses,
        joined: joined.collect(),
        created_at: to_api::time(entry.created_ms),
        created_by: terms.creator.map(|id| id.to_string()),
        expires_at: to_api::time(entry.expires_ms()),
    }
}

fn invalid(field: &str, allowed: &str) -> ServiceError {
    ServiceError::invalid(field, format!("{field} must be {allowed}"))
}
