// Copies the libraries of the page from node_modules to page/vendor. To update them:
//
//     npm install --save-dev --save-exact preact@latest htm@latest lean-qr@latest && npm run vendor
import { readFile, writeFile } from "node:fs/promises";

const files = [
  ["preact", "preact/dist/preact.mjs", 'export * from "preact";'],
  ["hooks", "preact/hooks/dist/hooks.mjs", 'export * from "preact/hooks";'],
  [
    "htm",
    "htm/dist/htm.mjs",
    "declare const htm: { bind(h: Function): (texts: TemplateStringsArray, ...values: any[]) => any };\nexport default htm;",
  ],
  ["qr", "lean-qr/index.mjs", 'export { generate } from "lean-qr";'],
];
for (const [name, path, types] of files) {
  const [home] = path.split("/");
  const { version, license } = JSON.parse(await readFile(`node_modules/${home}/package.json`, "utf8"));
  const terms = await readFile(`node_modules/${home}/LICENSE`, "utf8");
  const copyright = terms.match(/^ *(Copyright .*)$/m)?.[1];
  if (!copyright) throw new Error(`the licence of ${home} has no copyright line`);
  const source = await readFile(`node_modules/${path}`, "utf8");
  const linked = source.replace(/\n\/\/# sourceMappingURL.*/, "").replaceAll('from"preact"', 'from"./preact.js"');
  // deploy/notices.py reads the name and the version from this line.
  const banner = `// ${home} ${version}, ${license}, ${copyright}`;
  await writeFile(`page/vendor/${name}.js`, `// @ts-nocheck\n${banner}\n// Made by web/vendor.js.\n${linked.trim()}\n`);
  await writeFile(`page/vendor/${name}.d.ts`, `${types}\n`);
}
