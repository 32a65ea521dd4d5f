//! Cards that describe groups and not people (RFC 6350, sections 6.1.4 and 6.6.5, and Apple's older
//! form). They do not become contacts. Instead, their members are put into a group with the name of
//! the card.
//!
//! A group names its members by the `UID` of their cards, which may come before or after it in the
//! file. So the groups are read first.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufRead},
};

use grapevine_api::RejectedProperty;

use super::{
    charset::FileCharset, content_line::Line, head::split_line, line_reader::LineReader,
    lines::RawCards, property::Property, rejected::RejectedCard,
};
use crate::{editing::draft::fit_group, identity::uid::id_of_uid};

/// Maximum number of memberships of all groups in a file.
pub(crate) const MAX_MEMBERSHIPS: usize = 1_000_000;
/// Apple's prefix for the names of these properties.
const APPLE: &str = "X-ADDRESSBOOKSERVER-";
/// Maximum number of bytes of the name of a property.
const MAX_NAME_BYTES: usize = 256;
const MEMBER: &str = "MEMBER";
/// Properties of a group that are not lost, although the group does not become a contact.
const OF_GROUPS: [&str; 7] = ["VERSION", "KIND", "FN", "N", "UID", "PRODID", "REV"];

/// The groups that the people of a file belong to.
#[derive(Clone, Debug, Default)]
pub(crate) struct ImportedContactGroups {
    /// By the ids that are derived from their `UID`s.
    members: BTreeMap<String, Member>,
}

#[derive(Clone, Debug, Default)]
struct Member {
    groups: BTreeSet<String>,
    /// Whether the file has a card of this person.
    is_there: bool,
}

impl ImportedContactGroups {
    /// Reads the groups of a file. `open` opens the file from its beginning each time.
    pub(super) fn read<'a, R: BufRead + Send + 'a>(
        mut open: impl FnMut() -> io::Result<R>,
        charset: FileCharset,
    ) -> io::Result<Self> {
        let mut groups = Self::default();
        if !has_members(LineReader::new(open()?, MAX_NAME_BYTES))? {
            return Ok(groups);
        }
        let mut memberships = 0;
        for finds_people in [false, true] {
            let mut cards = RawCards::new(open()?, charset);
            while let Some(card) = cards.next()? {
                if finds_people {
                    groups.find(&card.lines);
                } else if let Some(name) = group_name(&card.lines) {
                    for id in members(&card.lines) {
                        memberships += 1;
                        if memberships <= MAX_MEMBERSHIPS {
                            let member = groups.members.entry(id).or_default();
                            member.groups.insert(name.clone());
                        }
                    }
                }
            }
        }
        Ok(groups)
    }

    /// Marks the person of a card as present, if a group names this person.
    fn find(&mut self, lines: &[Line]) {
        let uid = first_values(lines, "UID").next();
        let id = uid.filter(|_| !is_group(lines)).map(|uid| id_of_uid(&uid));
        if let Some(member) = id.and_then(|id| self.members.get_mut(&id)) {
            member.is_there = true;
        }
    }

    /// Returns the groups of the person with this `UID`.
    pub(crate) fn groups_of(&self, uid: &str) -> impl Iterator<Item = &String> {
        let member = (!self.members.is_empty()).then(|| self.members.get(&id_of_uid(uid)));
        member
            .flatten()
            .into_iter()
            .flat_map(|member| &member.groups)
    }

    /// Returns the report on a card if it is a group.
    pub(crate) fn report(&self, lines: &[Line]) -> Option<RejectedCard> {
        if !is_group(lines) {
            return None;
        }
        let mut report = RejectedCard {
            group: group_name(lines),
            ..RejectedCard::default()
        };
        if report.group.is_none() {
            "the group has no name".clone_into(&mut report.problem);
        }
        for (name, value) in lines.iter().filter_map(named) {
            let problem = if name == MEMBER {
                let member = self.members.get(&id_of_uid(value));
                let is_missing = !member.is_some_and(|member| member.is_there);
                is_missing.then_some("no other card in the file has this UID")
            } else {
                let is_known = OF_GROUPS.contains(&name.as_str());
                (!is_known).then_some("only the name and the members of a group are imported")
            };
            match problem {
                Some(problem) => report.rejected.push(RejectedProperty {
                    property: name,
                    problem: problem.to_owned(),
                }),
                None => report.taken_names.push(name),
            }
        }
        Some(report)
    }
}

/// Whether any line of the file names a member. Most files have none, and need no further reading.
fn has_members(mut lines: LineReader<'_>) -> io::Result<bool> {
    while let Some((line, _)) = lines.next()? {
        let name = line.split(|byte| b":;".contains(byte)).next();
        let name = name.unwrap_or_default().trim_ascii();
        let start = name.len().saturating_sub(MEMBER.len());
        if name[start..].eq_ignore_ascii_case(MEMBER.as_bytes()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the name of a line's property, without Apple's prefix, and its value.
pub(crate) fn named(line: &Line) -> Option<(String, &str)> {
    let (head, value) = split_line(&line.text)?;
    let name = head.split(';').next()?;
    let name = name.rsplit('.').next()?.trim().to_ascii_uppercase();
    let name = name.strip_prefix(APPLE).map(str::to_owned).unwrap_or(name);
    Some((name, value.trim()))
}

pub(crate) fn is_group(lines: &[Line]) -> bool {
    let mut named = lines.iter().filter_map(named);
    named.any(|(name, value)| name == "KIND" && value.eq_ignore_ascii_case("group"))
}

pub(crate) fn group_name(lines: &[Line]) -> Option<String> {
    let named_by = |name| first_values(lines, name).find_map(|text| fit_group(&text));
    if !is_group(lines) {
        return None;
    }
    named_by("FN").or_else(|| named_by("N"))
}

/// Returns the ids of the contacts that the lines name as members.
fn members(lines: &[Line]) -> impl Iterator<Item = String> {
    let named = lines.iter().filter_map(named);
    let members = named.filter(|(name, _)| name == MEMBER);
    members.map(|(_, uid)| id_of_uid(uid))
}

/// Returns the first value of each property with this name.
fn first_values(lines: &[Line], name: &str) -> impl Iterator<Item = String> {
    let has_name = move |line: &&Line| named(line).is_some_and(|(found, _)| found == name);
    let lines = lines.iter().filter(has_name);
    lines.filter_map(|line| Property::read(&line.text)?.first())
}
