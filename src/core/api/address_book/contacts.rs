//! Contacts and their history.
//!
//! Where they differ, responses and requests have separate types. A node refuses unknown fields in
//! a request. A client ignores unknown fields in a response, because a newer node may send more.

use serde::{Deserialize, Deserializer, Serialize, de::IgnoredAny};
use serde_json::Value;
use utoipa::ToSchema;

/// Defines an entry of a contact: `$shown` is in responses, and `$body` in requests.
macro_rules! entry {
    ($(#[$about:meta])* $element:ident, $body:ident { $($(#[$attribute:meta])* $field:ident: $type:ty,)* }) => {
        $(#[$about])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
        pub struct $element {
            /// The id of this entry, unique in the contact. It never changes.
            pub id: String,
            /// The label, such as `home` or `work`.
            pub label: Option<String>,
            $($(#[$attribute])* pub $field: $type,)*
        }

        $(#[$about])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        pub struct $body {
            /// The id of the entry. The node chooses one if it is missing.
            #[schema(max_length = 64, pattern = "^[a-zA-Z0-9_.-]*$")]
            pub id: Option<String>,
            /// The label, such as `home` or `work`.
            #[schema(max_length = 64, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
            pub label: Option<String>,
            $($(#[$attribute])* pub $field: $type,)*
        }

        impl From<$element> for $body {
            fn from(element: $element) -> Self {
                Self { id: Some(element.id), label: element.label, $($field: element.$field,)* }
            }
        }
    };
}

entry! {
    /// A phone number of a contact.
    Phone, PhoneBody {
        /// The number as it was written.
        #[schema(min_length = 1, max_length = 128, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$")]
        number: String,
        /// The number in international form (E.164: a plus sign and up to 15 digits, without an
        /// extension). Null if the node that stored the number could not parse it. Ignored in
        /// requests.
        e164: Option<String>,
    }
}

entry! {
    /// An e-mail address of a contact.
    Email, EmailBody {
        /// The address as it was written.
        #[schema(min_length = 1, max_length = 320, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$")]
        address: String,
    }
}

entry! {
    /// A web address of a contact.
    Url, UrlBody {
        /// The address as it was written.
        #[schema(min_length = 1, max_length = 2048, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]+$")]
        url: String,
    }
}

entry! {
    /// A postal address of a contact. It has at least one part.
    PostalAddress, AddressBody {
        /// The street and the house number.
        #[schema(max_length = 512)]
        street: Option<String>,
        /// The city, town or village.
        #[schema(max_length = 512)]
        locality: Option<String>,
        /// The state or province.
        #[schema(max_length = 512)]
        region: Option<String>,
        /// The postal code.
        #[schema(max_length = 512)]
        postal_code: Option<String>,
        /// The name of the country.
        #[schema(max_length = 512)]
        country: Option<String>,
        /// The post office box.
        #[schema(max_length = 512)]
        po_box: Option<String>,
        /// The apartment or floor.
        #[schema(max_length = 512)]
        extended: Option<String>,
    }
}

/// An entry of a contact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum Entry {
    /// A phone number.
    Phone(Phone),
    /// An e-mail address.
    Email(Email),
    /// A web address.
    Url(Url),
    /// A postal address.
    Address(PostalAddress),
}

impl Entry {
    /// Returns the id of the entry.
    #[must_use]
    pub fn id(&self) -> &str {
        match self {
            Self::Phone(phone) => &phone.id,
            Self::Email(email) => &email.id,
            Self::Url(url) => &url.id,
            Self::Address(address) => &address.id,
        }
    }
}

/// The parts of a name. A missing part is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NameParts {
    /// The family name.
    #[schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub family: Option<String>,
    /// The given name.
    #[schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub given: Option<String>,
    /// Further given names, such as a middle name.
    #[schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub additional: Option<String>,
    /// Text before the name, such as `Dr.`
    #[schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub prefix: Option<String>,
    /// Text after the name, such as `Jr.`
    #[schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub suffix: Option<String>,
}

/// Reads the parts of a name in a response. A flattened struct gets only the fields that it knows.
fn ignore_unknown_parts<'de, D: Deserializer<'de>>(json: D) -> Result<Option<NameParts>, D::Error> {
    #[derive(Deserialize)]
    struct Known {
        #[serde(flatten)]
        parts: NameParts,
    }
    Ok(Option::<Known>::deserialize(json)?.map(|known| known.parts))
}

/// The photo of a contact: its address, but not its bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum Photo {
    /// The nodes have the photo.
    Stored {
        /// The media type: that of an image, or `application/octet-stream` if it is not known.
        media_type: String,
        /// The size in bytes.
        bytes: usize,
        /// The path from which the photo can be downloaded.
        href: String,
    },
    /// The photo is on the web. The nodes have not checked it.
    Elsewhere {
        /// The URI, with the scheme http or https.
        uri: String,
    },
    /// The photo came from an imported card, and cannot be read.
    Unreadable {
        /// The reason.
        problem: String,
    },
}

/// A contact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Contact {
    /// The id of the contact. It never changes.
    pub id: String,
    /// The full name.
    pub name: String,
    /// The parts of the name, if they are known.
    #[serde(default, deserialize_with = "ignore_unknown_parts")]
    pub name_parts: Option<NameParts>,
    /// The nickname.
    pub nickname: Option<String>,
    /// Phone numbers, in the order that the user chose.
    pub phones: Vec<Phone>,
    /// E-mail addresses, in the order that the user chose.
    pub emails: Vec<Email>,
    /// Web addresses, in the order that the user chose.
    pub urls: Vec<Url>,
    /// Postal addresses, in the order that the user chose.
    pub addresses: Vec<PostalAddress>,
    /// The organization or employer.
    pub organization: Option<String>,
    /// The department in the organization. `; ` separates its levels, as in `Sales; North`.
    pub department: Option<String>,
    /// The job title.
    pub title: Option<String>,
    /// The birthday: `YYYY-MM-DD`, or `--MM-DD` if the year is not known.
    pub birthday: Option<String>,
    /// A postal address as one text, if its parts are not known.
    pub address: Option<String>,
    /// A free text.
    pub note: Option<String>,
    /// The names of the groups, sorted, each once.
    pub groups: Vec<String>,
    /// The photo, if there is one.
    pub photo: Option<Photo>,
    /// The time at which the contact was created (RFC 3339).
    pub created_at: String,
    /// The time of the last edit (RFC 3339).
    pub updated_at: String,
    /// Whether the contact was deleted and came back, because somebody edited it without having
    /// seen the deletion.
    pub revived: bool,
    /// The number of conflicts. A conflict is a value that lost a merge, that the writer of the
    /// shown value had not seen, and that differs from the shown value.
    /// `GET /v1/contacts/{id}/conflicts` lists them.
    pub conflicts: usize,
    /// The names of the vCard properties that are kept for export: those of a photo that was set,
    /// and those of an imported card that have no field here, in the order of the card.
    pub vcard: Vec<String>,
    /// The version of the contact that was read. An offline edit sends it back.
    pub version: String,
}

/// A contact in a request. Read-only fields are ignored, so a contact that was read can be sent
/// back. If there is an `id`, it must be the one in the path.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ContactBody {
    /// The id, which never changes.
    #[schema(read_only)]
    pub id: Option<String>,
    /// The full name; not blank. It may be missing if `name_parts` is given: then it is built from
    /// the parts.
    #[schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub name: Option<String>,
    /// The parts of the name. When nodes merge edits, all parts count as one value.
    pub name_parts: Option<NameParts>,
    /// The nickname.
    #[schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub nickname: Option<String>,
    /// The organization or employer.
    #[schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub organization: Option<String>,
    /// The department in the organization. `; ` separates its levels, as in `Sales; North`.
    #[schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub department: Option<String>,
    /// The job title.
    #[schema(max_length = 256, pattern = "^[^\\x00-\\x1f\\x7f-\\x9f]*$")]
    pub title: Option<String>,
    /// The birthday: `YYYY-MM-DD`, or `--MM-DD` without the year.
    #[schema(pattern = "^([12][0-9]{3}|-)-(0[1-9]|1[0-2])-(0[1-9]|1[0-9]|2[0-8])$")]
    pub birthday: Option<String>,
    /// A postal address as one text. `addresses` has the addresses in parts.
    #[schema(
        max_length = 1024,
        pattern = "^[^\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f\\x7f-\\x9f]*$"
    )]
    pub address: Option<String>,
    /// A free text.
    #[schema(
        max_length = 65536,
        pattern = "^[^\\x00-\\x08\\x0b\\x0c\\x0e-\\x1f\\x7f-\\x9f]*$"
    )]
    pub note: Option<String>,
    /// Phone numbers, in order.
    #[serde(default, deserialize_with = "null_is_empty")]
    #[schema(max_items = 100, nullable)]
    pub phones: Vec<PhoneBody>,
    /// E-mail addresses, in order.
    #[serde(default, deserialize_with = "null_is_empty")]
    #[schema(max_items = 100, nullable)]
    pub emails: Vec<EmailBody>,
    /// Web addresses, in order.
    #[serde(default, deserialize_with = "null_is_empty")]
    #[schema(max_items = 100, nullable)]
    pub urls: Vec<UrlBody>,
    /// Postal addresses, in order.
    #[serde(default, deserialize_with = "null_is_empty")]
    #[schema(max_items = 100, nullable)]
    pub addresses: Vec<AddressBody>,
    /// The names of the groups. A name has 1 to 128 characters.
    #[serde(default, deserialize_with = "null_is_empty")]
    #[schema(max_items = 100, nullable)]
    pub groups: Vec<String>,
    /// Ignored: the photo has a path of its own. Only a merge patch with `null` removes it.
    #[serde(skip_serializing)]
    #[schema(value_type = Option<Value>, read_only)]
    pub photo: Option<IgnoredAny>,
    /// Ignored.
    #[serde(skip_serializing)]
    #[schema(value_type = Option<Value>, read_only)]
    pub created_at: Option<IgnoredAny>,
    /// Ignored.
    #[serde(skip_serializing)]
    #[schema(value_type = Option<Value>, read_only)]
    pub updated_at: Option<IgnoredAny>,
    /// Ignored.
    #[serde(skip_serializing)]
    #[schema(value_type = Option<Value>, read_only)]
    pub revived: Option<IgnoredAny>,
    /// Ignored.
    #[serde(skip_serializing)]
    #[schema(value_type = Option<Value>, read_only)]
    pub conflicts: Option<IgnoredAny>,
    /// Ignored.
    #[serde(skip_serializing)]
    #[schema(value_type = Option<Value>, read_only)]
    pub vcard: Option<IgnoredAny>,
    /// Ignored.
    #[serde(skip_serializing)]
    #[schema(value_type = Option<Value>, read_only)]
    pub version: Option<IgnoredAny>,
}

impl From<Contact> for ContactBody {
    fn from(contact: Contact) -> Self {
        Self {
            id: Some(contact.id),
            name: Some(contact.name),
            name_parts: contact.name_parts,
            nickname: contact.nickname,
            organization: contact.organization,
            department: contact.department,
            title: contact.title,
            birthday: contact.birthday,
            address: contact.address,
            note: contact.note,
            phones: contact.phones.into_iter().map(Into::into).collect(),
            emails: contact.emails.into_iter().map(Into::into).collect(),
            urls: contact.urls.into_iter().map(Into::into).collect(),
            addresses: contact.addresses.into_iter().map(Into::into).collect(),
            groups: contact.groups,
            ..Self::default()
        }
    }
}

fn null_is_empty<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    list: D,
) -> Result<Vec<T>, D::Error> {
    Ok(Option::deserialize(list)?.unwrap_or_default())
}

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    /// Fields changed.
    Edited,
    /// The contact was deleted.
    Removed,
    /// The contact was deleted before, and is visible again.
    CameBack,
}

/// A field before and after a change, in the form in which the contact shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FieldChange {
    /// The field of the contact, such as `note` or `phones`. For a merge it is `merged`, with the
    /// id of the other contact as the element and its name as the value.
    pub field: String,
    /// The id of the entry or the name of the group, if the field is a list.
    pub element: Option<String>,
    /// The old value; null if there was none.
    pub before: Value,
    /// The new value; null if the field was deleted.
    pub after: Value,
}

/// A change in the history of a contact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ContactChange {
    /// When the node received the change (RFC 3339).
    pub at: String,
    /// The replica id of the writer.
    pub replica: String,
    /// The name of the node that wrote it, if it is known.
    pub node: Option<String>,
    /// The name of the access token that made the write, or its id if it has no name. Null for a
    /// write without a token.
    pub author: Option<String>,
    /// The kind of change.
    pub change: ChangeKind,
    /// The fields that changed.
    pub fields: Vec<FieldChange>,
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn an_unknown_part_of_a_name_is_ignored_in_a_response_and_refused_in_a_request() {
        let parts = json!({ "given": "Ada", "phonetic": "eida" });
        let response = json!({
            "id": "a", "name": "Ada", "name_parts": parts, "phones": [], "emails": [], "urls": [],
            "addresses": [], "groups": [], "created_at": "", "updated_at": "", "revived": false,
            "conflicts": 0, "vcard": [], "version": "",
        });
        let contact: Contact = from_value(response).expect("a contact");
        let given = contact.name_parts.and_then(|parts| parts.given);
        assert_eq!(given.as_deref(), Some("Ada"));
        assert!(from_value::<ContactBody>(json!({ "name_parts": parts })).is_err());
    }
}
