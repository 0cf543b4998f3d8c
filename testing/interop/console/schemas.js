// Records with an Avro schema.
"use strict";

const assert = require("node:assert/strict");
const { check } = require("./check");

/** Creates `_schemas` with the schema 1, a record with one int field. */
async function createSchemas(cluster, field) {
  const schema = JSON.stringify({ type: "record", name: "R", fields: [{ name: field, type: "int" }] });
  const key = JSON.stringify({ keytype: "SCHEMA", subject: "people-value", version: 1 });
  await cluster.run("topic create _schemas --config cleanup.policy=compact");
  await cluster.produce("_schemas", [{ key, payload: JSON.stringify({ id: 1, schema }) }]);
}

/** Returns a record of that schema, whose field is a number from 0 to 63. */
const avroValue = (number) => `\0\0\0\0\x01${String.fromCharCode(2 * number)}`;

const produceAvro = (cluster, topic, number) => cluster.produce(topic, [{ payload: avroValue(number) }]);

module.exports = async (user, cluster) => {
  await cluster.run("topic create ages");
  await createSchemas(cluster, "age");
  await produceAvro(cluster, "ages", 42);

  await check("edit and resend encodes JSON with the record's schema", async () => {
    await user.visit("/topics/ages/records/view?partition=0&offset=0");
    await user.follow("Edit and resend");
    assert.equal(await (await user.field("Value")).inputValue(), '{\n  "age": 42\n}');
    await user.fill({ Value: '{"age": "old"}' });
    await user.press("Produce");
    await user.sees('expected an integer of the type int, in "age"');
    await user.fill({ Value: '{"age": 43}' });
    await user.submit("Produce");
    assert.equal((await cluster.consume("ages")).at(-1).payload, avroValue(43));
  });

  await cluster.run("topic alter _schemas --set milena.deletion.protection=false");
  await cluster.run("topic delete _schemas --yes");
};

Object.assign(module.exports, { createSchemas, produceAvro });
