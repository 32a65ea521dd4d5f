// Sends one request with axios: METHOD URL JSON.
const axios = require("axios");

async function main(method, url, body) {
  if (/\/(stream|watch)/.test(url)) {
    const response = await axios.get(url, { responseType: "stream" });
    response.data.pipe(process.stdout);
  } else {
    const response = await axios[method.toLowerCase()](url, body ? JSON.parse(body) : undefined);
    console.log(JSON.stringify(response.data));
  }
}

main(...process.argv.slice(2));
