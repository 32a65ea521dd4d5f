//! `grapevine topic`: posts and reads messages.

use clap::Subcommand;
use grapevine_client::{Client, Message, TopicSettings};

use crate::terminal::{Column, ListLimit, Output, following, input, printable};

/// Post and read messages
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// List the topics
    #[command(after_help = "Example:\n  grapevine topic list")]
    List {
        /// Only topics whose names start with this text
        #[arg(default_value = "")]
        prefix: String,
        #[command(flatten)]
        limit: ListLimit,
    },
    /// Post a message
    #[command(
        after_help = "Examples:\n  grapevine topic post news \"The harbour is open\" --author ada\n  date | grapevine topic post news -"
    )]
    Post {
        /// Name of the topic
        topic: String,
        /// Text of the message; `-` is standard input
        body: String,
        /// Author of the message
        #[arg(long, env = "USER", default_value = "anonymous", value_name = "NAME")]
        author: String,
    },
    /// List the messages of a topic, oldest first
    #[command(
        after_help = "Examples:\n  grapevine topic read news --since 2025-06-01T00:00:00Z\n  grapevine topic read news --newest --limit 10"
    )]
    Read {
        /// Name of the topic
        topic: String,
        /// Only messages since this time (RFC 3339)
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
        /// List the newest messages first
        #[arg(long)]
        newest: bool,
        #[command(flatten)]
        limit: ListLimit,
    },
    /// Print new messages as they arrive, until Ctrl-C; switches to another node if one fails
    #[command(after_help = "Example:\n  grapevine topic follow news")]
    Follow {
        /// Name of the topic
        topic: String,
        /// Start with the messages since this time (RFC 3339) [default: only new messages]
        #[arg(long, value_name = "TIME")]
        since: Option<String>,
    },
    /// Delete topics with their settings and messages; a missing topic is not an error
    #[command(after_help = "Example:\n  grapevine topic delete news")]
    Delete {
        /// Names of the topics
        #[arg(required = true, value_name = "TOPIC")]
        keys: Vec<String>,
    },
}

impl Action {
    /// Runs the command.
    pub(crate) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let topics = client.topics();
        match self {
            Self::List { prefix, limit } => {
                let columns: &[Column<TopicSettings>] = &[("KEY", |topic| topic.key.clone())];
                limit.print(output, topics.list(&prefix), columns).await?;
            }
            Self::Delete { keys } => {
                for key in keys {
                    topics.delete(&key).await?;
                    output.deleted("key", &key)?;
                }
            }
            Self::Post {
                topic,
                body,
                author,
            } => {
                let body = String::from_utf8(input::argument(body).await?)?;
                let message = topics.post(&topic, &author, &body).await?;
                output.emit(&message, |message| message.id.clone())?;
            }
            Self::Read {
                topic,
                since,
                newest,
                limit,
            } => {
                let messages = if newest {
                    topics.newest_messages(&topic, since.as_deref())
                } else {
                    topics.messages(&topic, since.as_deref())
                };
                let columns: &[Column<Message>] = &[
                    ("AT", |message| message.at.clone()),
                    ("AUTHOR", |message| message.author.clone()),
                    ("BODY", |message| message.body.clone()),
                ];
                limit.print(output, messages, columns).await?;
            }
            Self::Follow { topic, since } => {
                let mut feed = topics.follow(&topic, since.as_deref()).await?;
                loop {
                    let message: Message = following::next(&mut feed).await?;
                    output.emit(&message, |message| {
                        let author = printable(&message.author);
                        let body = printable(&message.body);
                        format!("{}  {author}: {body}", message.at)
                    })?;
                    output.flush()?;
                }
            }
        }
        Ok(())
    }
}
