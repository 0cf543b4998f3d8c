"""Checks that nothing pulls the default image, which is not published."""

import re

from control_plane import CHART, CHART_SOURCES, Helm
from machine import IMAGE, IMAGE_FILE, REPOSITORY, VERSION, Json
from release import NAME

OWN = "registry.example.org/milena"
# The values of `image`, and the image and pull policy that they must yield.
CASES: list[tuple[Json, str, str]] = [
    ({}, IMAGE, "Never"),
    ({"pullPolicy": "Always"}, IMAGE, "Never"),
    ({"tag": "dev"}, "localhost/milena:dev", "Never"),
    # The values of 0.3.0.
    ({"repository": "milena", "tag": "", "pullPolicy": "IfNotPresent"}, IMAGE, "Never"),
    ({"repository": "milena", "tag": "0.1.0"}, "milena:0.1.0", "Never"),
    ({"repository": OWN}, f"{OWN}:{VERSION}", "IfNotPresent"),
    ({"repository": OWN, "pullPolicy": "Always"}, f"{OWN}:{VERSION}", "Always"),
    ({"repository": "localhost:5000/milena"}, f"localhost:5000/milena:{VERSION}", "IfNotPresent"),
]
# Brokers, dedicated controllers and three jobs.
CONTAINERS = 5


def check_image(helm: Helm) -> None:
    for given, image, policy in CASES:
        values = {"image": given, "controllers": {"replicas": 3}}
        rendered = helm.run("template", NAME, CHART, values=values)
        for field, expected in [("image", image), ("imagePullPolicy", policy)]:
            found = re.findall(rf'^[ -]+{field}: "?([^"\s]+)', rendered, re.MULTILINE)
            assert found == [expected] * CONTAINERS, f"{given}: {field} is {found}"
    print("ok: pods and jobs pull only from a repository of the user")
    for file in [
        CHART_SOURCES / "Chart.yaml",
        CHART_SOURCES / "values.yaml",
        REPOSITORY / "packaging/compose.yaml",
    ]:
        head = "".join(file.read_text().splitlines()[:5])
        assert "cargo xtask dist" in head and IMAGE_FILE in head, f"{file} lacks the instructions"
    assert f"\nversion: {VERSION}\n" in (CHART_SOURCES / "Chart.yaml").read_text(), (
        "the chart's version"
    )
    check_manual()
    print("ok: the chart, the Compose file and the manual name the image of this release")


def check_manual() -> None:
    for page in [REPOSITORY / "README.md", *REPOSITORY.glob("docs/**/*.md")]:
        text = page.read_text()
        bare = re.findall(r'(?<![\w/])milena:\d+\.\d\S*|with_name\("milena"\)', text)
        assert not bare, f"{page}: Docker looks for {bare} in Docker Hub"
        for line in re.findall(r"^docker run .*", text.replace("\\\n", ""), re.MULTILINE):
            assert "--pull never" in line and IMAGE in line, f"{page}: {line}"
