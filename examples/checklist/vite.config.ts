import { defineConfig } from "vite";
import { developmentLogin } from "./login.ts";

const address = { host: "127.0.0.1", port: 5173, strictPort: true };

export default defineConfig({
  plugins: [developmentLogin()],
  // The client is a link to its folder here. It must use our React and our Yjs.
  resolve: { dedupe: ["react", "yjs"] },
  server: address,
  preview: address,
});
