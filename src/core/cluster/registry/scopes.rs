//! Changes the prefixes of leaves with a scope.

use std::sync::Arc;

use grapevine_model::{InvalidScope, LeafScope, Limit, MAX_SCOPE_PREFIXES, ScopePrefixes};

use super::{
    admin::RegistryError,
    handle::Registry,
    writes::{put_scope, read_scope, write},
};

/// A request to add write prefixes.
#[derive(Debug)]
pub struct WritePrefixes {
    /// The name of the leaf; `None` for all leaves with a scope and a valid key.
    pub leaf: Option<String>,
    /// The prefixes, which may have `{name}`.
    pub prefixes: ScopePrefixes,
    /// True if several leaves may write the same keys.
    pub is_shared: bool,
    /// True if nothing is stored.
    pub is_dry_run: bool,
}

/// The write prefixes that one leaf gets.
#[derive(Debug)]
pub struct PrefixAddition {
    /// Its scope before the change.
    pub scope: Arc<LeafScope>,
    /// The prefixes that it did not have, with its name filled in.
    pub added: Vec<String>,
}

impl Registry {
    /// Replaces the read prefixes of the leaf `name`, and returns all its prefixes.
    pub async fn set_read_prefixes(
        &self,
        name: String,
        read: ScopePrefixes,
    ) -> Result<ScopePrefixes, RegistryError> {
        self.change(move |writer, _, _| {
            let Some(scope) = read_scope(writer.rows(), &name)? else {
                return Err(RegistryError::UnknownScope(name));
            };
            let mut prefixes = ScopePrefixes {
                read: read.for_name(&name).read,
                write: scope.invited().write.clone(),
            };
            put_scope(writer, &name, &prefixes)?;
            prefixes.write.clone_from(&scope.prefixes().write);
            Ok(prefixes)
        })
        .await
    }

    /// Adds write prefixes to all chosen leaves, or to none.
    pub async fn add_write_prefixes(
        &self,
        request: WritePrefixes,
    ) -> Result<Vec<PrefixAddition>, RegistryError> {
        let scopes = self.store.snapshot().state().scopes().cloned();
        let scopes = scopes.unwrap_or_default();
        self.change(move |writer, registry, _| {
            let chosen = scopes.iter().filter(|scope| match &request.leaf {
                Some(name) => scope.name() == name,
                None => registry.owners(scope.name()).next().is_some(),
            });
            let to_addition = |scope: &Arc<LeafScope>| {
                let requested = request.prefixes.for_name(scope.name()).write;
                PrefixAddition {
                    scope: Arc::clone(scope),
                    added: scope.missing(&requested).cloned().collect(),
                }
            };
            let additions: Vec<_> = chosen.map(to_addition).collect();
            if let Some(name) = request.leaf.filter(|_| additions.is_empty()) {
                return Err(RegistryError::UnknownScope(name));
            }
            for PrefixAddition { scope, added } in &additions {
                if scope.prefixes().write.len() + added.len() > MAX_SCOPE_PREFIXES {
                    let detail = format!("{}: {}", scope.name(), InvalidScope::TooMany);
                    return Err(RegistryError::ScopeConflict(detail));
                }
            }
            if !request.is_shared {
                refuse_overlaps(scopes.iter(), &additions)?;
            }
            for PrefixAddition { scope, added } in additions.iter().filter(|_| !request.is_dry_run)
            {
                write(writer, &LeafScope::entity_id(scope.name()), |edit| {
                    let add = |prefix: &String| LeafScope::add(prefix, edit.dot, edit.time);
                    added.iter().map(add).collect()
                })?;
            }
            Ok(additions)
        })
        .await
    }
}

/// Fails if a leaf would get keys that another leaf writes, or gets too.
fn refuse_overlaps<'a>(
    scopes: impl Iterator<Item = &'a Arc<LeafScope>>,
    additions: &'a [PrefixAddition],
) -> Result<(), RegistryError> {
    let writes = |name: &'a str, prefixes: &'a [String]| {
        prefixes.iter().flat_map(move |prefix| {
            let limits = ScopePrefixes::limits(prefix).into_iter();
            limits.map(move |limit| (limit, name, prefix))
        })
    };
    let new: Vec<(Limit, _, _)> = (additions.iter())
        .flat_map(|addition| writes(addition.scope.name(), &addition.added))
        .collect();
    let old = scopes.flat_map(|scope| writes(scope.name(), &scope.prefixes().write));
    for (theirs, other, other_prefix) in old.chain(new.iter().cloned()) {
        let overlaps = |limit: &Limit| limit.contains(&theirs) || theirs.contains(limit);
        if let Some((_, name, prefix)) = new
            .iter()
            .find(|(limit, name, _)| overlaps(limit) && *name != other)
        {
            return Err(RegistryError::ScopeConflict(format!(
                "the prefix {prefix} of {name} overlaps the write prefix {other_prefix} of {other}. \
                 Put {{name}}/ into it, or add --shared if these leaves write the same keys"
            )));
        }
    }
    Ok(())
}
