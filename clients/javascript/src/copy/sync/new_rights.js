// Continues a download after the rights of its user have changed.
//
// A position is valid with any rights, but the copy has only the rows that the old rights allowed.
// So each progress lists the `prefixes` that it covers. The copy reads the others by themselves,
// and then goes on from the old position.

import { omittedOf, overlappingProgress, progressKey, readProgress } from "../progress.js";
import { intersect } from "../scopes.js";

/** @import { Database, Meta } from "../database.js" */
/** @import { Progress } from "../progress.js" */
/** @import { Scope } from "../scopes.js" */

/**
 * Gives `scope` the position of other rights, if it has none. Without that, it reads everything.
 * @param {Database} database
 * @param {Scope} scope
 * @param {(part: Scope) => Promise<unknown>} download
 */
export async function continuePosition(database, scope, download) {
  const before = await database.read(["meta"], ({ meta }) => findPosition(meta, scope));
  if (!before) return;
  for (const part of before.missing) await download(part);
  await database.write(["meta"], async ({ meta }) => {
    // Another tab may have changed the rights or the position meanwhile.
    const found = await findPosition(meta, scope);
    if (!found) return;
    const parts = await Promise.all(found.missing.map((part) => readProgress(meta, part)));
    if (!parts.every(isFinished)) return;
    // A later position could be past a write to a part that we have already read.
    meta.put(before.progress, progressKey(scope));
    for (const part of found.missing) meta.delete(progressKey(part));
  });
}

/** @param {Progress} [progress] */
const isFinished = (progress) =>
  progress?.state.name === "current" &&
  Object.values(omittedOf(progress.state)).flat().length === 0;

/** Returns the latest progress of other rights, and the parts that it lacks. @param {Meta} meta @param {Scope} scope */
async function findPosition(meta, scope) {
  if (scope.filter || (await meta.get(progressKey(scope)))) return undefined;
  const [progress] = (await overlappingProgress(meta, scope))
    .flatMap(({ key: [, prefix], progress }) => (prefix === scope.prefix ? progress : []))
    .filter((other) => other.prefixes && isFinished(other))
    .sort((one, other) => Number(other.storedMs) - Number(one.storedMs));
  if (!progress) return undefined;
  const { prefixes, keys: singleKeys } = scope.access.rangesIn(scope.collection);
  const missing = intersect([...prefixes, ...singleKeys], [scope.prefix]).filter(
    (prefix) => !progress.prefixes?.some((covered) => prefix.startsWith(covered)),
  );
  if (missing.includes(scope.prefix)) return undefined;
  return { progress, missing: missing.map((prefix) => ({ ...scope, prefix })) };
}
