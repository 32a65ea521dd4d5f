//! The operations on maps.

use grapevine_api::{Conflict, MapPage, Page, Ttl};
use serde_json::{Map, Value, json};

use crate::{
    client::Client,
    connection::call::{Call, Condition, Tagged, escaped},
    error::{Result, found},
    list::List,
};

pub use grapevine_api::{FieldNumber, MapEntry, Operator, Where};

/// The fields of a map.
pub type Fields = Map<String, Value>;

/// Selects and sorts the maps under a prefix. The default is all of them, sorted by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MapQuery {
    /// Only the maps that match.
    pub filter: Where,
    /// Only the maps that break one of their schemas.
    pub invalid: bool,
    /// The field to sort by. A schema for the whole prefix must have it in `x-indexes`.
    pub order: Option<String>,
    /// Reverses the order.
    pub descending: bool,
}

impl MapQuery {
    fn call(&self, prefix: &str) -> Call {
        Call::get("/v1/maps")
            .parameter("prefix", prefix)
            .optional(
                "where",
                (self.filter != Where::default()).then_some(&self.filter),
            )
            .optional("invalid", self.invalid.then_some(true))
            .optional("order", self.order.as_deref())
            .optional("descending", self.descending.then_some(true))
    }
}

/// The operations on maps.
#[derive(Clone, Copy, Debug)]
pub struct Maps<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the operations on maps.
    #[must_use]
    pub fn maps(&self) -> Maps<'_> {
        Maps(self)
    }
}

impl Maps<'_> {
    /// Returns the fields of a map, or `None` if it does not exist.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn get(&self, key: &str) -> Result<Option<Tagged<Fields>>> {
        let response = self.0.send(Call::get(path(key, ""))).await;
        found(response.and_then(|response| response.tagged()))
    }

    /// Replaces all fields of a map, or creates it. It expires after `ttl_s` seconds, if that is
    /// given.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PreconditionFailed`](crate::ProblemKind::PreconditionFailed) if the condition does not
    /// hold.
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn put(
        &self,
        key: &str,
        fields: &Fields,
        ttl_s: Option<u64>,
        condition: &Condition,
    ) -> Result<Tagged<Fields>> {
        let call = self.write_call(Call::put(path(key, "")), fields, ttl_s, condition)?;
        self.0.send(call).await?.tagged()
    }

    /// Like [`Self::put`], but the node does not send the map back.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// Those of [`Self::put`].
    pub async fn put_minimal(
        &self,
        key: &str,
        fields: &Fields,
        ttl_s: Option<u64>,
        condition: &Condition,
    ) -> Result<()> {
        let call = self.write_call(Call::put(path(key, "")), fields, ttl_s, condition)?;
        self.0.send(call.minimal()).await.map(drop)
    }

    /// Changes some fields of a map, or creates it. A field with the value null is deleted.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`PreconditionFailed`](crate::ProblemKind::PreconditionFailed) if the condition does not
    /// hold.
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn patch(
        &self,
        key: &str,
        patch: &Fields,
        condition: &Condition,
    ) -> Result<Tagged<Fields>> {
        let call = self.write_call(Call::patch(path(key, "")), patch, None, condition)?;
        self.0.send(call).await?.tagged()
    }

    /// Like [`Self::patch`], but the node does not send the map back. So a small change of a large
    /// map is fast.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// Those of [`Self::patch`].
    pub async fn patch_minimal(
        &self,
        key: &str,
        patch: &Fields,
        condition: &Condition,
    ) -> Result<()> {
        let call = self.write_call(Call::patch(path(key, "")), patch, None, condition)?;
        self.0.send(call.minimal()).await.map(drop)
    }

    fn write_call(
        self,
        call: Call,
        body: &Fields,
        ttl_s: Option<u64>,
        condition: &Condition,
    ) -> Result<Call> {
        self.0
            .apply_lifetime(call, ttl_s)
            .json(body)?
            .with_condition(condition)
    }

    /// Adds `by`, which may be negative, to the number in a field. A missing field stands at 0. The
    /// client does not retry this request: if there is no response, the result is unknown.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the value is not a number, or would overflow.
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn add(&self, key: &str, field: &str, by: i64) -> Result<FieldNumber> {
        self.add_if(key, field, by, None).await
    }

    /// Like [`Self::add`], if the map has the tag `if_match`.
    pub(crate) async fn add_if(
        &self,
        key: &str,
        field: &str,
        by: i64,
        if_match: Option<&str>,
    ) -> Result<FieldNumber> {
        let mut write = json!({
            "collection": "maps", "op": "increment", "key": key, "field": field, "by": by,
        });
        if let Some(tag) = if_match {
            write["if_match"] = tag.into();
        }
        if let Some((name, ttl)) = self.0.lifetime_parameter() {
            write[name] = json!(ttl);
        }
        self.0.write_one(&write).await
    }

    /// Lets a map expire after `ttl`, or never.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn expire(&self, key: &str, ttl: Ttl) -> Result<()> {
        let call = Call::expire(path(key, ""), ttl);
        self.0.send(call).await.map(drop)
    }

    /// Deletes a map. A missing map is not an error.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn delete(&self, key: &str) -> Result<()> {
        self.0.send(Call::delete(path(key, ""))).await.map(drop)
    }

    /// Lists the maps whose keys begin with `prefix`, sorted by key.
    #[must_use]
    pub fn list(&self, prefix: &str) -> List<MapEntry> {
        self.find(prefix, &MapQuery::default())
    }

    /// Like [`Self::list`], but lists only the keys.
    #[must_use]
    pub fn keys(&self, prefix: &str) -> List<String> {
        let call = MapQuery::default().call(prefix).parameter("keys", true);
        List::new(self.0, call).with_reader(|response| {
            let MapPage { keys, next, .. } = response.json()?;
            let items = keys.unwrap_or_default();
            Ok(Page { items, next })
        })
    }

    /// Lists the maps under `prefix` that `query` selects.
    #[must_use]
    pub fn find(&self, prefix: &str, query: &MapQuery) -> List<MapEntry> {
        List::new(self.0, query.call(prefix))
    }

    /// Counts the maps under `prefix` that `query` selects.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn count(&self, prefix: &str, query: &MapQuery) -> Result<u64> {
        let mut total = 0;
        let mut cursor: Option<String> = None;
        loop {
            let call = query.call(prefix).parameter("count", true);
            let page: MapPage = self.0.send(call.optional("cursor", cursor)).await?.json()?;
            total += page.count.unwrap_or_default();
            cursor = page.next;
            if cursor.is_none() {
                return Ok(total);
            }
        }
    }

    /// Lists the values of a map that lost a merge.
    #[must_use]
    pub fn conflicts(&self, key: &str) -> List<Conflict> {
        List::new(self.0, Call::get(path(key, "/conflicts")))
    }

    /// Lists the conflicts of all maps whose keys begin with `prefix`.
    #[must_use]
    pub fn all_conflicts(&self, prefix: &str) -> List<Conflict> {
        let call = Call::get("/v1/conflicts").parameter("collection", "maps");
        List::new(self.0, call.parameter("prefix", prefix))
    }

    /// Settles a conflict with the value that had lost.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if the conflict does not exist.
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn choose(&self, key: &str, conflict: &str) -> Result<Tagged<Fields>> {
        self.settle(key, conflict, "choose").await
    }

    /// Settles a conflict with the current value.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if the conflict does not exist.
    /// [`LeaseNotHeld`](crate::ProblemKind::LeaseNotHeld) if the key is bound to a lease that this
    /// client does not hold.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn dismiss(&self, key: &str, conflict: &str) -> Result<Tagged<Fields>> {
        self.settle(key, conflict, "dismiss").await
    }

    async fn settle(&self, key: &str, conflict: &str, action: &str) -> Result<Tagged<Fields>> {
        let path = path(key, &format!("/conflicts/{}/{action}", escaped(conflict)));
        self.0.send(Call::post(path)).await?.tagged()
    }
}

pub(crate) fn path(key: &str, rest: &str) -> String {
    format!("/v1/maps/{}{rest}", escaped(key))
}
