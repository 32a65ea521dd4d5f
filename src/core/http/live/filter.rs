//! Reads the parameters that choose the changes of a page or a stream.

use std::collections::BTreeMap;

use grapevine_model::{Collection, map::FieldFilter};
use grapevine_service::Filter;
use serde_json::value::RawValue;

use crate::problem::Problem;

/// Maximum number of prefixes in `where_by_prefix`.
const MAX_PREFIXES: usize = 16;

/// Reads `collection`, `prefix`, `where` and `where_by_prefix`.
pub(crate) fn read_filter(
    collection: Option<&str>,
    prefix: &str,
    filter: Option<&str>,
    by_prefix: Option<&str>,
    has_shares: bool,
) -> Result<Filter, Problem> {
    let collection = collection.map(read_collection).transpose()?;
    let mut fields = by_prefix
        .map(read_by_prefix)
        .transpose()?
        .unwrap_or_default();
    if let Some(text) = filter {
        fields.push((String::new(), read_fields("where", text)?));
    }
    if !fields.is_empty() && collection != Some(Collection::Maps) {
        return Err(Problem::malformed("where", "where needs collection=maps"));
    }
    Ok(Filter {
        collection,
        prefix: prefix.to_owned(),
        fields,
        has_shares,
    })
}

fn read_by_prefix(text: &str) -> Result<Vec<(String, FieldFilter)>, Problem> {
    const NAME: &str = "where_by_prefix";
    let filters = serde_json::from_str::<BTreeMap<String, &RawValue>>(text).ok();
    let Some(filters) = filters.filter(|filters| filters.len() <= MAX_PREFIXES) else {
        let detail = format!(
            "{NAME} must be a JSON object with at most {MAX_PREFIXES} prefixes, such as \
             {{\"orders/\": {{\"team\": \"red\"}}}}"
        );
        return Err(Problem::malformed(NAME, detail));
    };
    filters
        .into_iter()
        .map(|(prefix, filter)| Ok((prefix, read_fields(NAME, filter.get())?)))
        .collect()
}

pub(crate) fn read_fields(name: &str, text: &str) -> Result<FieldFilter, Problem> {
    FieldFilter::parse(text).map_err(|error| Problem::malformed(name, format!("{name} {error}")))
}

fn read_collection(name: &str) -> Result<Collection, Problem> {
    Collection::from_user_name(name).ok_or_else(|| {
        let names = Collection::names_of_users();
        Problem::malformed("collection", format!("collection must be one of: {names}"))
    })
}
