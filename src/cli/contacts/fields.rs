//! The flags of `grapevine contacts add` and `edit`.

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;
use grapevine_client::{
    AddressBody, Client, Condition, Contact, ContactBody, EmailBody, NameParts, PhoneBody,
    ProblemKind, UrlBody,
};
use serde_json::{Map, Value, json};

use super::lookup::id_of;
use crate::terminal::input;

/// How often an edit is tried again after somebody else has changed the contact.
const MAX_EDIT_ATTEMPTS: usize = 5;

/// The flags for all fields except the name.
#[derive(Debug, Args)]
struct Texts {
    /// Nickname
    #[arg(long)]
    nickname: Option<String>,
    /// Company or organization
    #[arg(long)]
    organization: Option<String>,
    /// Department in the organization
    #[arg(long)]
    department: Option<String>,
    /// Job title
    #[arg(long)]
    title: Option<String>,
    /// Birthday: YYYY-MM-DD, or --MM-DD without the year
    #[arg(long, allow_hyphen_values = true)]
    birthday: Option<String>,
    /// Postal address as one text
    #[arg(long)]
    address: Option<String>,
    /// Note
    #[arg(long)]
    note: Option<String>,
    /// Add a phone number
    #[arg(long = "phone", value_name = "[LABEL=]NUMBER")]
    phones: Vec<String>,
    /// Add an e-mail address
    #[arg(long = "email", value_name = "[LABEL=]ADDRESS")]
    emails: Vec<String>,
    /// Add a web address
    #[arg(long = "url", value_name = "[LABEL=]URL")]
    urls: Vec<String>,
    /// Add a postal address; parts may be empty, and parts at the end may be left out
    #[arg(
        long = "postal-address",
        value_name = "[LABEL=]STREET;LOCALITY;REGION;POSTAL CODE;COUNTRY"
    )]
    addresses: Vec<String>,
    /// Add the contact to a group
    #[arg(long = "group", value_name = "NAME")]
    groups: Vec<String>,
}

/// The parts of a name.
#[derive(Debug, Args)]
struct Parts {
    /// Family name
    #[arg(long)]
    family: Option<String>,
    /// Given name
    #[arg(long)]
    given: Option<String>,
    /// Additional names, such as middle names
    #[arg(long)]
    additional: Option<String>,
    /// Prefix, such as "Dr."
    #[arg(long)]
    prefix: Option<String>,
    /// Suffix, such as "Jr."
    #[arg(long)]
    suffix: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Add {
    /// Full name [default: made from --given, --family and the other parts]
    #[arg(required_unless_present_any = ["from", "family", "given", "additional", "prefix", "suffix"], conflicts_with = "from")]
    name: Option<String>,
    /// Id of the new contact; it must not be in use [default: the node chooses one]
    #[arg(long)]
    id: Option<String>,
    /// JSON file with the contact; `-` is standard input
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    #[command(flatten)]
    parts: Parts,
    #[command(flatten)]
    texts: Texts,
}

#[derive(Debug, Args)]
pub(crate) struct Edit {
    /// Id of the contact, or its name if the name is unique
    id: String,
    /// Full name
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    parts: Parts,
    #[command(flatten)]
    texts: Texts,
    /// Remove a phone number
    #[arg(long, value_name = "NUMBER|ID")]
    remove_phone: Vec<String>,
    /// Remove an e-mail address
    #[arg(long, value_name = "ADDRESS|ID")]
    remove_email: Vec<String>,
    /// Remove a web address
    #[arg(long, value_name = "URL|ID")]
    remove_url: Vec<String>,
    /// Remove a postal address
    #[arg(long, value_name = "ID")]
    remove_postal_address: Vec<String>,
    /// Remove the contact from a group
    #[arg(long, value_name = "NAME")]
    remove_group: Vec<String>,
}

impl Add {
    pub(crate) async fn run(self, client: &Client) -> anyhow::Result<Contact> {
        let mut draft = match &self.from {
            Some(file) => {
                let bytes = input::read(file).await?;
                serde_json::from_slice(&bytes)
                    .with_context(|| format!("{} does not hold a valid contact", file.display()))?
            }
            None => ContactBody::default(),
        };
        draft.name = self.name.or(draft.name);
        self.parts.put_into(&mut draft);
        self.texts.put_into(&mut draft);
        let contacts = client.contacts();
        Ok(match self.id {
            Some(id) => contacts.put(&id, &draft, &Condition::Absent).await?.value,
            None => contacts.create(&draft).await?,
        })
    }
}

impl Edit {
    /// Reads the contact, changes it and writes it back. If somebody else has changed it in
    /// between, tries again.
    pub(crate) async fn run(self, client: &Client) -> anyhow::Result<Contact> {
        let id = id_of(client, &self.id).await?;
        let contacts = client.contacts();
        for _ in 0..MAX_EDIT_ATTEMPTS {
            let current = contacts.get(&id).await?;
            let patch = self.patch(&current.value.clone().into())?;
            match contacts.patch(&id, &patch, &current.unchanged()).await {
                Ok(edited) => return Ok(edited.value),
                Err(error) if error.is(ProblemKind::PreconditionFailed) => {}
                Err(error) => return Err(error.into()),
            }
        }
        bail!(
            "the contact was changed by others during each of {MAX_EDIT_ATTEMPTS} attempts; try again"
        )
    }

    fn patch(&self, current: &ContactBody) -> anyhow::Result<Value> {
        let mut updated = current.clone();
        if self.name.is_some() {
            updated.name.clone_from(&self.name);
        }
        for gone in &self.remove_phone {
            let is_gone =
                |phone: &PhoneBody| phone.number == *gone || phone.id.as_ref() == Some(gone);
            remove(&mut updated.phones, is_gone, "phone", gone)?;
        }
        for gone in &self.remove_email {
            let is_gone =
                |email: &EmailBody| email.address == *gone || email.id.as_ref() == Some(gone);
            remove(&mut updated.emails, is_gone, "e-mail address", gone)?;
        }
        for gone in &self.remove_url {
            let is_gone = |url: &UrlBody| url.url == *gone || url.id.as_ref() == Some(gone);
            remove(&mut updated.urls, is_gone, "web address", gone)?;
        }
        for gone in &self.remove_postal_address {
            let is_gone = |address: &AddressBody| address.id.as_ref() == Some(gone);
            remove(&mut updated.addresses, is_gone, "postal address", gone)?;
        }
        for gone in &self.remove_group {
            remove(&mut updated.groups, |group| group == gone, "group", gone)?;
        }
        self.parts.put_into(&mut updated);
        self.texts.put_into(&mut updated);
        changes(current, &updated)
    }
}

impl Parts {
    /// Sets the given parts of the name. An empty text removes a part.
    fn put_into(&self, draft: &mut ContactBody) {
        let mut parts = draft.name_parts.take().unwrap_or_default();
        for (given, field) in [
            (&self.family, &mut parts.family),
            (&self.given, &mut parts.given),
            (&self.additional, &mut parts.additional),
            (&self.prefix, &mut parts.prefix),
            (&self.suffix, &mut parts.suffix),
        ] {
            if let Some(text) = given {
                *field = Some(text.clone()).filter(|text| !text.is_empty());
            }
        }
        draft.name_parts = (parts != NameParts::default()).then_some(parts);
    }
}

impl Texts {
    fn put_into(&self, draft: &mut ContactBody) {
        for (given, field) in [
            (&self.nickname, &mut draft.nickname),
            (&self.organization, &mut draft.organization),
            (&self.department, &mut draft.department),
            (&self.title, &mut draft.title),
            (&self.birthday, &mut draft.birthday),
            (&self.address, &mut draft.address),
            (&self.note, &mut draft.note),
        ] {
            if given.is_some() {
                field.clone_from(given);
            }
        }
        for phone in &self.phones {
            let (label, number) = labelled(phone);
            draft.phones.push(PhoneBody {
                label,
                number,
                ..PhoneBody::default()
            });
        }
        for email in &self.emails {
            let (label, address) = labelled(email);
            draft.emails.push(EmailBody {
                id: None,
                label,
                address,
            });
        }
        for url in &self.urls {
            let (label, url) = labelled(url);
            draft.urls.push(UrlBody {
                id: None,
                label,
                url,
            });
        }
        let addresses = self.addresses.iter();
        draft
            .addresses
            .extend(addresses.map(|text| postal_address(text)));
        for group in &self.groups {
            if !draft.groups.contains(group) {
                draft.groups.push(group.clone());
            }
        }
    }
}

fn postal_address(text: &str) -> AddressBody {
    let (label, text) = labelled(text);
    let mut parts = text.splitn(5, ';').map(|part| {
        let part = part.trim();
        (!part.is_empty()).then(|| part.to_owned())
    });
    let mut next = || parts.next().flatten();
    AddressBody {
        label,
        street: next(),
        locality: next(),
        region: next(),
        postal_code: next(),
        country: next(),
        ..AddressBody::default()
    }
}

/// Splits `LABEL=TEXT` into label and text. The label is optional. If `@` or `://` comes before the
/// first `=`, the text is an address that contains `=`, without a label.
fn labelled(text: &str) -> (Option<String>, String) {
    match text.split_once('=') {
        Some((label, rest)) if !label.contains('@') && !label.contains("://") => {
            let label = (!label.is_empty()).then(|| label.to_owned());
            (label, rest.to_owned())
        }
        _ => (None, text.to_owned()),
    }
}

/// Removes the matching entries. Returns an error if there is none.
fn remove<T>(
    entries: &mut Vec<T>,
    is_gone: impl Fn(&T) -> bool,
    what: &str,
    gone: &str,
) -> anyhow::Result<()> {
    if entries.extract_if(.., |entry| is_gone(entry)).count() == 0 {
        bail!("the contact has no {what} {gone:?}");
    }
    Ok(())
}

/// Returns a JSON merge patch (RFC 7396) with the fields that differ.
fn changes(current: &ContactBody, updated: &ContactBody) -> anyhow::Result<Value> {
    let current = serde_json::to_value(current)?;
    let mut patch: Map<String, Value> = serde_json::from_value(json!(updated))?;
    patch.retain(|field, value| current[field] != *value);
    Ok(patch.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_patch_has_only_the_changed_fields() {
        let current = ContactBody {
            name: Some("Ada".to_owned()),
            title: Some("Analyst".to_owned()),
            ..ContactBody::default()
        };
        let updated = ContactBody {
            title: None,
            groups: vec!["friends".to_owned()],
            ..current.clone()
        };
        let patch = changes(&current, &updated).expect("a contact can be written as JSON");
        assert_eq!(patch, json!({ "title": null, "groups": ["friends"] }));
    }

    #[test]
    fn a_postal_address_is_split_at_semicolons() {
        let address = postal_address("home=12 Square; London;;SW1Y");
        assert_eq!(address.label.as_deref(), Some("home"));
        assert_eq!(address.street.as_deref(), Some("12 Square"));
        assert_eq!(address.locality.as_deref(), Some("London"));
        assert_eq!(address.region, None);
        assert_eq!(address.postal_code.as_deref(), Some("SW1Y"));
        assert_eq!(address.country, None);
    }

    #[test]
    fn a_label_ends_at_the_first_equals_sign_except_in_an_address() {
        let of = |label: Option<&str>, text: &str| (label.map(str::to_owned), text.to_owned());
        assert_eq!(labelled("work=+44 1"), of(Some("work"), "+44 1"));
        assert_eq!(labelled("+44 1"), of(None, "+44 1"));
        assert_eq!(labelled("a@b.example?x=1"), of(None, "a@b.example?x=1"));
        let url = "https://a.example/?q=1";
        assert_eq!(labelled(url), of(None, url));
        assert_eq!(labelled(&format!("blog={url}")), of(Some("blog"), url));
        assert_eq!(labelled("=a=b@c.example"), of(None, "a=b@c.example"));
    }
}
