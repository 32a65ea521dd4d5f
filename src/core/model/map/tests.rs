use super::*;

#[test]
fn any_bytes_are_kept_and_shown_in_json() {
    for (bytes, expected) in [
        (&b"text"[..], json!("text")),
        (b"5", json!("5")),
        (&[0xff, 0], json!({"$base64": "/wA="})),
    ] {
        let value = FieldValue::Bytes(bytes.to_vec());
        assert_eq!(value.to_json(), expected);
        assert_eq!(FieldValue::from_json(expected), Ok(value.clone()));
        assert_eq!(FieldValue::decode(&value.encode()), Some(value.clone()));
        assert_eq!(value.into_bytes(), bytes);
    }
    assert_eq!(
        FieldValue::from_json(json!({"$base64": 7})),
        Err(InvalidMap::Base64)
    );
    assert_eq!(FieldValue::from_json(Value::Null), Err(InvalidMap::Null));
    assert_eq!(
        FieldValue::Json(json!({"a": [1]})).into_bytes(),
        br#"{"a":[1]}"#
    );
}

#[test]
fn a_merge_patch_changes_what_is_inside_of_a_field() {
    // RFC 7396, section 3.
    let before =
        json!({"title": "Goodbye!", "author": {"given": "John", "family": "Doe"}, "tags": ["a"]});
    let patch =
        json!({"title": "Hello!", "author": {"family": null}, "tags": ["b"], "phone": {"x": null}});
    let after = json!({"title": "Hello!", "author": {"given": "John"}, "tags": ["b"], "phone": {}});
    assert_eq!(patched(Some(before), patch), after);
}
