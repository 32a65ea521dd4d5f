//! The operations on access tokens, for admins.

use grapevine_api::{NewToken, RevokeAllBody, TokenDraft, TokenInfo, TokenRights};

use crate::{
    client::Client,
    connection::call::{Call, escaped},
    error::Result,
    list::List,
};

/// The operations on access tokens.
#[derive(Clone, Copy, Debug)]
pub struct Tokens<'a>(pub(crate) &'a Client);

impl Client {
    /// Returns the operations on access tokens.
    #[must_use]
    pub fn tokens(&self) -> Tokens<'_> {
        Tokens(self)
    }
}

impl Tokens<'_> {
    /// Creates a token. The client does not retry this request. If the response is lost, find and
    /// revoke the new token in the list.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn create(&self, draft: &TokenDraft) -> Result<NewToken> {
        let call = Call::post("/v1/tokens").json(draft)?;
        self.0.send(call).await?.json()
    }

    /// Creates the first token of a cluster. This works only while the cluster has no token.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`Conflict`](crate::ProblemKind::Conflict) if the cluster has a token.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn create_first(&self) -> Result<NewToken> {
        let call = Call::post("/v1/tokens/first");
        self.0.send(call).await?.json()
    }

    /// Revokes all tokens except those with the ids `keep`, and returns a new admin token. This
    /// also covers tokens that the node does not know yet.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// The [common errors](crate::ClientError#common-errors).
    pub async fn revoke_all(&self, keep: Vec<String>) -> Result<NewToken> {
        let call = Call::post("/v1/tokens/revoke-all");
        let call = call.json(&RevokeAllBody { keep })?;
        self.0.send(call).await?.json()
    }

    /// Returns a token without its secret, also a suspended one.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn get(&self, id: &str) -> Result<TokenInfo> {
        let path = format!("/v1/tokens/{}", escaped(id));
        self.0.send(Call::get(path)).await?.json()
    }

    /// Makes a token valid again after [`Self::revoke_all`], if it has exactly these rights.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn confirm(&self, id: &str, rights: &TokenRights) -> Result<TokenInfo> {
        let path = format!("/v1/tokens/{}/confirm", escaped(id));
        let call = Call::post(path).json(rights)?.repeatable();
        self.0.send(call).await?.json()
    }

    /// Lists all tokens, sorted by id.
    #[must_use]
    pub fn list(&self) -> List<TokenInfo> {
        List::new(self.0, Call::get("/v1/tokens"))
    }

    /// Revokes a token. Each node refuses it as soon as it receives the revocation.
    ///
    /// If cancelled, the change may still happen.
    ///
    /// # Errors
    /// [`NotFound`](crate::ProblemKind::NotFound) if it does not exist.
    /// Also the [common errors](crate::ClientError#common-errors).
    pub async fn revoke(&self, id: &str) -> Result<()> {
        let path = format!("/v1/tokens/{}", escaped(id));
        self.0.send(Call::delete(path)).await.map(drop)
    }
}
