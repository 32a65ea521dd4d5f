//! `grapevine contacts`: the address book.

mod conflicts;
pub(crate) mod export;
pub(crate) mod fields;
pub(crate) mod history;
pub(crate) mod import;
mod import_undo;
pub(crate) mod lookup;
pub(crate) mod photo;
mod text;
pub(crate) mod trash;

use clap::{Args, Subcommand};
use grapevine_client::{Client, Contact, Duplicates};
use grapevine_contacts::SortLocale;
use serde_json::json;

use self::{
    conflicts::Settle,
    export::Export,
    fields::{Add, Edit},
    import::Import,
    lookup::{any_id_of, exact_id_of, id_of},
    photo::PhotoOf,
    text::described,
    trash::{Restore, Trash},
};
use super::terminal::{Column, ListLimit, Output, or_dash, printable};

/// Manage the address book
#[derive(Debug, Subcommand)]
pub(super) enum Action {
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
    /// Rename a group, with all its members
    #[command(after_help = "Example:\n  grapevine contacts rename-group Crew \"Deck crew\"")]
    RenameGroup {
        /// Current name
        from: String,
        /// New name
        to: String,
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
    #[command(subcommand)]
    Photo(PhotoOf),
    /// Import contacts from a vCard or CSV file; a node skips the cards that it already knows
    ///
    /// Exit code 1 means that some cards or values were rejected.
    #[command(
        after_help = "Examples:\n  grapevine contacts import friends.vcf --dry-run\n  \
            grapevine contacts import kontakte.csv --map \"Nom=name;Tel=phone:home\""
    )]
    Import(Import),
    /// List the imports that can be undone, newest first
    #[command(after_help = "Example:\n  grapevine contacts imports")]
    Imports(ListLimit),
    /// Undo an import: move the contacts that it created to the trash
    ///
    /// Contacts that somebody has changed since stay, and are listed. To revert a contact that the
    /// import updated, use `contacts undo`.
    #[command(
        after_help = "Example:\n  grapevine contacts undo-import 01972b5c-7a00-7000-8000-000000000000"
    )]
    UndoImport {
        /// Id of the import, from `contacts imports`
        id: String,
    },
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
    #[command(after_help = "Example:\n  grapevine contacts choose \"Ada Byron\" title")]
    Choose(Settle),
    /// Resolve a conflict: keep the current value
    #[command(after_help = "Example:\n  grapevine contacts dismiss \"Ada Byron\" title")]
    Dismiss(Settle),
}

#[derive(Debug, Args)]
pub(crate) struct Id {
    /// Id of the contact, or its name if the name is unique
    id: String,
}

impl Action {
    /// Runs the command.
    pub(super) async fn run(self, client: &Client, output: &mut Output) -> anyhow::Result<()> {
        let contacts = client.contacts();
        match self {
            Self::List {
                sort,
                locale,
                group,
                limit,
            } => {
                let locale = locale.or_else(locale_of_reader);
                let group = group.as_deref();
                let sort = sort.as_deref();
                let found = contacts.sorted(group, sort, locale.as_deref());
                limit.print(output, found, CONTACT_COLUMNS).await?;
            }
            Self::Search {
                words,
                group,
                limit,
            } => {
                let query = words.join(" ");
                let found = contacts.find(Some(&query), group.as_deref());
                limit.print(output, found, CONTACT_COLUMNS).await?;
            }
            Self::Duplicates(limit) => {
                let list = contacts.duplicates();
                limit.print(output, list, DUPLICATE_COLUMNS).await?;
            }
            Self::Merge { id, other } => {
                let id = id_of(client, &id).await?;
                let other = id_of(client, &other).await?;
                output.emit(&contacts.merge(&id, &other).await?, described)?;
            }
            Self::Show(Id { id }) => {
                let id = id_of(client, &id).await?;
                output.emit(&contacts.get(&id).await?.value, described)?;
            }
            Self::Add(add) => {
                let contact = add.run(client).await?;
                output.emit(&contact, |contact| contact.id.clone())?;
            }
            Self::Edit(edit) => {
                output.emit(&edit.run(client).await?, described)?;
            }
            Self::Delete { ids } => remove(client, output, &ids).await?,
            Self::Photo(photo) => photo.run(client, output).await?,
            Self::Import(import) => import.run(client, output).await?,
            Self::Imports(limit) => {
                limit
                    .print(output, contacts.imports(), import_undo::COLUMNS)
                    .await?;
            }
            Self::UndoImport { id } => import_undo::undo(client, output, &id).await?,
            Self::Export(export) => export.run(client).await?,
            Self::History { id, limit } => {
                let changes = contacts.history(&any_id_of(client, &id).await?);
                limit.print(output, changes, history::COLUMNS).await?;
            }
            Self::Undo(Id { id }) => history::undo(client, output, &id).await?,
            Self::Trash(trash) => trash.run(client, output).await?,
            Self::Restore(restore) => restore.run(client, output).await?,
            Self::RenameGroup { from, to } => {
                contacts.rename_group(&from, &to).await?;
                output.emit(&json!({ "group": to }), |_| printable(&to))?;
            }
            Self::Conflicts { id, limit } => conflicts::list(client, output, id, limit).await?,
            Self::Choose(settle) => {
                let conflict = settle.find(client).await?;
                output.emit(
                    &contacts.choose(&conflict.key, &conflict.id).await?,
                    described,
                )?;
            }
            Self::Dismiss(settle) => {
                let conflict = settle.find(client).await?;
                output.emit(
                    &contacts.dismiss(&conflict.key, &conflict.id).await?,
                    described,
                )?;
            }
        }
        Ok(())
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

/// The fields that tell contacts apart.
const CONTACT_COLUMNS: &[Column<Contact>] = &[
    ("ID", |contact| contact.id.clone()),
    ("NAME", |contact| contact.name.clone()),
    ("ORGANIZATION", |contact| {
        or_dash(contact.organization.as_ref())
    }),
    ("PHONE", |contact| {
        or_dash(contact.phones.first().map(|phone| &phone.number))
    }),
    ("E-MAIL", |contact| {
        or_dash(contact.emails.first().map(|email| &email.address))
    }),
    ("CONFLICTS", |contact| contact.conflicts.to_string()),
];

const DUPLICATE_COLUMNS: &[Column<Duplicates>] = &[
    ("REASON", |duplicates| duplicates.reason.name().to_owned()),
    ("VALUE", |duplicates| duplicates.value.clone()),
    ("CONTACTS", |duplicates| {
        let contacts = duplicates.contacts.iter();
        let names = contacts.map(|contact| format!("{} ({})", contact.name, contact.id));
        names.collect::<Vec<_>>().join(", ")
    }),
];
