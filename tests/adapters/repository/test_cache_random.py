"""After any edit, change of a tool or damage, a run prints the same with and without the cache."""

import os
import shutil
from pathlib import Path
from random import Random

import pytest

from tests.support.repository.gitops import (
    SHOP,
    chart_at,
    config_map,
    flux_folder,
    helm_release,
    to_yaml,
)
from tests.support.repository.repositories import deployment, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("tool_cache", "renderers")]

STEPS = 12
SIZES = ("128Mi", "256Mi", "1Gi", "512m")
# Each of these adds to the values of a release. The chart does not read the second.
BLOCKS = ("web", "worker")


def random_repository(random):
    """Return files whose names are always the same."""

    def size():
        return random.choice(SIZES)

    def values(key="web"):
        return {key: {"resources": {"limits": {"memory": random.choice([size(), "${SIZE}"])}}}}

    def patch(kind, path, value):
        operation = {"op": "add", "path": path, "value": value}
        return {"target": {"kind": kind}, "patch": to_yaml([operation])}

    requests = "/spec/template/spec/containers/0/resources/requests"
    request_patch = patch("Deployment", requests, {"memory": size()})
    noise = random.choice(["a", "a{{ randAlpha 20 }}", '{{ fail "no" }}', "a"])
    chart = SHOP | {
        "values.yaml": to_yaml({"web": {"resources": {"limits": {"memory": size()}}}}),
        "size.txt": size(),
        "templates/worker.yaml": deployment(
            '{{ .Files.Get "size.txt" }} ', "{{ .Release.Name }}-b "
        ),
        "templates/noise.yaml": to_yaml(config_map("noise", a="NOISE")).replace("NOISE", noise),
    }
    folder = flux_folder(
        "apps",
        postBuild={"substitute": {"SIZE": size()}},
        patches=random.choice([[], [patch("HelmRelease", "/spec/values", values())]]),
    )
    post_renderers = random.choice([[], [{"kustomize": {"patches": [request_patch]}}]])
    return chart_at("charts/shop", chart) | {
        "cluster.yaml": to_yaml(folder),
        "apps/kustomization.yaml": f"resources: [a.yaml, b.yaml]\nnamespace: n{size().lower()}",
        "apps/a.yaml": to_yaml(helm_release("a", values=values(random.choice(BLOCKS)))),
        "apps/b.yaml": to_yaml(helm_release("b", values=values(), postRenderers=post_renderers)),
        "base/kustomization.yaml": random.choice(
            ["resources: [web.yaml]", "resources: [no.yaml]"]
        ),
        "base/web.yaml": deployment(size()),
        "overlay/kustomization.yaml": to_yaml(
            {"resources": ["../base"], "patches": [request_patch]}
        ),
        ".gitignore": random.choice(["", "size.txt", "b.yaml"]),
    }


def edit_file(random):
    changed = [item for item in random_repository(random).items() if item[1] != read(item[0])]
    write_files(dict([random.choice(changed)]))


def read(name):
    return Path(name).read_text(encoding="utf-8")


def change_tool(random, directory, real_tools):
    """Put another build of a tool first on PATH, or a wrapper whose output differs, or neither."""
    name = random.choice(sorted(real_tools))
    program, real = directory / name, real_tools[name]
    program.unlink(missing_ok=True)
    match random.choice(["build", "wrapper", "neither"]):
        case "build":
            program.write_bytes(Path(real).read_bytes() + random.randbytes(4))
        case "wrapper":
            sed = shutil.which("sed")
            program.write_text(f'#!/bin/sh\n{real} "$@" | {sed} s/128Mi/129Mi/')
        case _:
            return
    program.chmod(0o755)


def damage_entries(random, entries):
    contents = [entry.read_bytes() for entry in entries]
    for entry, content in zip(entries, contents, strict=True):
        match random.choice(["cut", "edit", "append", "swap", "pipe", "directory", "keep"]):
            case "cut":
                entry.write_bytes(content[: random.randrange(len(content) + 1)])
            case "edit":
                entry.write_bytes(content.replace(b"Mi", b"Ki"))
            case "append":
                entry.write_bytes(content + b"---\n" + deployment("1m", "extra").encode())
            case "swap":
                entry.write_bytes(random.choice(contents))
            case "pipe":
                entry.unlink()
                os.mkfifo(entry, 0o600)
            case "directory":
                entry.unlink()
                entry.mkdir(0o700)


@pytest.mark.sweep
@pytest.mark.parametrize("seed", range(4))
def test_every_run_prints_what_it_prints_without_the_cache(
    seed, tool_cache, tmp_path, monkeypatch
):
    random = Random(seed)
    real_tools = {name: shutil.which(name) for name in ("helm", "kustomize")}
    (tmp_path / "bin").mkdir()
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    write_files(random_repository(random) | {".gitignore": ""})
    actions = ["edit", "edit", "tool", "damage"] * (STEPS // 4)
    random.shuffle(actions)
    tool_cache.plan()
    saved_runs = 0

    for action in actions:
        if action == "edit":
            edit_file(random)
        elif action == "tool":
            change_tool(random, tmp_path / "bin", real_tools)
        else:
            damage_entries(random, tool_cache.entries)
        expected, count = tool_cache.plan("--no-cache"), len(tool_cache.runs)

        assert tool_cache.plan() == expected
        saved_runs += count - len(tool_cache.runs)
    assert saved_runs > 0
