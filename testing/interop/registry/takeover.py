"""Milena takes `_schemas` over from Karapace, and Karapace takes it back."""

import json
from collections.abc import Sequence

from launcher import check, until

from .api import Api, Json, avro_schema
from .cluster import Cluster, argument_parser, end_offset, running
from .shop import SHOPS


class Ledger:
    """Writes to either registry, and remembers what was acknowledged."""

    def __init__(self) -> None:
        # Every id that was ever returned, with its schemas.
        self.schemas: dict[int, set[str]] = {}
        # The subject, request body and id of each version that is not deleted.
        self.live: list[tuple[str, Json, int]] = []
        self.soft_deleted: list[int] = []

    def register(self, api: Api, subject: str, schema: Json, stays: bool = True) -> int:
        schema_id = api.register(subject, schema)
        self.schemas.setdefault(schema_id, set()).add(json.dumps(schema))
        if stays:
            self.live.append((subject, schema, schema_id))
        return schema_id

    def write_everything(self, api: Api, author: str) -> None:
        """Writes each kind of record. The highest id is deleted for good."""
        for language, shop in SHOPS.items():
            customer, order = (
                {"schemaType": language, "schema": text} for text in (shop.customer, shop.order)
            )
            # Each author refers to the customer of the first.
            reference = {"name": shop.reference, "subject": f"customer-{language}", "version": 1}
            self.register(api, f"customer-{language}", customer)
            # Karapace has no references in JSON Schema.
            schema = customer if language == "JSON" else order | {"references": [reference]}
            self.register(api, f"{author}-{language}", schema)
        self.register(api, "shared", avro_schema(author))
        api.call("PUT", f"/config/{author}-AVRO", {"compatibility": "FULL_TRANSITIVE"})
        api.call("PUT", f"/config/{author}-JSON", {"compatibility": "NONE"})
        api.call("DELETE", f"/config/{author}-JSON")

        subject = f"{author}-versions"
        ids = [
            self.register(api, subject, avro_schema(author, f"v{version}"), stays=version == 3)
            for version in (1, 2, 3)
        ]
        api.call("DELETE", f"/subjects/{subject}/versions/1")
        api.delete_permanently(f"/subjects/{subject}/versions/2")
        ids.append(self.register(api, f"{author}-soft", avro_schema(author, "soft"), stays=False))
        api.call("DELETE", f"/subjects/{author}-soft")
        self.soft_deleted += [ids[0], ids[-1]]
        self.register(api, f"{author}-hard", avro_schema(author, "hard"), stays=False)
        api.delete_permanently(f"/subjects/{author}-hard")

    def forget(self, subject: str) -> None:
        self.live = [entry for entry in self.live if entry[0] != subject]

    def contents(self, api: Api) -> dict[str, Json]:
        """Returns all that a registry serves, by request."""
        found = {"/subjects": sorted(api.get("/subjects"))}
        found["/config"] = api.get("/config")["compatibilityLevel"]
        for subject in list(found["/subjects"]):
            config = api.request("GET", f"/config/{subject}").body
            found[f"/config/{subject}"] = config.get("compatibilityLevel", config.get("error_code"))
            versions = f"/subjects/{subject}/versions"
            for path in (versions, f"{versions}?deleted=true"):
                found[path] = api.get(path)
            for path in (f"{versions}/{version}" for version in found[versions]):
                found[path] = comparable(api.get(path))
                found[f"{path}/referencedby"] = sorted(api.get(f"{path}/referencedby"))
        for schema_id in [*(entry[2] for entry in self.live), *self.soft_deleted]:
            found[f"/schemas/ids/{schema_id}"] = comparable(api.get(f"/schemas/ids/{schema_id}"))
        return found

    def verify(self, name: str, expected: dict[str, Json], apis: Sequence[Api]) -> None:
        for api in apis:
            actual = self.contents(api)
            different = {
                path: (expected.get(path), actual.get(path))
                for path in expected | actual
                if expected.get(path) != actual.get(path)
            }
            check(f"{name}: {len(expected)} responses of {api.url} are the same", {}, different)
            ids = [api.call("POST", f"/subjects/{it}", body)["id"] for it, body, _ in self.live]
            check(f"{name}: the original texts find their ids", [it[2] for it in self.live], ids)


def comparable(version: Json) -> Json:
    """Leaves out the layout of the text, and the fields that only one registry has."""
    language, text = version.get("schemaType", "AVRO"), version["schema"]
    schema = "".join(text.split()) if language == "PROTOBUF" else json.loads(text)
    if language == "AVRO":
        # Milena writes {"type": "string"} as "string".
        schema = json.loads(json.dumps(schema).replace('{"type": "string"}', '"string"'))
    return version.get("id"), language, version.get("references") or [], schema


def check_writes_are_rejected(cluster: Cluster) -> None:
    def high_watermark() -> int:
        return until(
            "`_schemas` has a leader",
            lambda: next(filter(None, map(end_offset, cluster.nodes.values())), None),
        )

    before = high_watermark()
    writes = [
        ("POST", "/subjects/rejected/versions", avro_schema("rejected")),
        ("DELETE", "/subjects/shared", None),
        ("DELETE", "/subjects/karapace-soft?permanent=true", None),
        ("PUT", "/config", {"compatibility": "NONE"}),
        ("PUT", "/mode", {"mode": "READONLY"}),
    ]
    for url in cluster.urls:
        responses = [Api(url).request(*write) for write in writes]
        accepted = [it for it in responses if it.status < 400 or "error_code" not in it.body]
        check(f"{url} rejects writes while Karapace is active: {responses[0]}", [], accepted)
    check("the rejected writes appended nothing", before, high_watermark())


def main() -> None:
    arguments = argument_parser(__doc__, has_server=False).parse_args()
    ledger = Ledger()
    with running(arguments.binary, 3, None) as cluster:
        karapace = cluster.start_karapace()
        karapace.wait_until_leading()
        theirs, ours = Api(karapace.url), [Api(url) for url in cluster.urls]
        theirs.call("PUT", "/config", {"compatibility": "FULL"})
        ledger.write_everything(theirs, "karapace")

        for node in cluster.ids:
            cluster.restart_with_listener(node)
            cluster.wait_until_healthy()
        cluster.wait_until_serving()
        karapace.wait_until_leading()
        ledger.verify("Milena loads the topic", ledger.contents(theirs), ours)
        ledger.write_everything(theirs, "later")
        ledger.verify("Milena follows Karapace", ledger.contents(theirs), ours)
        check_writes_are_rejected(cluster)

        karapace.stop()
        level = {"compatibility": "FORWARD"}
        until("Milena writes", lambda: ours[0].request("PUT", "/config", level).status == 200)
        ledger.write_everything(ours[1], "milena")
        # Karapace wrote the keys of these.
        ours[2].call("DELETE", "/subjects/later-versions/versions/3")
        ours[0].call("DELETE", "/config/later-AVRO")
        # It has no references: Karapace would forget them for the other subjects with its id too.
        ours[1].delete_permanently("/subjects/karapace-JSON")
        ledger.forget("later-versions")
        ledger.forget("karapace-JSON")
        expected = ledger.contents(ours[2])

        karapace.start()
        karapace.wait_until_leading()
        ledger.verify("Karapace takes the topic back", expected, [theirs])
        ledger.write_everything(theirs, "again")
        ledger.verify("Milena follows Karapace again", ledger.contents(theirs), ours)
        check_writes_are_rejected(cluster)

        reused = {key: schemas for key, schemas in ledger.schemas.items() if len(schemas) > 1}
        check(f"none of {len(ledger.schemas)} ids was reused", {}, reused)
        distinct = set().union(*ledger.schemas.values())
        check("no schema got a second id", len(distinct), len(ledger.schemas))


if __name__ == "__main__":
    main()
