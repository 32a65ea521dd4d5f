//! `grapevine users`: shows, limits, blocks and erases the users of an application.

use clap::{Args, Subcommand};
use grapevine_client::{PrefixInfo, PurgeBody, RuleReport, UserInfo, UsersReport};
use indicatif::DecimalBytes;
use serde_json::{Value, json};

use crate::{
    nodes::NodeArgs,
    terminal::{Column, Confirmation, Output, counted, or_dash, table},
};

const DEFAULT_LIMIT: u16 = 20;

/// Show who stores and requests the most; set quotas, block users and purge their data
///
/// A user is the claim `sub` of a JWT, or the id of a limited access token. Without a command, it
/// runs `list`.
#[derive(Debug, Args)]
pub(crate) struct UsersArgs {
    #[command(flatten)]
    nodes: NodeArgs,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the cluster's largest prefixes, one node's busiest users, and all quotas and blocks
    #[command(after_help = "Example:\n  grapevine users list --limit 100")]
    List {
        /// Number of largest prefixes, and of busiest users; at most 1000
        #[arg(long, value_name = "COUNT", default_value_t = DEFAULT_LIMIT)]
        limit: u16,
    },
    /// Set the quota of a prefix on all nodes
    #[command(after_help = "Examples:\n  grapevine users quota teams/red/ 5GB\n  \
            grapevine users quota teams/red/ default")]
    Quota {
        /// Prefix, exactly as the rights of its users have it
        prefix: String,
        /// Size such as 500MB or 2GiB, or `default`
        #[arg(value_parser = quota_size)]
        size: QuotaSize,
    },
    /// Refuse all requests of a user on all nodes, and end the user's streams
    #[command(after_help = "Example:\n  grapevine users block eve")]
    Block {
        /// Claim `sub`, or name or id of a limited token
        user: String,
    },
    /// Lift the block of a user
    #[command(after_help = "Example:\n  grapevine users unblock eve")]
    Unblock {
        /// Claim `sub`, or name or id of a limited token
        user: String,
    },
    /// Delete all data under a prefix, with its conflicts
    ///
    /// Writes that have not arrived yet stay. So first run `users block` and
    /// `cluster wait --live`.
    #[command(after_help = "Examples:\n  grapevine users purge users/eve/ --yes\n  \
            grapevine users purge --user eve --yes")]
    Purge {
        /// Prefix such as `users/eve/`, or `topics:inbox-eve/` for one collection
        #[arg(required_unless_present = "user")]
        prefix: Option<String>,
        /// Purge each prefix of `jwt_write` and `jwt_read` that belongs to this user alone
        #[arg(long, value_name = "SUB", conflicts_with = "prefix")]
        user: Option<String>,
        /// Also purge the folders that the owner has shared, with the records of their members
        #[arg(long)]
        shared: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// A number of bytes; `None` for the default.
#[derive(Clone, Copy, Debug)]
struct QuotaSize(Option<u64>);

fn quota_size(text: &str) -> Result<QuotaSize, &'static str> {
    let bytes = (text != "default").then(|| parse_size::parse_size(text));
    bytes
        .transpose()
        .map(QuotaSize)
        .map_err(|_| "give a size such as 500MB, or `default`")
}

impl UsersArgs {
    /// Runs the command.
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let mut output = self.nodes.output();
        let client = self.nodes.client()?;
        let users = client.users();
        match self.action.unwrap_or(Action::List {
            limit: DEFAULT_LIMIT,
        }) {
            Action::List { limit } => output.emit(&users.report(limit).await?, report_text)?,
            Action::Quota {
                prefix,
                size: QuotaSize(bytes),
            } => {
                let report = users.set_quota(&prefix, bytes).await?;
                let text = match bytes {
                    Some(bytes) => format!("{prefix} has a quota of {}", DecimalBytes(bytes)),
                    None => format!("{prefix} has the default quota"),
                };
                emit_rule(
                    &mut output,
                    json!({"prefix": prefix, "bytes": bytes}),
                    report,
                    text,
                )?;
            }
            Action::Block { user } => {
                let report = users.set_blocked(&user, true).await?;
                let change = json!({"user": user, "blocked": true});
                emit_rule(&mut output, change, report, format!("{user} is blocked"))?;
            }
            Action::Unblock { user } => {
                let report = users.set_blocked(&user, false).await?;
                let change = json!({"user": user, "blocked": false});
                emit_rule(
                    &mut output,
                    change,
                    report,
                    format!("{user} is not blocked"),
                )?;
            }
            Action::Purge {
                prefix,
                user,
                shared,
                confirmation,
            } => {
                let subject = or_dash(prefix.as_ref().or(user.as_ref()));
                let consequence = format!("this deletes all data of {subject} on all nodes");
                confirmation.require(&consequence).await?;
                let body = PurgeBody {
                    prefix,
                    user,
                    shared,
                };
                output.emit(&users.purge(&body).await?, |report| {
                    let prefixes = report.prefixes.join(", ");
                    match report.deleted {
                        0 => format!("nothing was deleted: there is no data under {prefixes}"),
                        count => format!(
                            "deleted {} under {prefixes}",
                            counted(count, "item", "items")
                        ),
                    }
                })?;
            }
        }
        output.flush()
    }
}

/// Prints the effect of a `change`. A warning takes the place of the text for `success`.
fn emit_rule(
    output: &mut Output,
    mut change: Value,
    report: RuleReport,
    mut success: String,
) -> anyhow::Result<()> {
    if !report.tokens.is_empty() {
        success = format!("{success}; access tokens: {}", report.tokens.join(", "));
        change["tokens"] = json!(report.tokens);
    }
    change["warning"] = json!(report.warning);
    output.emit_text(&change, &report.warning.unwrap_or(success))
}

fn report_text(report: &UsersReport) -> String {
    [
        table(&report.prefixes, PREFIX_COLUMNS),
        table(&report.users, USER_COLUMNS),
    ]
    .join("\n\n")
}

const PREFIX_COLUMNS: &[Column<PrefixInfo>] = &[
    ("PREFIX", |info| info.prefix.clone()),
    ("STORED", |info| DecimalBytes(info.bytes).to_string()),
    ("DELETIONS", |info| {
        DecimalBytes(info.remembered_bytes).to_string()
    }),
    ("QUOTA", |info| {
        let origin = if info.has_own_quota { "" } else { " (default)" };
        or_dash(info.quota_bytes.map(DecimalBytes)) + origin
    }),
];

const USER_COLUMNS: &[Column<UserInfo>] = &[
    ("USER", |info| info.user.clone()),
    ("TOKEN", |info| or_dash(info.token_name.as_ref())),
    ("REQUESTS", |info| info.requests.to_string()),
    ("REFUSED", |info| info.refused.to_string()),
    ("BLOCKED", |info| or_dash(info.blocked_at.as_ref())),
];
