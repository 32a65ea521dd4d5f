// Sends requests with axios. test_default_settings.py describes the input and the output.
const { createInterface } = require("node:readline");
const axios = require("axios");

async function send(method, url, body) {
  if (!/\/(stream|watch)/.test(url)) {
    const response = await axios[method.toLowerCase()](url, body ? JSON.parse(body) : undefined);
    return JSON.stringify(response.data);
  }
  const response = await axios.get(url, { responseType: "stream" });
  for await (const line of createInterface(response.data)) if (line.includes("{")) return line;
}

async function main() {
  for await (const line of createInterface(process.stdin)) console.log(await send(...line.split("\t")));
}

main();
