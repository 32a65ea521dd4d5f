// The state of the cluster, and whether a node can be reached.
import { copy, keepsCopy } from "./copy.js";
import { emitChange, grapevine, isUnreachable, scoped, tokenId } from "./node.js";

/** The request that runs. A silent node must not get more and more of them. @type {ReturnType<typeof readStatus> | undefined} */
let statusRequest;
let isStatusLost = false;

/** True if the last attempt to reach a node failed. */
export const isOffline = () => isStatusLost || copy?.state.isOnline === false;

/** Returns the state of the cluster. @returns {ReturnType<typeof grapevine.cluster.status>} */
export function readStatus() {
  const finish = (/** @type {boolean} */ isLost) => {
    const wasOffline = isOffline();
    [statusRequest, isStatusLost] = [undefined, isLost];
    if (wasOffline !== isOffline()) emitChange();
    if (!isLost && isOffline()) copy?.sync().catch(() => {});
  };
  if (!statusRequest) {
    statusRequest = discover();
    statusRequest.then(
      () => finish(false),
      (error) => finish(isUnreachable(error)),
    );
  }
  return statusRequest;
}

/** Finds the other nodes, stores them for the next visit, and returns the state of the cluster. */
async function discover() {
  const status = await grapevine.discover();
  const found = { tokenId: tokenId(grapevine.token), urls: grapevine.failoverUrls };
  if (keepsCopy) localStorage.setItem(scoped("failover"), JSON.stringify(found));
  return status;
}
