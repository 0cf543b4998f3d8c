// The live tail of the record browser.
"use strict";

const MAX_ROWS = 500;
const MAX_HEADERS = 1000;

const bytesOf = (base64) => Uint8Array.from(atob(base64 ?? ""), (letter) => letter.charCodeAt(0));

const shownHeader = ({ name, value }) => `${name}=${new TextDecoder().decode(bytesOf(value))}`;

const shownSchema = ({ subject, version, type, problem }) => {
  const note = document.createElement("small");
  note.className = problem ? "schema problem" : "schema";
  note.textContent = problem ?? `${subject}, version ${version}, ${type}`;
  return note;
};

const addRecord = (rows, record) => {
  const row = rows.insertRow(0);
  const headers = record.headers.map(shownHeader).join("\n").slice(0, MAX_HEADERS);
  const offset = record.offset.toLocaleString("en");
  const cells = [record.partition_id, offset, record.timestamp ?? "–", record.key?.data ?? "none", record.value?.data ?? "none", headers];
  cells.forEach((text, place) => {
    const cell = row.insertCell();
    cell.className = place < 2 ? "number" : "text";
    cell.textContent = text;
    const schema = [record.key, record.value][place - 3]?.schema;
    if (schema) cell.append(shownSchema(schema));
  });
  while (rows.rows.length > MAX_ROWS) rows.deleteRow(-1);
};

const watch = document.querySelector("button[data-stream]");
if (watch) {
  let source;
  const stop = (label) => {
    source?.close();
    source = undefined;
    watch.setAttribute("aria-pressed", "false");
    watch.textContent = label;
  };
  watch.addEventListener("click", () => {
    if (source) {
      stop("Watch new records");
      return;
    }
    const rows = document.getElementById("records");
    source = new EventSource(watch.dataset.stream);
    source.addEventListener("record", (event) => addRecord(rows, JSON.parse(event.data)));
    source.addEventListener("error", (event) => {
      if (event.data) stop(JSON.parse(event.data).message);
    });
    watch.setAttribute("aria-pressed", "true");
    watch.textContent = "Stop";
  });
}
