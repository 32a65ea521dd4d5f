//! An operation of the API description: builds its example requests, and checks their responses.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use boon::{Compiler, SchemaIndex, Schemas};
use reqwest::{Client, Method, Response, header::CONTENT_TYPE};
use serde_json::Value;

pub(super) const METHODS: [&str; 5] = ["get", "post", "put", "patch", "delete"];
/// Operations whose response never ends.
const ENDLESS: [&str; 3] = ["watch", "streamTopic", "streamLease"];

type Validator = (Schemas, SchemaIndex);

/// An operation of the description.
pub(super) struct Operation<'a> {
    pub(super) path: &'a str,
    pub(super) method: &'a str,
    pub(super) documented: &'a Value,
}

impl Operation<'_> {
    pub(super) fn name(&self) -> &str {
        self.documented["operationId"]
            .as_str()
            .expect("the value has a name")
    }

    pub(super) fn parameters(&self) -> impl Iterator<Item = &Value> {
        self.documented["parameters"]
            .as_array()
            .into_iter()
            .flatten()
    }

    /// Builds the request from the examples of its parameters. `known` has the values that only the
    /// nodes can know.
    pub(super) fn request(
        &self,
        client: &Client,
        node: &str,
        known: &BTreeMap<String, String>,
        with_optional: bool,
    ) -> reqwest::RequestBuilder {
        let mut path = self.path.to_owned();
        let mut query = Vec::new();
        let mut headers = Vec::new();
        for parameter in self.parameters() {
            let name = parameter["name"].as_str().expect("the value has a name");
            let example = known.get(name).cloned().or_else(|| example(parameter));
            let required = parameter["required"] == true;
            let Some(example) = example.filter(|_| required || with_optional) else {
                assert!(!required, "{} has no example of {name}", self.name());
                continue;
            };
            match parameter["in"].as_str() {
                Some("path") => path = path.replace(&format!("{{{name}}}"), &example),
                Some("query") => query.push((name.to_owned(), example)),
                Some("header") => headers.push((name.to_owned(), example)),
                other => panic!("{name} is in {other:?}"),
            }
        }
        let method = Method::from_bytes(self.method.to_uppercase().as_bytes()).expect("a method");
        let mut request = client
            .request(method, format!("{node}{path}"))
            .query(&query);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        request
    }

    /// The example bodies, each with its content type, and `None` if a body is not required.
    pub(super) fn bodies(&self) -> Vec<Option<(String, Vec<u8>)>> {
        let content = self.documented["requestBody"]["content"].as_object();
        let required = self.documented["requestBody"]["required"] == true;
        let examples = content.into_iter().flatten().filter_map(|(kind, content)| {
            let bytes = match &content["example"] {
                Value::Null => return None,
                Value::String(text) if kind != "application/json" => text.clone().into_bytes(),
                json => json.to_string().into_bytes(),
            };
            Some(Some((kind.clone(), bytes)))
        });
        let mut bodies: Vec<_> = examples.collect();
        if !required || bodies.is_empty() {
            bodies.push(None);
        }
        bodies
    }
}

fn example(of: &Value) -> Option<String> {
    match [&of["example"], &of["schema"]["example"]] {
        [Value::Null, Value::Null] => None,
        [Value::String(text), _] | [Value::Null, Value::String(text)] => Some(text.clone()),
        [Value::Null, other] | [other, _] => Some(other.to_string()),
    }
}

pub(super) fn operations(description: &Value) -> Vec<Operation<'_>> {
    let paths = description["paths"].as_object().expect("there are paths");
    let mut all: Vec<Operation<'_>> = paths
        .iter()
        .flat_map(|(path, item)| {
            let methods = METHODS
                .into_iter()
                .filter(|method| item[method].is_object());
            methods.map(move |method| Operation {
                path,
                method,
                documented: &item[method],
            })
        })
        .collect();
    // The first token comes first, because every later request needs one. Operations that remove
    // data come last.
    all.sort_by_key(|operation| {
        (
            operation.name() != "createFirstToken",
            operation.method == "delete",
        )
    });
    all
}

/// Checks `value` against a schema of the description.
pub(super) fn check(description: &Value, schema: &Value, value: &Value, what: &str) {
    // Each validator reads all components, which takes long. All nodes have the same description.
    static VALIDATORS: Mutex<BTreeMap<String, Arc<Validator>>> = Mutex::new(BTreeMap::new());
    let compile = || {
        let mut whole = schema.clone();
        whole["components"] = description["components"].clone();
        let mut compiler = Compiler::new();
        let mut schemas = Schemas::new();
        compiler
            .add_resource("api:/schema", whole)
            .expect("the URL is valid");
        let root = compiler
            .compile("api:/schema", &mut schemas)
            .expect("the schema is valid");
        Arc::new((schemas, root))
    };
    let mut validators = VALIDATORS.lock().unwrap_or_else(PoisonError::into_inner);
    let validator = Arc::clone(validators.entry(schema.to_string()).or_insert_with(compile));
    drop(validators);
    let (schemas, root) = &*validator;
    if let Err(error) = schemas.validate(value, *root) {
        panic!("{what}: {value}: {error:#}");
    }
}

/// Checks a response against the documented response with the same status.
pub(super) async fn check_response(
    description: &Value,
    operation: &Operation<'_>,
    response: Response,
) {
    let status = response.status();
    let what = format!("{} answers {status}", operation.name());
    let documented = &operation.documented["responses"][status.as_str()];
    let endless = status.is_success() && ENDLESS.contains(&operation.name());
    let kind = response.headers().get(CONTENT_TYPE);
    let kind = kind.map(|kind| kind.to_str().expect("the response is text").to_owned());
    for (name, _) in documented["headers"].as_object().into_iter().flatten() {
        // Only some answers have these headers.
        let sometimes =
            ["Grapevine-Expires", "Idempotent-Replayed", "Retry-After"].contains(&name.as_str());
        let there = sometimes || response.headers().contains_key(name);
        assert!(there, "{what} without {name}");
    }
    let bytes = if endless {
        Vec::new()
    } else {
        response
            .bytes()
            .await
            .expect("the response is complete")
            .to_vec()
    };
    let text = String::from_utf8_lossy(&bytes).into_owned();
    assert!(
        documented.is_object(),
        "{what}, which is not documented: {text}"
    );
    let content = documented["content"].as_object();
    let Some(content) = content else {
        assert!(
            bytes.is_empty(),
            "{what} with a body, which is not documented: {text}"
        );
        return;
    };
    let kind = kind.unwrap_or_default();
    let described = content.get(&kind).or_else(|| content.get("*/*"));
    let described =
        described.unwrap_or_else(|| panic!("{what} as {kind:?}, which is not documented"));
    if kind.ends_with("json") {
        let value = serde_json::from_slice(&bytes).expect("the text is JSON");
        check(description, &described["schema"], &value, &what);
    }
}
