//! Translates the edits of a local copy of 0.5.0, which had other words than a batch.

use serde_json::{Map, Value, json};

/// Replaces the old words in `write`. An invalid write stays invalid.
pub(super) fn translate(write: &mut Map<String, Value>) {
    let text = |name| write.get(name).and_then(Value::as_str).unwrap_or_default();
    let new_op = match (text("collection"), text("op")) {
        ("contacts" | "maps", "remove") => "delete",
        ("counters", "decrement") => {
            let by = write.get("by").map_or(Some(1), Value::as_i64);
            let Some(by) = by.filter(|by| *by > 0) else {
                return;
            };
            write.insert("by".to_owned(), json!(-by));
            "increment"
        }
        ("sets", list @ ("add" | "remove")) if write.contains_key("member") => {
            let patch = json!({ list: [write["member"]] });
            write.remove("member");
            write.insert("patch".to_owned(), patch);
            "patch"
        }
        _ => return,
    };
    write.insert("op".to_owned(), new_op.into());
}
