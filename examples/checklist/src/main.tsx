// The page: the state of the synchronization, the counter, and the list of inspections.
import { generateNKeysBetween } from "fractional-indexing";
import { createRoot } from "react-dom/client";
import { Card } from "./card.tsx";
import { bulbs, byVehicle, copy, inspections, useLive, user } from "./data.ts";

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
  const { isOnline, syncedAt, waiting, error } = useLive(copy.status);
  const status = !isOnline ? "Offline" : syncedAt ? "Online" : "Connecting";
  const list = useLive(byVehicle);
  const bulbCount = useLive(bulbs);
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
      <form action={add}>
        <input name="vehicle" aria-label="Vehicle" placeholder="Vehicle, such as Van 7" required />
        <button type="submit">Add</button>
      </form>
      {list.map((inspection) => (
        <Card key={inspection._id} inspection={inspection} />
      ))}
      <footer>
        <span>Spare bulbs used: {bulbCount}</span>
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
createRoot(document.getElementsByTagName("main")[0]).render(<App />);
