//! `grapevine contacts`: the address book.

pub(crate) mod export;
pub(crate) mod fields;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod lookup;
pub(crate) mod photo;
mod text;
pub(crate) mod trash;

use clap::{Args, Subcommand};
use grapevine_client::{Client, Conflict, Contact, List};
use grapevine_contacts::SortLocale;

use self::{
    export::Export,
    fields::{Add, Edit},
    import::Import,
    lookup::{any_id_of, exact_id_of, id_of},
    photo::PhotoOf,
    text::{described, writer},
    trash::{Restore, Trash},
};
use super::{
    nodes::NodeArgs,
    terminal::{
        list_limit::{self, ListLimit},
        output::{Output, printable},
    },
};

/// Manage the address book
#[derive(Debug, Args)]
pub(super) struct Contacts {
    #[command(flatten)]
    nodes: NodeArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List contacts, sorted by name
    #[command(
        after_help = "Examples:\n  grapevine contacts list --group friends --limit 20\n  grapevine contacts list --sort family --locale sv"
    )]
    List {
        /// Sort by the full name, the family name or the given name [default: name]
        #[arg(long, value_parser = ["name", "family", "given"])]
        sort: Option<String>,
        /// Language for sorting, such as sv or vi-VN [default: the terminal's, else the node's]
        #[arg(long)]
        locale: Option<String>,
        /// Only contacts in this group
        #[arg(long, value_name = "NAME")]
        group: Option<String>,
        #[command(flatten)]
        limit: ListLimit,
    },
    /// Search contacts by the beginnings of words and numbers, ignoring case and accents; best
    /// matches first
    #[command(
        after_help = "Examples:\n  grapevine contacts search nguyen\n  grapevine contacts search ada 44 20"
    )]
    Search {
        /// Words to find. A contact must match all of them
        #[arg(required = true, value_name = "WORD")]
        words: Vec<String>,
        /// Only contacts in this group
        #[arg(long, value_name = "NAME")]
        group: Option<String>,
        #[command(flatten)]
        limit: ListLimit,
    },
    /// List possible duplicates: contacts that share a number, an e-mail address or a name
    #[command(after_help = "Example:\n  grapevine contacts duplicates")]
    Duplicates(ListLimit),
    /// Merge two contacts: the first gets the fields that it lacks, and the second is deleted
    #[command(after_help = "Example:\n  grapevine contacts merge ada ada2")]
    Merge {
        /// Contact to keep: its id, or its name if the name is unique
        id: String,
        /// Contact to merge into it and delete
        other: String,
    },
    /// Show a contact
    #[command(
        after_help = "Examples:\n  grapevine contacts show ada\n  grapevine contacts show \"Ada Byron\""
    )]
    Show(Id),
    /// Add a contact and print its id
    #[command(
        after_help = "Examples:\n  grapevine contacts add \"Ada Byron\" --title Analyst --phone \"work=+44 20 7946 0000\" --group friends\n  \
            echo '{\"name\": \"Grace\"}' | grapevine contacts add --from -"
    )]
    Add(Box<Add>),
    /// Change some fields of a contact; the others stay as they are
    #[command(
        after_help = "Examples:\n  grapevine contacts edit ada --title Countess --note \"\"\n  \
            grapevine contacts edit ada --phone \"home=+44 20 7946 0001\" --remove-phone \"+44 20 7946 0000\""
    )]
    Edit(Box<Edit>),
    /// Delete contacts
    #[command(after_help = "Example:\n  grapevine contacts delete ada bob")]
    Delete {
        /// Ids of the contacts, or their names if the names are unique
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
    /// Save, replace or delete the photo of a contact
    Photo(PhotoOf),
    /// Import contacts from a vCard or CSV file; importing the same file again changes nothing
    ///
    /// Exit code 1 means that some cards or values were rejected.
    #[command(after_help = "Examples:\n  grapevine contacts import friends.vcf\n  \
            grapevine contacts import kontakte.csv --map \"Nom=name;Tel=phone:home\"")]
    Import(Import),
    /// Export the address book to a file or to standard output, with all properties of imported
    /// vCards
    #[command(
        after_help = "Examples:\n  grapevine contacts export friends.vcf --group friends\n  \
            grapevine contacts export --format vcard4 | gzip > all.vcf.gz"
    )]
    Export(Export),
    /// List the changes of a contact that one node remembers, newest first
    #[command(after_help = "Example:\n  grapevine contacts history ada")]
    History {
        /// Id of the contact, or its name if the name is unique
        id: String,
        #[command(flatten)]
        limit: ListLimit,
    },
    /// Undo the last change of a contact, also a deletion; a second undo restores the change
    #[command(after_help = "Example:\n  grapevine contacts undo ada")]
    Undo(Id),
    Trash(Trash),
    Restore(Restore),
    /// List conflicts: values that lost a merge with an edit made at the same time
    #[command(
        after_help = "Examples:\n  grapevine contacts conflicts\n  grapevine contacts conflicts ada"
    )]
    Conflicts {
        /// Only conflicts of this contact: its id, or its name if the name is unique
        id: Option<String>,
        #[command(flatten)]
        limit: ListLimit,
    },
    /// Resolve a conflict: use the value that lost
    #[command(after_help = "Example:\n  grapevine contacts choose ada 5f0c")]
    Choose(Settle),
    /// Resolve a conflict: keep the current value
    #[command(after_help = "Example:\n  grapevine contacts dismiss ada 5f0c")]
    Dismiss(Settle),
}

#[derive(Debug, Args)]
struct Id {
    /// Id of the contact, or its name if the name is unique
    id: String,
}

#[derive(Debug, Args)]
struct Settle {
    /// Id of the contact, or its name if the name is unique
    id: String,
    /// Id of the conflict, from `contacts conflicts`
    conflict: String,
}

impl Contacts {
    /// Runs the command.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let client = self.nodes.client()?;
        let mut output = self.nodes.output();
        match self.action {
            Action::List {
                sort,
                locale,
                group,
                limit,
            } => {
                let locale = locale.or_else(locale_of_reader);
                let (group, sort) = (group.as_deref(), sort.as_deref());
                let found = client.contacts().sorted(group, sort, locale.as_deref());
                print(&mut output, found, &limit).await?;
            }
            Action::Search {
                words,
                group,
                limit,
            } => {
                let query = words.join(" ");
                let found = client.contacts().find(Some(&query), group.as_deref());
                print(&mut output, found, &limit).await?;
            }
            Action::Duplicates(limit) => duplicates(&client, &mut output, &limit).await?,
            Action::Merge { id, other } => {
                let (id, other) = (id_of(&client, &id).await?, id_of(&client, &other).await?);
                let contact = client.contacts().merge(&id, &other).await?;
                output.emit(&contact, described)?;
            }
            Action::Show(Id { id }) => {
                let id = id_of(&client, &id).await?;
                let contact = client.contacts().get(&id).await?.value;
                output.emit(&contact, described)?;
            }
            Action::Add(add) => {
                let contact = add.run(&client).await?;
                output.emit(&contact, |contact| contact.id.clone())?;
            }
            Action::Edit(edit) => {
                let contact = edit.run(&client).await?;
                output.emit(&contact, described)?;
            }
            Action::Delete { ids } => remove(&client, &mut output, &ids).await?,
            Action::Photo(photo) => photo.run(&client, &mut output).await?,
            Action::Import(import) => import.run(&client, &mut output).await?,
            Action::Export(export) => export.run(&client).await?,
            Action::History { id, limit } => {
                let id = any_id_of(&client, &id).await?;
                history::list(&client, &mut output, &id, &limit).await?;
            }
            Action::Undo(Id { id }) => {
                let id = any_id_of(&client, &id).await?;
                history::undo(&client, &mut output, &id).await?;
            }
            Action::Trash(trash) => trash.run(&client, &mut output).await?,
            Action::Restore(restore) => restore.run(&client, &mut output).await?,
            Action::Conflicts { id, limit } => {
                let list = match &id {
                    Some(id) => client.contacts().conflicts_of(&id_of(&client, id).await?),
                    None => client.contacts().conflicts(),
                };
                conflicts(&mut output, list, &limit).await?;
            }
            Action::Choose(settle) => {
                let id = id_of(&client, &settle.id).await?;
                let contacts = client.contacts();
                let contact = contacts.choose(&id, &settle.conflict).await?;
                output.emit(&contact, described)?;
            }
            Action::Dismiss(settle) => {
                let id = id_of(&client, &settle.id).await?;
                let contacts = client.contacts();
                let contact = contacts.dismiss(&id, &settle.conflict).await?;
                output.emit(&contact, described)?;
            }
        }
        output.flush()
    }
}

/// Returns the language of the terminal, if its sort order differs from the default.
fn locale_of_reader() -> Option<String> {
    let mut set = ["LC_ALL", "LC_COLLATE", "LANG"]
        .into_iter()
        .filter_map(|name| std::env::var(name).ok());
    let name = set.find(|locale| !locale.is_empty())?;
    let is_own = SortLocale::from_name(&name).is_some_and(|locale| locale != SortLocale::default());
    is_own.then_some(name)
}

async fn duplicates(client: &Client, output: &mut Output, limit: &ListLimit) -> anyhow::Result<()> {
    let header = ["REASON", "VALUE", "CONTACTS"];
    list_limit::print(
        output,
        client.contacts().duplicates(),
        limit,
        header,
        |group| {
            let named = group.contacts.iter();
            let named =
                named.map(|named| format!("{} ({})", printable(&named.name), printable(&named.id)));
            let named: Vec<String> = named.collect();
            let reason = group.reason.name().to_owned();
            [reason, printable(&group.value), named.join(", ")]
        },
    )
    .await
}

async fn remove(client: &Client, output: &mut Output, ids: &[String]) -> anyhow::Result<()> {
    // Look up all contacts before removing the first, so that a wrong name removes nothing.
    let mut found = Vec::new();
    for id in ids {
        found.push(exact_id_of(client, id).await?);
    }
    for id in &found {
        client.contacts().delete(id).await?;
        output.deleted("id", id)?;
    }
    Ok(())
}

/// Prints a list of contacts. The table has the fields that tell contacts apart.
async fn print(
    output: &mut Output,
    contacts: List<Contact>,
    limit: &ListLimit,
) -> anyhow::Result<()> {
    let header = ["ID", "NAME", "ORGANIZATION", "PHONE", "E-MAIL", "CONFLICTS"];
    list_limit::print(output, contacts, limit, header, |contact| {
        let or_dash = |text: Option<&str>| text.map_or_else(|| "-".to_owned(), printable);
        let phone = contact.phones.first().map(|phone| phone.number.as_str());
        let email = contact.emails.first().map(|email| email.address.as_str());
        [
            printable(&contact.id),
            printable(&contact.name),
            or_dash(contact.organization.as_deref()),
            or_dash(phone),
            or_dash(email),
            contact.conflicts.to_string(),
        ]
    })
    .await
}

async fn conflicts(
    output: &mut Output,
    conflicts: List<Conflict>,
    limit: &ListLimit,
) -> anyhow::Result<()> {
    let header = ["CONTACT", "CONFLICT", "FIELD", "LOST", "SHOWN", "BY", "AT"];
    list_limit::print(output, conflicts, limit, header, |conflict| {
        let field = match &conflict.element {
            Some(element) => format!("{}/{element}", conflict.field),
            None => conflict.field.clone(),
        };
        let text = history::text;
        [
            printable(&conflict.contact),
            conflict.id.clone(),
            printable(&field),
            text(&conflict.lost.value),
            text(&conflict.shown.value),
            writer(
                conflict.lost.node.as_deref().unwrap_or("-"),
                conflict.lost.author.as_deref(),
            ),
            conflict.lost.at.clone(),
        ]
    })
    .await
}
