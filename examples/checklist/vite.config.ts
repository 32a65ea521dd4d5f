import { defineConfig } from "vite";
import { developmentLogin } from "./login.ts";

const address = { host: "127.0.0.1", port: 5173, strictPort: true };

export default defineConfig({
  plugins: [developmentLogin()],
  server: address,
  preview: address,
});
