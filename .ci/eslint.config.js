// The rules of `.ci/lint` for JavaScript.
"use strict";

const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  js.configs.recommended,
  {
    files: ["http/src/console/assets/*.js"],
    languageOptions: { sourceType: "script", globals: globals.browser },
  },
  {
    files: [".ci/*.js", "testing/interop/node/*.js"],
    languageOptions: { sourceType: "commonjs", globals: globals.node },
  },
];
