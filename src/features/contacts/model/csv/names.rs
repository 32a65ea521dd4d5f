//! Guesses the field of a column from its English name. Case, separators and digits do not matter:
//! `Phone Number 2`, `phone_number` and `phoneNumber` are the same.

use std::{collections::BTreeMap, sync::LazyLock};

use super::{days, record::Record};
use crate::fields::address_parts::AddressParts;

/// On each line a field, as in a column map, and names of its columns.
const SYNONYMS: &str = "\
name = name names fullname displayname formattedname completename contactperson person
prefix = prefix nameprefix salutation honorific
given = given givenname givennames first firstname firstnames fname forename forenames
middle = middle middlename middlenames middleinitial additionalname
family = family familyname last lastname lname surname
suffix = suffix namesuffix
nickname = nickname nick alias preferredname knownas
organization = organization organizationname organisation organisationname org orgname
organization = company companyname employer firm businessname accountname
department = department departmentname dept division team organizationdepartment
title = title jobtitle job jobrole position role designation organizationtitle
birthday = birthday birthdate dateofbirth dob bday born
birthday:year = birthyear yearofbirth
birthday:month = birthmonth
note = note notes comment comments remark remarks description memo
groups = group groups groupmembership labels category categories tag tags
phone = phone phones phonevalue telephone tel ph landline contactnumber contactno
phone:cell = mobile mob cell cellular
phone:home = homenumber
phone:work = companymainphone directdial directline worknumber
phone:fax = fax telefax facsimile
phone:work fax = workfax businessfax officefax
phone:home fax = homefax
phone:pager = pager
phone:extension = ext extension phoneextension
phone_label = phonelabel phonetype
email = email emails emailvalue emailaddress emailaddresses emailaddr emailid mail
email_label = emaillabel emailtype
url = url web www webpage webaddress homepage website websiteurl websitevalue
url = businesswebpage websitehomepage websiteblog websiteprofile websiteother
url_label = websitelabel websitetype
address = address addr fulladdress postaladdress addressformatted
address_label = addresslabel addresstype
street = street streetaddress streetname addressline addressstreet road
extended = extendedaddress apartment apt suite housenumber houseno streetnumber
po_box = pobox postbox addresspobox
locality = city town locality towncity citytown suburb
region = region state province county stateprovince stateregion stateorprovince
postal_code = zip zipcode postcode postalcode postal zippostalcode zippostcode zippostal
country = country countryname countryregion countryorregion";

/// Each label with the words that stand for it before or after a name, as in `Office Phone`.
const LABELS: [(&str, &str); 9] = [
    ("home", "home private personal evening"),
    ("work", "work business office company direct desk"),
    ("cell", "mobile cellular cell"),
    ("other", "other"),
    ("car", "car"),
    ("billing", "billing"),
    ("shipping", "shipping delivery"),
    ("", "primary secondary main alternate alternative alt"),
    ("", "mailing address contact customer client employee staff"),
];
/// Fewer digits are more likely a row number or a postal code than a phone number.
pub(super) const MIN_PHONE_DIGITS: usize = 6;

/// The field of every known name.
static FIELDS: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let mut plain = BTreeMap::new();
    for (field, names) in SYNONYMS.lines().filter_map(|line| line.split_once(" = ")) {
        for name in names.split(' ') {
            plain.insert(name.to_owned(), field.to_owned());
        }
    }
    let mut fields = BTreeMap::new();
    for (label, words) in LABELS {
        for (name, field) in &plain {
            let Some(field) = with_label(field, label) else {
                continue;
            };
            for word in words.split(' ') {
                fields.insert(format!("{word}{name}"), field.clone());
                if !label.is_empty() {
                    fields.insert(format!("{name}{word}"), field.clone());
                }
            }
        }
    }
    fields.extend(plain);
    fields
});

fn with_label(field: &str, label: &str) -> Option<String> {
    match field {
        _ if label.is_empty() || field.starts_with("phone:") => Some(field.to_owned()),
        "address" => Some(format!("street:{label}")),
        "phone" | "email" | "url" => Some(format!("{field}:{label}")),
        _ => AddressParts::PARTS
            .contains(&field)
            .then(|| format!("{field}:{label}")),
    }
}

/// Returns the letters of a name in lower case.
pub(super) fn letters(name: &str) -> String {
    let letters = name.chars().filter(|c| c.is_alphabetic());
    letters.flat_map(char::to_lowercase).collect()
}

/// Returns the field of a column with this name.
pub(super) fn field_named(name: &str) -> Option<&'static str> {
    if ["id", "uid"].iter().any(|id| name.eq_ignore_ascii_case(id)) {
        return Some("id");
    }
    if name == "Exported From" {
        return Some("exported_from");
    }
    let key = letters(name);
    let field = FIELDS.get(&key).or_else(|| {
        let mut fillers = ["numbers", "number", "num", "no", "nr"].into_iter();
        let field = fillers.find_map(|filler| FIELDS.get(&key.replace(filler, "")));
        field.filter(|field| field.starts_with("phone"))
    });
    field.map(String::as_str)
}

/// Returns the field of each column. If a name is ambiguous, the other names decide, or the values
/// in the rows `sample`.
pub(super) fn guess_fields(names: &[String], sample: &[Record]) -> Vec<Option<&'static str>> {
    let fields: Vec<_> = names.iter().map(|name| field_named(name)).collect();
    let has_name = ["name", "given", "family"]
        .iter()
        .any(|field| fields.contains(&Some(field)));
    let has_month = fields.contains(&Some("birthday:month"));
    let has_job_title = names.iter().any(|name| letters(name) == "jobtitle");
    let guess = |(index, name): (usize, &String)| {
        let values = sample.iter().filter_map(|row| row.cells.get(index));
        let values: Vec<_> = values.filter(|value| !value.is_empty()).collect();
        let count = |test: fn(&str) -> bool| values.iter().filter(|value| test(value)).count();
        let is_common = |test| count(test) * 2 >= values.len().max(1);
        Some(match letters(name).as_str() {
            // Outlook calls the name prefix `Title`, and its `E-mail Type` is always `SMTP`.
            "title" if count(is_honorific) * 2 > values.len() || has_job_title => "prefix",
            "emailtype" if !name.contains(" - ") => return None,
            "birthday" if has_month => "birthday:day",
            "address" | "addr" if name.contains(|c: char| c.is_ascii_digit()) => "street",
            "number" | "contact" if is_common(is_phone) => "phone",
            "home" | "private" if is_common(is_phone) => "phone:home",
            "work" | "office" | "business" | "direct" if is_common(is_phone) => "phone:work",
            "contact" | "address" if is_common(is_email) => "email",
            "contact" | "customer" | "client" | "employee" | "member" if !has_name => "name",
            _ => return fields[index],
        })
    };
    names.iter().enumerate().map(guess).collect()
}

pub(super) fn is_honorific(text: &str) -> bool {
    const HONORIFICS: &str = "mr mrs ms miss mx dr prof sir dame lord lady rev fr hon capt";
    text.split_whitespace()
        .map(letters)
        .all(|word| HONORIFICS.split(' ').any(|known| known == word))
}

fn is_phone(text: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_digit() || " +-./()'".contains(c))
        && text.bytes().filter(u8::is_ascii_digit).count() >= MIN_PHONE_DIGITS
        && !days::is_date(text)
}

fn is_email(text: &str) -> bool {
    let parts = text.split_once('@').filter(|_| !text.contains(' '));
    parts.is_some_and(|(_, domain)| domain.contains('.'))
}

/// Returns true for a value that shows that its row is a person, and not a header or a note.
pub(super) fn is_phone_or_email(text: &str) -> bool {
    let text = text.trim_matches(['"', '=']);
    is_email(text) || is_phone(text)
}
