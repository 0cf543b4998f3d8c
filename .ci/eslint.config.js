// The rules of `.ci/lint` for JavaScript.
"use strict";

const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  js.configs.recommended,
  {
    files: ["http/src/console/assets/*.js", "docs/site/*.js"],
    languageOptions: { sourceType: "script", globals: globals.browser },
  },
  {
    files: [".ci/*.js", "packaging/npm/*/*.js", "testing/interop/{fixtures,node,registry/node}/*.js"],
    languageOptions: { sourceType: "commonjs", globals: globals.node },
  },
  {
    // Playwright runs some of their functions in the browser.
    files: ["testing/interop/console/*.js"],
    languageOptions: { sourceType: "commonjs", globals: { ...globals.node, ...globals.browser } },
  },
];
