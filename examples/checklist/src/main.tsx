// The page: the state of the synchronization, the counter, and the list of inspections.
import { generateNKeysBetween } from "fractional-indexing";
import { CopyProvider, useCounter, useQuery, useStatus } from "grapevine-client/react";
import { createRoot } from "react-dom/client";
import { Card } from "./card.tsx";
import { copy, inspections, list, user } from "./data.ts";
import { Lists, Sharing } from "./sharing.tsx";

async function add(form: FormData) {
  const titles = ["Coolant", "Oil", "Lights"];
  const items = generateNKeysBetween(null, null, titles.length).map((position, index) => [
    crypto.randomUUID(),
    { title: titles[index], isDone: false, position },
  ]);
  await inspections.create(crypto.randomUUID(), {
    vehicle: String(form.get("vehicle")),
    result: "",
    items: Object.fromEntries(items),
  });
}

function App() {
  const { isOnline, syncedAt, waiting, error } = useStatus();
  const status = !isOnline ? "Offline" : syncedAt ? "Online" : "Connecting";
  return (
    <>
      <header>
        <h1>
          Inspections <small>{user}</small>
        </h1>
        <span role="status" className={status.toLowerCase()}>
          {status}
          {waiting > 0 && `, ${waiting} to send`}
        </span>
      </header>
      {isOnline && error && <p role="alert">{error.message}</p>}
      <Lists />
      <Sharing>
        <Inspections />
      </Sharing>
      <StorageWarning />
    </>
  );
}

function StorageWarning() {
  const isAtRisk = useStatus(
    ({ isPersistent, waiting, refused, setAside, waitingFiles, failedFiles }) =>
      isPersistent === false && waiting + refused + setAside + waitingFiles + failedFiles > 0,
  );
  if (!isAtRisk) return null;
  return (
    <p role="alert" className="storage">
      <strong>Some of your work is only on this device.</strong>
      This browser may delete it, for example after seven days without a visit. Open this page with
      a network soon.
    </p>
  );
}

function Inspections() {
  const { records } = useQuery(inspections, { order: "vehicle" });
  const bulbs = useCounter(`${list}bulbs`);
  return (
    <>
      <form action={add}>
        <input name="vehicle" aria-label="Vehicle" placeholder="Vehicle, such as Van 7" required />
        <button type="submit">Add</button>
      </form>
      {records.map((inspection) => (
        <Card key={inspection._id} inspection={inspection} />
      ))}
      <footer>
        <span>Spare bulbs used: {bulbs.value}</span>
        <button type="button" onClick={() => bulbs.increment()}>
          Use one
        </button>
      </footer>
    </>
  );
}

// An edit can fail, for example because the disk is full.
addEventListener("unhandledrejection", (event) => alert(event.reason));
if (import.meta.env.PROD) navigator.serviceWorker.register("/service-worker.js");
createRoot(document.getElementsByTagName("main")[0]).render(
  <CopyProvider copy={copy}>
    <App />
  </CopyProvider>,
);
