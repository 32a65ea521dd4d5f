// Draws each code block of the language `mermaid`, as GitHub does.

async function drawDiagrams() {
  // Like the diagrams in docs/images, these have their own background, and so suit every theme.
  mermaid.initialize({
    startOnLoad: false,
    theme: "base",
    look: "classic",
    flowchart: { nodeSpacing: 25, rankSpacing: 70, padding: 8 },
    themeVariables: {
      primaryColor: "#ece3f8",
      primaryBorderColor: "#6b4c9a",
      primaryTextColor: "#221a2e",
      lineColor: "#6b4c9a",
      clusterBkg: "#ffffff",
      clusterBorder: "#b9a9d0",
    },
  });
  for (const [index, code] of document.querySelectorAll("code.language-mermaid").entries()) {
    const { svg } = await mermaid.render(`diagram-${index}`, code.textContent);
    const figure = document.createElement("figure");
    figure.className = "diagram";
    figure.style = "margin: 0; border-radius: 12px; background: #f7f5fa; text-align: center";
    figure.innerHTML = svg;
    code.parentElement.replaceWith(figure);
  }
}

// Mermaid is large, so only a page with a diagram loads it. mdBook defines `path_to_root`.
if (document.querySelector("code.language-mermaid")) {
  const script = document.createElement("script");
  script.src = `${path_to_root}mermaid/mermaid.tiny.js`;
  script.onload = drawDiagrams;
  document.head.append(script);
}
