//! Bundles between a leaf and the hubs: their recipient, their sender, and the join by bundle.
//!
//! Invariants: a leaf exports only for the hubs, and trusts only files that they have signed for
//! it. A hub exports only for keys that are valid in the registry. From a revoked key, it takes
//! only that leaf's own writes, and after a lock-out only if the admin says so.

use std::{
    fs::{self, File},
    io::{self, BufReader},
    path::PathBuf,
    sync::Arc,
};

use grapevine_access::Grants;
use grapevine_cluster::{
    BundleLink, MemberList, SigningLeaf,
    registry::{BundleGrant, KeyState, Registry},
};
use grapevine_data::ServiceError;
use grapevine_model::LeafScope;
use grapevine_secret::{JoinRequest, Keyring, LeafCredential, PublicKey, write_private};
use grapevine_store::{
    bundle::{BundleError, BundleFile, Export, FileSender, ImportStats, Importer},
    run_blocking,
};
use grapevine_util::codec;
use tokio::runtime::Handle;

use crate::Bundles;

const REJOIN_ADVICE: &str =
    "start it with a new invitation: `grapevine serve --join STRING --offline`";

impl Bundles {
    /// Returns the leaf that a bundle is for; `None` for the hubs. `token_key` is the key in the
    /// bundle token of a leaf.
    pub(super) async fn bundle_recipient(
        &self,
        name: Option<&str>,
        token_key: Option<PublicKey>,
    ) -> Result<Option<PublicKey>, ServiceError> {
        let own_key = self.local.keyring.leaf().map(|leaf| leaf.key_pair.public());
        let token_key = token_key.filter(|key| Some(*key) != own_key);
        let Some(name) = name.map(str::to_owned) else {
            return Ok(token_key);
        };
        let registry = self.local.registry();
        let members = MemberList::new(self.local.store.clone());
        let has_secret = self.file_keys().needs_seal;
        let lookup = move || -> Result<_, ServiceError> {
            if let Some(key) = token_key {
                if registry.key_state(&key)? == KeyState::Leaf(name.clone()) {
                    return Ok(Some(key));
                }
                let detail = format!("the bundle token is not from the current key of {name}");
                return Err(ServiceError::conflict(Some("since"), detail));
            }
            let key = registry.leaf_key(&name)?;
            let is_hub = members
                .read()?
                .into_members_and_absent()
                .any(|(_, member)| member.name == name && !member.is_leaf);
            if key.is_some() || is_hub || !has_secret {
                return Ok(key);
            }
            if own_key.is_some() {
                return Err(only_for_hubs());
            }
            let detail = format!(
                "no leaf {name:?} has joined, or it is locked out; for a new leaf, import its \
                 bundle first"
            );
            Err(ServiceError::conflict(Some("for"), detail))
        };
        run_blocking(lookup).await.map_err(ServiceError::internal)?
    }

    /// Returns the scope of the leaf with this key, if it has one.
    pub(super) fn recipient_scope(
        &self,
        key: &PublicKey,
    ) -> Result<Option<Arc<LeafScope>>, ServiceError> {
        if self.local.keyring.leaf().is_some() {
            return Err(only_for_hubs());
        }
        match self.local.registry().key_state(key)? {
            KeyState::Leaf(name) => Ok(self.local.store.snapshot().state().scope(&name).cloned()),
            state @ (KeyState::Revoked(_) | KeyState::Unknown) => Err(refuse_key("since", state)),
        }
    }

    /// Seals a file for the leaf with the key `recipient`, or else for the hubs.
    pub(super) fn seal(
        &self,
        export: Export,
        recipient: Option<PublicKey>,
    ) -> Result<Export, ServiceError> {
        match (self.local.keyring.leaf(), recipient) {
            (None, None) => {
                let keys = self.local.keyring.keys();
                Ok(export.sealed_with(keys.first().and_then(Option::as_ref))?)
            }
            (None, Some(key)) => {
                let registry = self.local.registry();
                let Some((hubs, grant)) = registry.bundle_grant(&key)? else {
                    return Err(refuse_key("since", registry.key_state(&key)?));
                };
                let grant = codec::encode(&grant).map_err(ServiceError::internal)?;
                Ok(export.signed(&hubs, &key, &grant)?)
            }
            (Some(leaf), None) => {
                let request = self.local.keyring.pending_join();
                let request = request.as_ref().map(JoinRequest::to_bytes);
                Ok(export.signed(&leaf.key_pair, &leaf.hub_key, &request.unwrap_or_default())?)
            }
            (Some(_), Some(_)) => Err(only_for_hubs()),
        }
    }
}

fn only_for_hubs() -> ServiceError {
    let detail = "a leaf exports only for the hubs; leave out --for, and use the token of a hub";
    ServiceError::conflict(None, detail.to_owned())
}

fn refuse_key(field: &'static str, state: KeyState) -> ServiceError {
    let detail = if let KeyState::Revoked(name) = state {
        format!(
            "this key of the leaf {name} is locked out, or was replaced; if the machine is still \
             yours and has no newer key, {REJOIN_ADVICE}"
        )
    } else {
        format!(
            "this hub does not know the key of that leaf. For a new leaf, import its bundle first. \
             If the hubs were restored from a backup without it, {REJOIN_ADVICE}"
        )
    };
    ServiceError::conflict(Some(field), detail)
}

/// The import of a signed file. Its functions block.
pub(super) struct SignedImport {
    pub(super) link: BundleLink,
    pub(super) importer: Importer,
    pub(super) keyring: Keyring,
    /// The file from which commands on this machine take their access token.
    pub(super) token_file: PathBuf,
    /// A hub with a wrong clock cannot tell whether an invitation has expired.
    pub(super) clock_fault: Option<String>,
    /// True if the admin accepts the file of a leaf that is locked out.
    pub(super) accepts_locked_out: bool,
}

impl SignedImport {
    pub(super) fn run(&self, input: BufReader<File>) -> Result<ImportStats, ServiceError> {
        let Some(leaf) = self.keyring.leaf() else {
            let (mut file, sender) = BundleFile::open_signed(input, &self.keyring.hub_keys())?;
            let signer = self.admit(&mut file, &sender).inspect_err(|error| {
                tracing::warn!(key = %sender.key, %error, "refused the bundle of a leaf");
            })?;
            return Ok(self.link.import(&self.importer, file, Some(&signer))?);
        };
        let (file, sender) = BundleFile::open_signed(input, std::slice::from_ref(&leaf.key_pair))?;
        if sender.key != leaf.hub_key {
            return Err(BundleError::Forged.into());
        }
        let stats = self.link.import(&self.importer, file, None)?;
        if let Some(request) = self.keyring.pending_join() {
            let grant = codec::decode(&sender.attachment).map_err(ServiceError::internal)?;
            self.complete_join(leaf, &request, grant).map_err(|error| {
                let detail = format!("cannot save the join: {error}; import the file again");
                ServiceError::Unavailable(detail)
            })?;
        }
        Ok(stats)
    }

    /// Returns the leaf that has sent `file`. A new leaf joins.
    fn admit(
        &self,
        file: &mut BundleFile<BufReader<File>>,
        sender: &FileSender,
    ) -> Result<SigningLeaf, ServiceError> {
        let registry = Registry::new(self.link.store.clone(), self.keyring.clone());
        let signer = |name, is_revoked| SigningLeaf { name, is_revoked };
        let request = JoinRequest::from_bytes(&sender.attachment);
        let request = match (registry.key_state(&sender.key)?, request) {
            (KeyState::Leaf(name), _) => return Ok(signer(name, false)),
            (KeyState::Revoked(name), _) => {
                if self.accepts_locked_out || registry.is_replaced(&sender.key)? {
                    return Ok(signer(name, true));
                }
                let detail = format!(
                    "the leaf {name} is locked out, so a thief may have made this file; if you \
                     trust it, take its writes with `grapevine bundle import --locked-out`"
                );
                return Err(ServiceError::conflict(Some("body"), detail));
            }
            (KeyState::Unknown, Some(request)) => request,
            (state @ KeyState::Unknown, None) => return Err(refuse_key("body", state)),
        };
        if let Some(fault) = &self.clock_fault {
            return Err(ServiceError::Unavailable(fault.clone()));
        }
        // A damaged file must not use the invitation.
        file.check_seal()?;
        let join = registry.join_by_bundle(sender.key, &request, self.importer.now_unix_ms);
        let grant = Handle::current().block_on(join).map_err(|refusal| {
            ServiceError::conflict(Some("body"), format!("the leaf cannot join: {refusal}"))
        })?;
        Ok(signer(grant.name().to_owned(), false))
    }

    /// The credential is the last file, so the token file has a valid token after any crash.
    fn complete_join(
        &self,
        leaf: &LeafCredential,
        request: &JoinRequest,
        grant: BundleGrant,
    ) -> io::Result<()> {
        if let Some(token) = grant.token(request) {
            write_private(
                &self.token_file,
                format!("{}\n", token.to_text()).as_bytes(),
            )?;
        }
        let store = &self.link.store;
        let has_tokens = Grants::new(store.clone()).has_tokens();
        let credential = LeafCredential {
            versions: grant.versions.clone(),
            requires_token: has_tokens.map_err(io::Error::other)?,
            pending_invitation: None,
            ..leaf.clone()
        };
        credential.write(store.directory())?;
        if grant.token(request).is_none() {
            let _missing = fs::remove_file(&self.token_file);
        }
        self.keyring.complete_join(grant.versions);
        tracing::info!("a hub has accepted this leaf; its provisional access token has ended");
        Ok(())
    }
}
