import { defineConfig } from "vite";
import { developmentLogin } from "./login.ts";

const address = { host: "127.0.0.1", port: 5173, strictPort: true };
// One script and one style sheet with fixed names, because public/service-worker.js lists them.
const output = {
  codeSplitting: false,
  entryFileNames: "index.js",
  assetFileNames: "[name][extname]",
};

export default defineConfig({
  plugins: [developmentLogin()],
  server: address,
  preview: address,
  build: { rolldownOptions: { output } },
});
