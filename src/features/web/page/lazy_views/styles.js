// Style sheets that the first load of the page does not need.

/** Resolves when the style sheet applies, or has failed to load. @param {string} name A file in the folder `page`. */
export function loadStyles(name) {
  const href = new URL(`../${name}`, import.meta.url).href;
  return new Promise((resolve) => {
    document.head.append(
      Object.assign(document.createElement("link"), { rel: "stylesheet", href, onload: resolve, onerror: resolve }),
    );
  });
}
