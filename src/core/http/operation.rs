//! An operation of the API: a handler, with the method, the path and the description that its
//! `#[utoipa::path]` gives.

use std::sync::Arc;

use axum::http::Method;
use utoipa::{
    __dev::{SchemaReferences, Tags},
    openapi::{HttpMethod, OpenApi},
};

use crate::{
    handler::{Handler, HandlerCall},
    openapi::Describe,
    request::RoutedRequest,
    write_headers::WriteHeaders,
};

type BoxedHandler<F> = Box<dyn Fn(&Arc<F>, RoutedRequest) -> HandlerCall + Send + Sync>;

/// An operation of the feature whose struct is `F`. Made by [`operations!`](crate::operations).
pub struct Operation<F> {
    pub(crate) path: String,
    pub(crate) method: Option<Method>,
    pub(crate) handler: BoxedHandler<F>,
    pub(crate) headers: WriteHeaders,
    /// Runs only when a client asks for the description.
    pub(crate) describe: Option<Describe>,
}

impl<F> Operation<F> {
    /// `P` is the type that `#[utoipa::path]` generates for `handler`.
    #[doc(hidden)]
    pub fn new<P, A>(handler: impl Handler<F, A>) -> Self
    where
        P: utoipa::Path + Tags<'static> + SchemaReferences,
    {
        Self {
            describe: Some(|description| {
                let path = (P::path(), P::methods());
                add(description, path, P::operation(), &P::tags(), P::schemas);
            }),
            headers: WriteHeaders::new(Some(P::operation)),
            ..Self::undescribed(Some(method(&P::methods())), &P::path(), handler)
        }
    }

    /// An operation of another protocol, or a file. Without `method`, it gets the requests that no
    /// other operation of the path takes.
    pub fn undescribed<A>(method: Option<Method>, path: &str, handler: impl Handler<F, A>) -> Self {
        Self {
            path: path.to_owned(),
            method,
            handler: Box::new(move |feature, request| handler.call(feature, request)),
            describe: None,
            headers: WriteHeaders::new(None),
        }
    }
}

fn method(methods: &[HttpMethod]) -> Method {
    match methods {
        [HttpMethod::Get] => Method::GET,
        [HttpMethod::Post] => Method::POST,
        [HttpMethod::Put] => Method::PUT,
        [HttpMethod::Delete] => Method::DELETE,
        [HttpMethod::Patch] => Method::PATCH,
        _ => unreachable!("each `#[utoipa::path]` has one of these methods"),
    }
}

/// Schemas, each with its name.
type Schemas = Vec<(String, utoipa::openapi::RefOr<utoipa::openapi::Schema>)>;

/// Not generic and not inlined, so that it is compiled once and not for each handler.
#[inline(never)]
fn add(
    description: &mut OpenApi,
    (path, methods): (String, Vec<HttpMethod>),
    mut operation: utoipa::openapi::path::Operation,
    tags: &[&str],
    collect_schemas: fn(&mut Schemas),
) {
    operation.tags = Some(tags.iter().map(ToString::to_string).collect());
    (description.paths).add_path_operation(path, methods, operation);
    let mut schemas = Vec::new();
    collect_schemas(&mut schemas);
    let components = description.components.get_or_insert_default();
    components.schemas.extend(schemas);
}

/// Makes a `Vec` of [`Operation`]s from handlers that have `#[utoipa::path]`, listed by module:
/// `operations![kv::{get, put}, batch::{post}]`.
#[macro_export]
macro_rules! operations {
    ($($module:ident::{$($handler:ident),+ $(,)?}),+ $(,)?) => {
        $crate::paste! {
            vec![$($(
                $crate::Operation::new::<$module::[<__path_ $handler>], _>($module::$handler)
            ),+),+]
        }
    };
}
