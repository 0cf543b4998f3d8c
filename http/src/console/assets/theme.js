// Applies the theme that the user chose, before the first paint.
"use strict";

document.documentElement.classList.add("scripted");
if (localStorage.getItem("theme")) {
  document.documentElement.dataset.theme = localStorage.getItem("theme");
}
