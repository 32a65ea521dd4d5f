//! `cluster invite`, `invitations` and `scope`: how machines join, and which keys they get.

use clap::{ArgGroup, Args, Subcommand};
use grapevine_client::{
    ApiDuration, Client, InvitationDraft, InvitationInfo, LeafScope, WritePrefixesBody,
    WritePrefixesReport,
};
use grapevine_secret::{Invitation, Secret};
use serde_json::json;

use crate::terminal::{Column, Confirmation, ListLimit, Output, counted, or_dash, printable};

/// The flags of `cluster invite`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("kind").required(true)))]
pub(crate) struct Invite {
    /// Invite a leaf, such as a shop. It gets a key of its own
    #[arg(long, group = "kind")]
    leaf: bool,
    /// Invite a hub. It gets the cluster secret
    #[arg(long, group = "kind")]
    hub: bool,
    /// Name of the new node [default: its host name]
    name: Option<String>,
    /// Number of machines that can join, as for a disk image
    #[arg(long, default_value_t = 1, value_name = "COUNT")]
    uses: usize,
    /// Lifetime, such as 2h or 90d [default: 7d for a leaf, 1d for a hub]
    #[arg(long, value_name = "DURATION")]
    expires: Option<ApiDuration>,
    /// Peer address of a hub, or its HTTPS URL for a leaf. Repeat it for more [default: the
    /// advertised addresses of the hubs]
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    seed: Vec<String>,
    /// Role of the node's own access token [default: write for a leaf, admin for a hub]
    #[arg(long, value_parser = ["none", "metrics", "read", "add", "write", "admin"])]
    role: Option<String>,
    /// Prefix of keys that the leaf receives. With --read or --write, it has only these keys
    #[arg(long, value_name = "PREFIX", conflicts_with = "hub")]
    read: Vec<String>,
    /// Prefix of keys that the leaf receives and writes. `{name}/` stands for its name
    #[arg(long, value_name = "PREFIX", conflicts_with = "hub")]
    write: Vec<String>,
}

/// The flags of `cluster scope`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("prefixes").required(true)))]
pub(crate) struct Scope {
    /// Name of the leaf
    #[arg(required_unless_present = "all")]
    name: Option<String>,
    /// Add the write prefixes to all leaves with a scope
    #[arg(long, conflicts_with_all = ["name", "read", "no_read"])]
    all: bool,
    /// Prefix of keys that the leaf receives from now on. Repeat it for each prefix
    #[arg(long, value_name = "PREFIX", group = "prefixes")]
    read: Vec<String>,
    /// Leave the leaf only its write prefixes
    #[arg(long, group = "prefixes")]
    no_read: bool,
    /// Prefix of keys that the leaf also writes, for ever. `{name}/` stands for its name
    #[arg(long, value_name = "PREFIX", group = "prefixes")]
    write: Vec<String>,
    /// Allow a write prefix that overlaps one of another leaf
    #[arg(long, conflicts_with_all = ["read", "no_read"])]
    shared: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// The flags of `cluster invitations`.
#[derive(Debug, Args)]
pub(crate) struct Invitations {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    limit: ListLimit,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Revoke invitations. The machines that have used them stay members
    #[command(after_help = "Example:\n  grapevine cluster invitations revoke 0123456789abcdef")]
    Revoke {
        /// Ids from `cluster invitations`, or the invitations themselves
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
}

const COLUMNS: &[Column<InvitationInfo>] = &[
    ("ID", |invitation| invitation.id.clone()),
    ("KIND", |invitation| invitation.kind.clone()),
    ("NAME", |invitation| or_dash(invitation.name.as_ref())),
    ("STATE", |invitation| invitation.state.clone()),
    ("USES", |invitation| {
        format!("{}/{}", invitation.joined.len(), invitation.uses)
    }),
    ("UNTIL", |invitation| invitation.expires_at.clone()),
    ("JOINED", joined_text),
];

impl Invite {
    /// Prints only the string on standard output, so that a script can pass it on.
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let kind = if self.hub && !self.leaf {
            "hub"
        } else {
            "leaf"
        };
        let draft = InvitationDraft {
            kind: kind.to_owned(),
            name: self.name,
            uses: Some(self.uses),
            expires_in: self.expires.map(|lifetime| lifetime.0.as_secs()),
            seeds: self.seed,
            role: self.role,
            read: self.read,
            write: self.write,
        };
        let created = client.cluster().invite(&draft).await?;
        let seeds = match created.seeds.as_slice() {
            [] => String::new(),
            seeds => format!(" at {}", seeds.join(", ")),
        };
        let summary = format!(
            "the invitation {} lets {} join{seeds} until {}. Keep it secret, and run `grapevine \
             serve --join STRING` on the new {kind}",
            created.info.id,
            counted(self.uses, "machine", "machines"),
            created.info.expires_at,
        );
        eprintln!("grapevine: {}", printable(&summary));
        for warning in &created.warnings {
            eprintln!("grapevine: warning: {}", printable(warning));
        }
        output.emit(&created, |created| printable(&created.invitation))
    }
}

impl Scope {
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let Some(name) = self.name.as_ref().filter(|_| self.write.is_empty()) else {
            return self.add_write_prefixes(client, output).await;
        };
        let read = if self.no_read { Vec::new() } else { self.read };
        let scope = client.cluster().set_read_prefixes(name, read).await?;
        eprintln!("grapevine: access tokens that were made with --read keep their old prefixes");
        output.emit(&scope, |scope| printable(&scope_text(scope)))
    }

    async fn add_write_prefixes(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let mut body = WritePrefixesBody {
            write: self.write,
            leaf: self.name,
            all: self.all,
            shared: self.shared,
            dry_run: true,
        };
        let plan = client.cluster().add_write_prefixes(&body).await?;
        if plan.added.values().all(Vec::is_empty) {
            return output.emit(&plan, |_| "no leaf lacks these prefixes".to_owned());
        }
        for warning in &plan.warnings {
            eprintln!("grapevine: warning: {}", printable(warning));
        }
        let mut lines =
            vec!["a write prefix can never be removed. These leaves get new ones:".to_owned()];
        let changed = plan.added.iter().filter(|(_, added)| !added.is_empty());
        lines.extend(
            changed.map(|(name, added)| printable(&format!("  {name}: {}", added.join(" ")))),
        );
        self.confirmation.ask(&lines.join("\n")).await?;
        body.dry_run = false;
        let report = client.cluster().add_write_prefixes(&body).await?;
        output.emit(&report, addition_text)
    }
}

fn addition_text(report: &WritePrefixesReport) -> String {
    let leaves = report.added.values().filter(|added| !added.is_empty());
    let mut lines = vec![format!(
        "added the prefixes to {}",
        counted(leaves.count(), "leaf", "leaves")
    )];
    if !report.tokens.is_empty() {
        lines.push("these access tokens lack them; replace those that need them:".to_owned());
        let tokens = report.tokens.iter();
        lines.extend(tokens.map(|(id, name)| format!("  {id} {}", printable(name))));
    }
    if !report.invitations.is_empty() {
        lines.push(
            "these open invitations lack them; repeat this command after their use:".to_owned(),
        );
        lines.extend(report.invitations.iter().map(|id| format!("  {id}")));
    }
    lines.join("\n")
}

/// Describes the keys that a leaf has.
pub(super) fn scope_text(LeafScope { read, write }: &LeafScope) -> String {
    let parts = [("read", read), ("write", write)].into_iter();
    let parts = parts.filter(|(_, prefixes)| !prefixes.is_empty());
    parts
        .map(|(verb, prefixes)| format!("{verb} {}", prefixes.join(" ")))
        .collect::<Vec<_>>()
        .join("; ")
}

impl Invitations {
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let Some(Action::Revoke { ids }) = self.action else {
            return self
                .limit
                .print(output, client.cluster().invitations(), COLUMNS)
                .await;
        };
        for id in ids {
            // The id is part of a URL, which a proxy may log.
            let id = if Secret::is_like(&id) {
                Invitation::parse(&id)?.secret.id()
            } else {
                id
            };
            client.cluster().revoke_invitation(&id).await?;
            output.emit_text(
                &json!({ "id": id, "revoked": true }),
                &format!("revoked {id}; nodes that have already joined keep their access"),
            )?;
        }
        Ok(())
    }
}

fn joined_text(invitation: &InvitationInfo) -> String {
    let names = invitation.joined.iter().map(|node| {
        let note = if node.revoked { " (revoked)" } else { "" };
        format!("{}{note}", node.name)
    });
    let names: Vec<String> = names.collect();
    or_dash((!names.is_empty()).then(|| grapevine_cluster::name_list(&names)))
}
