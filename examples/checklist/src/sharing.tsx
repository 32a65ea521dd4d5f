// Private lists, which their owner can share by e-mail address.
import { useFolder, useMembers, useQuery, useStatus } from "grapevine-client/react";
import type { ReactNode } from "react";
import { copy, list, user } from "./data.ts";

const ownLists = `users/${user}/lists/`;
const guards = copy.collection<{ name: string }>(ownLists);
const linkTo = (folder: string, name = user) => `/?user=${name}&list=${folder}`;

export function Lists() {
  const { records } = useQuery(guards, { filter: ({ _id }) => !_id.includes("/") });
  const followed = useStatus(({ folders }) => Object.keys(folders));
  async function create() {
    const id = crypto.randomUUID();
    await guards.create(id, { name: `Private list ${records.length + 1}` });
    location.assign(linkTo(`${ownLists}${id}/`));
  }
  return (
    <nav>
      <a href={linkTo("teams/depot/")}>Depot</a>
      {records.map(({ _id, name }) => (
        <a key={_id} href={linkTo(`${ownLists}${_id}/`)}>
          {name}
        </a>
      ))}
      {followed.map((folder) => (
        <a key={folder} href={linkTo(folder)}>
          From {folder.split("/")[1]}
        </a>
      ))}
      <button type="button" onClick={create}>
        New list
      </button>
    </nav>
  );
}

export function Sharing({ children }: { children: ReactNode }) {
  if (list.startsWith("teams/")) return children;
  if (!list.startsWith(ownLists)) return <Followed>{children}</Followed>;
  return (
    <>
      <Members />
      {children}
    </>
  );
}

function Members() {
  const members = useMembers(list);
  const share = (form: FormData) => copy.share(list, `email:${form.get("email")}`, "write");
  return (
    <aside>
      <form action={share}>
        <input
          name="email"
          type="email"
          aria-label="E-mail address"
          placeholder="bob@example.org"
          required
        />
        <button type="submit">Share</button>
      </form>
      {members.map(({ name, role, state, refusal }) => (
        <p key={name}>
          {name.replace("email:", "")}: {role}, {refusal?.reason ?? state}{" "}
          <button type="button" onClick={() => copy.share(list, name, "none")}>
            Revoke
          </button>
        </p>
      ))}
      <a href={linkTo(list, user === "ann" ? "bob" : "ann")}>Link for members</a>
    </aside>
  );
}

function Followed({ children }: { children: ReactNode }) {
  const state = useFolder(list);
  if (state === "loading") return <p>Loading the list…</p>;
  // After a revocation, the list still has the cards with unsent changes.
  return (
    <>
      {state === "denied" && <p role="alert">This list is not shared with you.</p>}
      <fieldset disabled={state !== "writable"}>{children}</fieldset>
    </>
  );
}
