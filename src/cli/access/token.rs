//! `grapevine token`: manages the access tokens of the HTTP API.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::{Args, Subcommand, ValueEnum};
use grapevine_client::{AccessRight, Client, ClientError, NewToken, TokenDraft, TokenInfo};
use grapevine_model as model;
use grapevine_model::{Bearer, Grant, GrantId, Right};
use grapevine_node::{BUILT_FEATURES, store_hooks};
use grapevine_service::{
    access::{GrantError, Grants, random_first_token},
    grant_draft,
};
use grapevine_store::{Store, StoreError, StoreOptions};
use grapevine_util::clock::{SystemClock, WallClock as _};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::{
    local_node,
    nodes::NodeArgs,
    store::closed::cannot_open,
    terminal::{Column, Destination, ListLimit, Output, or_dash, printable, unquoted},
};

/// Create, list and revoke access tokens
///
/// After the first token exists, every node requires a token with each request.
#[derive(Debug, Args)]
pub(crate) struct AccessTokenArgs {
    #[command(flatten)]
    nodes: NodeArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create the first token of a cluster, with the role admin, and print it once
    ///
    /// Without `--data`, it asks a running node that listens on loopback. With `--data`, it writes
    /// to the data directory of a node that is not running.
    #[command(
        after_help = "Examples:\n  grapevine token bootstrap --out admin.token\n  grapevine token bootstrap --data /var/lib/grapevine --out admin.token"
    )]
    Bootstrap(Bootstrap),
    /// Make a random token for the setting `first_token_file`, without a node
    ///
    /// Give the same file to all nodes of a new cluster. The token is then its first admin token.
    #[command(after_help = "Example:\n  grapevine token generate --out admin.token")]
    Generate(Out),
    /// Create a token and print it once
    #[command(
        after_help = "Examples:\n  grapevine token new --role read --name dashboard\n  \
            grapevine token new --role write --collection kv --prefix till-7/ --days 90 --out till-7.token\n  \
            grapevine token new --name ann --write users/ann/ --read teams/red/\n  \
            grapevine token new --role add --collection counters --key visits --out page.token\n  \
            grapevine token new --role admin --data /var/lib/grapevine --out admin.token"
    )]
    New(New),
    /// List the tokens, without their secrets
    #[command(after_help = "Example:\n  grapevine token list")]
    List {
        #[command(flatten)]
        limit: ListLimit,
    },
    /// Revoke tokens
    #[command(after_help = "Example:\n  grapevine token revoke 0123456789abcdef0123456789abcdef")]
    Revoke {
        /// Ids of the tokens, from `token list`
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
    /// Revoke all tokens, also unknown ones, and print a new admin token once
    ///
    /// Use it after a machine with the cluster secret was stolen, when every node has only the new
    /// secret. `token list` then shows the old tokens as suspended. It also revokes all
    /// invitations. Machines that have already joined stay, so check `cluster invitations` for
    /// strangers.
    #[command(after_help = "Example:\n  \
            grapevine token revoke-all --keep 0123456789abcdef0123456789abcdef --out new.token")]
    RevokeAll(RevokeAll),
    /// Make suspended tokens valid again, after `revoke-all`
    ///
    /// It first shows the rights of each token.
    #[command(after_help = "Example:\n  grapevine token confirm 0123456789abcdef0123456789abcdef")]
    Confirm {
        /// Ids of the tokens, from your own records
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
}

#[derive(Debug, Args)]
struct RevokeAll {
    /// Ids of the tokens that stay valid, separated by commas
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = token_id)]
    keep: Vec<GrantId>,
    /// Data directory of a stopped node. Use it if no admin token works
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    #[command(flatten)]
    out: Out,
}

fn token_id(text: &str) -> Result<GrantId, &'static str> {
    GrantId::parse(text).ok_or("the id of a token has 32 digits of 0-9 and a-f")
}

#[derive(Debug, Args)]
struct Bootstrap {
    /// Data directory of a stopped node; it is created if it does not exist
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    #[command(flatten)]
    out: Out,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Role {
    /// Read only the metrics: for Prometheus
    Metrics,
    /// Read data
    Read,
    /// Read data, count up by one, and post messages: for public web pages
    Add,
    /// Read and write data
    Write,
    /// Read and write data, and manage tokens and the cluster
    Admin,
}

#[derive(Debug, Args)]
struct New {
    /// Role
    #[arg(long, value_enum, required_unless_present_any = ["read", "write"])]
    role: Option<Role>,
    /// Allow reading under this prefix, such as `teams/red/`, or `maps:teams/red/` for one
    /// collection. Repeat it for more prefixes
    #[arg(long, value_name = "PREFIX", conflicts_with_all = ["role", "collection"])]
    read: Vec<String>,
    /// Like `--read`, for reading and writing
    #[arg(long, value_name = "PREFIX", conflicts_with_all = ["role", "collection"])]
    write: Vec<String>,
    /// Name of the token
    #[arg(
        long,
        default_value = "",
        hide_default_value = true,
        value_name = "TEXT"
    )]
    name: String,
    /// Limit the token to one collection: contacts, counters, kv, maps, sets or topics
    #[arg(long, value_name = "COLLECTION")]
    collection: Option<String>,
    /// Limit the token to keys that start with this text. Keys of messages start with the topic and
    /// a slash
    #[arg(long, value_name = "TEXT", requires = "collection")]
    prefix: Option<String>,
    /// Limit the token to this key of the collection, such as one counter or one topic
    #[arg(
        long,
        value_name = "KEY",
        requires = "collection",
        conflicts_with = "prefix"
    )]
    key: Option<String>,
    /// End the token when this leaf is locked out
    #[arg(long, value_name = "NAME", conflicts_with = "data")]
    leaf: Option<String>,
    /// Data directory of a stopped node. Use it if every admin token is lost
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Days until the token expires [default: never]
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u64).range(1..=36_500))]
    days: Option<u64>,
    #[command(flatten)]
    out: Out,
}

/// The flag for the output file.
#[derive(Debug, Args)]
struct Out {
    /// Write the token to this new file, readable only by its owner, instead of standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

impl AccessTokenArgs {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let mut output = self.nodes.output();
        match self.action {
            Action::Bootstrap(Bootstrap { data, out }) => {
                if let Some(data) = data {
                    let create =
                        async |grants: Grants| grants.create_first(SystemClock.unix_ms()).await;
                    return create_offline(&data, &out, output, create).await;
                }
                let client = self.nodes.client()?;
                out.save(&mut output, online(client.tokens().create_first()))
                    .await?;
            }
            Action::Generate(out) => {
                let token = random_first_token()?;
                let generated = (json!({ "id": token.id().to_string() }), token.to_text());
                out.save(&mut output, async { Ok(generated) }).await?;
            }
            Action::New(new) if new.data.is_some() => return new.create_offline(output).await,
            Action::New(new) => {
                let client = self.nodes.client()?;
                // If the list is refused, so is the creation, with a better message.
                let has_tokens = !matches!(client.tokens().list().next().await, Ok(None));
                new.check_lock_out(has_tokens)?;
                let draft = new.draft();
                new.out
                    .save(&mut output, online(client.tokens().create(&draft)))
                    .await?;
            }
            Action::List { limit } => {
                let list = self.nodes.client()?.tokens().list();
                limit.print(&mut output, list, COLUMNS).await?;
            }
            Action::RevokeAll(RevokeAll { keep, data, out }) => {
                if let Some(data) = data {
                    return create_offline(&data, &out, output, async |grants| {
                        let keep = keep.into_iter().collect();
                        grants.revoke_all(keep, SystemClock.unix_ms()).await
                    })
                    .await;
                }
                let client = self.nodes.client()?;
                let keep: Vec<_> = keep.iter().map(ToString::to_string).collect();
                for id in &keep {
                    show_rights(&client, id).await?;
                }
                out.save(&mut output, online(client.tokens().revoke_all(keep)))
                    .await?;
            }
            Action::Confirm { ids } => {
                let client = self.nodes.client()?;
                for id in ids {
                    // Confirms exactly the rights that the operator has seen.
                    let token = show_rights(&client, &id).await?;
                    let token = client.tokens().confirm(&id, &token.into()).await?;
                    output.emit(&token, |token| {
                        format!("{}  {}  {}", token.id, printable(&token.name), token.role)
                    })?;
                }
            }
            Action::Revoke { ids } => {
                let client = self.nodes.client()?;
                for id in ids {
                    client.tokens().revoke(&id).await?;
                    if output.is_json() {
                        output.json_line(&json!({ "id": id, "revoked": true }))?;
                    }
                }
            }
        }
        output.flush()
    }
}

/// Prints the rights of a token to standard error, and returns the token.
async fn show_rights(client: &Client, id: &str) -> anyhow::Result<TokenInfo> {
    let token = client.tokens().get(id).await?;
    let id = &token.id;
    let name = printable(&token.name);
    let role = &token.role;
    let keys = scope(&token).map(|scope| format!("some keys ({scope})"));
    let data = printable(keys.as_deref().unwrap_or("all data"));
    let expiry = token.expires_at.as_deref().unwrap_or("never");
    eprintln!("token {id} \"{name}\": role {role}, for {data}, expires {expiry}");
    Ok(token)
}

/// Returns the keys to which a token is limited, such as `read news/*; write maps:ann/*`. As in the
/// flags, a right for all collections names none.
fn scope(token: &TokenInfo) -> Option<String> {
    let mut rights = BTreeMap::<(&str, String), BTreeSet<&str>>::new();
    for right in &token.rights {
        let prefix = right.prefix.as_deref().unwrap_or("");
        let keys = right.key.clone().unwrap_or_else(|| format!("{prefix}*"));
        rights
            .entry((&right.role, keys))
            .or_default()
            .insert(right.collection.as_deref()?);
    }
    let all = Right::collections(None).into_iter();
    let all: BTreeSet<&str> = all.map(model::Collection::name).collect();
    let parts = rights.into_iter().map(|((role, keys), collections)| {
        if collections == all {
            format!("{role} {keys}")
        } else {
            format!("{role} {}:{keys}", Vec::from_iter(collections).join(","))
        }
    });
    Some(parts.collect::<Vec<_>>().join("; "))
}

const COLUMNS: &[Column<TokenInfo>] = &[
    ("ID", |token| token.id.clone()),
    ("NAME", |token| token.name.clone()),
    ("ROLE", |token| token.role.clone()),
    ("ONLY", |token| or_dash(scope(token))),
    ("LEAF", |token| or_dash(token.leaf.as_deref())),
    ("MADE", |token| token.created_at.clone()),
    ("UNTIL", |token| {
        let suspended = token.suspended.then_some("suspended");
        or_dash(suspended.or(token.expires_at.as_deref()))
    }),
];

impl From<Role> for model::Role {
    fn from(role: Role) -> Self {
        match role {
            Role::Metrics => Self::Metrics,
            Role::Read => Self::Read,
            Role::Add => Self::Add,
            Role::Write => Self::Write,
            Role::Admin => Self::Admin,
        }
    }
}

impl New {
    /// Creates the token in the store of a stopped node.
    async fn create_offline(self, output: Output) -> anyhow::Result<()> {
        let now_ms = SystemClock.unix_ms();
        let draft = grant_draft(self.draft(), now_ms)?;
        let data = self.data.clone().unwrap_or_default();
        create_offline(&data, &self.out, output, async |grants| {
            grants.create(draft, now_ms).await
        })
        .await
    }

    /// Refuses a first token with which nobody could manage the cluster.
    fn check_lock_out(&self, has_tokens: bool) -> anyhow::Result<()> {
        anyhow::ensure!(
            has_tokens || matches!(self.role, Some(Role::Admin)),
            "after the first token, every request needs a token, so create an admin token first: \
             grapevine token bootstrap --out admin.token"
        );
        Ok(())
    }

    fn draft(&self) -> TokenDraft {
        let leaf = self.leaf.as_deref();
        TokenDraft {
            name: self.name.clone(),
            role: self
                .role
                .map_or("", |role| model::Role::from(role).name())
                .to_owned(),
            rights: rights("write", &self.write, leaf)
                .chain(rights("read", &self.read, leaf))
                .collect(),
            collection: self.collection.clone(),
            prefix: self.prefix.clone(),
            key: self.key.clone(),
            expires_in: self.days.map(|days| days * 86_400),
            leaf: self.leaf.clone(),
        }
    }
}

/// Returns the rights for the values of `--read` or `--write`. As in an invitation, `{name}` stands
/// for the name of the `leaf`.
fn rights(
    role: &str,
    prefixes: &[String],
    leaf: Option<&str>,
) -> impl Iterator<Item = AccessRight> {
    prefixes.iter().map(move |text| {
        let (collection, prefix) = Right::split_collection(text);
        AccessRight {
            role: role.to_owned(),
            collection: collection.map(|collection| collection.name().to_owned()),
            prefix: Some(prefix.replace("{name}", leaf.unwrap_or("{name}"))),
            key: None,
        }
    })
}

impl Out {
    /// Creates the file, and only then the token with its description. Writes the token to the file
    /// or to standard output. With a file, standard output gets the id of the token.
    async fn save(
        &self,
        output: &mut Output,
        create: impl Future<Output = anyhow::Result<(Value, String)>>,
    ) -> anyhow::Result<()> {
        let file = self
            .out
            .as_deref()
            .map(Destination::create_new)
            .transpose()?;
        let (mut info, token) = create.await?;
        if let Some(mut file) = file {
            file.save_text(&token)?;
            *output = Output::beside(&file, output.is_json());
            if !output.is_json() && io::stdout().is_terminal() {
                eprintln!("grapevine: saved the token. Its id, for `token revoke`, is:");
            }
            output.emit_text(&info, &unquoted(&info["id"]))?;
        } else {
            info["token"] = token.clone().into();
            output.emit_text(&info, &token)?;
        }
        output.flush()
    }
}

/// Lets a running node create a token.
async fn online(
    request: impl Future<Output = Result<NewToken, ClientError>>,
) -> anyhow::Result<(Value, String)> {
    let created = request.await?;
    Ok((json!(created.info), created.token))
}

/// Creates a token in the store of a stopped node.
async fn create_offline(
    data: &Path,
    out: &Out,
    mut output: Output,
    create: impl AsyncFnOnce(Grants) -> Result<(Grant, Bearer), GrantError>,
) -> anyhow::Result<()> {
    anyhow::ensure!(
        !data.join(grapevine_secret::CREDENTIAL_FILE).exists(),
        "this directory belongs to a leaf, and hubs accept no access token from a leaf; run the \
         command on a hub"
    );
    // Under `sudo`, root creates the output file. So an attempt that has failed afterwards, as the
    // owner of `data`, has left it behind.
    if let Some(path) = &out.out
        && path
            .symlink_metadata()
            .is_ok_and(|file| file.is_file() && file.len() == 0)
    {
        let _reported_by_save = fs::remove_file(path);
    }
    let created = async {
        local_node::create_as_owner(data)?;
        let options = StoreOptions::new(data.to_owned(), store_hooks(BUILT_FEATURES));
        let opened = spawn_blocking(move || Store::open(options, Arc::new(SystemClock))).await;
        let store = opened
            .unwrap_or(Err(StoreError::Closed))
            .map_err(cannot_open)?;
        let result = create(Grants::new(store.clone())).await;
        store.close().await;
        let (grant, bearer) = result?;
        let id = grant.id().to_string();
        let role = grant.role().name();
        let info = json!({ "id": id, "name": grant.name(), "role": role });
        Ok((info, bearer.to_text()))
    };
    out.save(&mut output, created).await
}
