// Draws the page's `mermaid` blocks. The library is large, so only such pages load it.
/* global mermaid, path_to_root */
"use strict";

(() => {
  const blocks = document.querySelectorAll("pre > code.language-mermaid");
  if (blocks.length === 0) return;
  for (const block of blocks) {
    const diagram = document.createElement("div");
    diagram.className = "mermaid";
    diagram.textContent = block.textContent;
    block.parentElement.replaceWith(diagram);
  }
  const script = document.createElement("script");
  script.src = `${path_to_root}mermaid.min.js`;
  script.onload = () => {
    mermaid.initialize({ startOnLoad: false, theme: "neutral" });
    mermaid.run();
  };
  document.head.append(script);
})();
