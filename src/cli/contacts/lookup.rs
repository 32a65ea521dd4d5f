//! Finds the id of a contact by its name.

use anyhow::{Context as _, bail};
use grapevine_client::Client;
use grapevine_contacts::{contact_key, is_same_text};

use super::text::note;
use crate::terminal::printable;

/// Maximum number of search results that are compared with a name. Contacts with all of its words
/// in their names come first.
pub(super) const MAX_COMPARED: usize = 500;
/// Maximum number of candidates in the error message for an ambiguous name.
pub(super) const MAX_LISTED: usize = 20;

/// Returns the id of the contact `named`, which is an id or a unique name. Case and accents do not
/// matter. If no contact matches, returns `named` as id, because it may be the id of a removed
/// contact.
pub(crate) async fn id_of(client: &Client, named: &str) -> anyhow::Result<String> {
    as_id(find(client, named, is_same_text).await?, named)
}

/// Like [`id_of`], and also looks for the name in the trash.
pub(crate) async fn any_id_of(client: &Client, named: &str) -> anyhow::Result<String> {
    let found = match find(client, named, is_same_text).await? {
        Some(id) => Some(id),
        None => find_deleted(client, named).await?,
    };
    as_id(found, named)
}

/// Like [`id_of`], but the name must match exactly: removing `ada` twice must not remove Ada.
/// An unknown name is an error, so that a typo does not look like a deletion.
pub(crate) async fn exact_id_of(client: &Client, named: &str) -> anyhow::Result<String> {
    let id = find(client, named, str::eq).await?;
    id.with_context(|| format!("no contact is called {}", printable(named)))
}

/// Returns the id that was found, or else `named` if it can be an id.
fn as_id(found: Option<String>, named: &str) -> anyhow::Result<String> {
    let id = found.or_else(|| contact_key(named).is_ok().then(|| named.to_owned()));
    id.with_context(|| format!("no contact is called {}", printable(named)))
}

async fn find(
    client: &Client,
    named: &str,
    is_same: fn(&str, &str) -> bool,
) -> anyhow::Result<Option<String>> {
    let id = contact_key(named);
    if uuid::Uuid::try_parse(named).is_ok() {
        return Ok(Some(named.to_owned()));
    }
    if id.is_ok() {
        match client.contacts().get(named).await {
            Ok(_) => return Ok(Some(named.to_owned())),
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error.into()),
        }
    }
    let mut found = client.contacts().find(Some(named), None);
    let mut found = found.take(MAX_COMPARED).await?;
    found.retain(|contact| is_same(&contact.name, named));
    // If several names differ only in case or accents, an exact match wins.
    if found.iter().filter(|contact| contact.name == named).count() == 1 {
        found.retain(|contact| contact.name == named);
    }
    match &found[..] {
        [] => Ok(None),
        [one] => Ok(Some(one.id.clone())),
        several => {
            let listed = several.iter().take(MAX_LISTED).map(|contact| {
                let phone = contact.phones.first().map(|phone| phone.number.as_str());
                let email = contact.emails.first().map(|email| email.address.as_str());
                let details = [
                    Some(contact.name.as_str()),
                    contact.organization.as_deref(),
                    phone,
                    email,
                ];
                let details: Vec<String> = details.into_iter().flatten().map(printable).collect();
                format!("\n  {}  {}", printable(&contact.id), details.join(", "))
            });
            let listed: String = listed.collect();
            let count = several.len();
            let name = printable(named);
            bail!("{count} contacts are called {name}; use the id of one:{listed}")
        }
    }
}

/// Returns the id of the only entry of the trash that is called `name`; `None` if there is none.
/// Case and accents matter only if several entries match.
pub(super) async fn find_deleted(client: &Client, name: &str) -> anyhow::Result<Option<String>> {
    let mut list = client.trash().list(Some(name), None);
    let mut found = Vec::new();
    while found.len() < MAX_COMPARED
        && let Some(entry) = list.next().await?
    {
        found.extend(is_same_text(&entry.name, name).then_some(entry));
    }
    if found.iter().any(|entry| entry.name == name) {
        found.retain(|entry| entry.name == name);
    }
    if found.len() > 1 {
        let listed = found.iter().take(MAX_LISTED).map(|entry| {
            let details = [&entry.id, &entry.deleted_at, &note(entry)];
            format!("\n  {}", details.map(|text| printable(text)).join("  "))
        });
        let count = found.len();
        let listed = listed.collect::<String>();
        let name = printable(name);
        bail!("{count} deleted contacts are called {name}; use the id of one:{listed}");
    }
    Ok(found.pop().map(|entry| entry.id))
}
