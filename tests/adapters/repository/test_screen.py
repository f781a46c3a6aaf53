"""The screen for a repository is short, and says how much was checked."""

import re

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.memory_qos.plans import resources
from tests.support.repository.gitops import application, chart_at, helm_release, to_yaml
from tests.support.repository.repositories import deployment, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

FLAGS = ("--kubelet-config", "--capacity", "--memory-throttling-factor", "kubectl get pods")
DATABASE = {
    "apiVersion": "db.example/v1",
    "kind": "Cluster",
    "metadata": {"name": "db"},
    "spec": resources(limit="1Gi"),
}


def screen(*options):
    result = memqos("plan-cgroups", ".", *options)
    return result.out + result.err


def counts(text):
    """Return each count such as "1 of 2 releases", by the first word of its noun."""
    found = re.findall(r"(\d+) of (\d+) ([a-zA-Z]+?)s?\b", " ".join(text.split()))
    return {noun: (int(rendered), int(total)) for rendered, total, noun in found}


def remote(chart):
    return {"repoURL": "https://charts.example", "chart": chart, "targetRevision": "1.0.0"}


def write_deployments(count):
    write_files({f"{n}.yaml": deployment(name=f"web-{n}") for n in range(count)})


def count_rows(text):
    return len(re.findall(r"^default/web-\d+ ", text, re.MULTILINE))


def test_one_misplaced_value_takes_at_most_24_lines(monkeypatch):
    monkeypatch.chdir(CASES / "plan-cgroups" / "flux-block-at-unread-key")

    assert len(screen().splitlines()) <= 24


def test_footer_counts_each_kind_and_the_heading_those_with_a_gap():
    write_files(
        {
            **chart_at("charts/shop"),
            **chart_at("charts/other"),
            "apps/all.yaml": to_yaml(helm_release(), application("db", remote("a"), remote("b"))),
            "good/kustomization.yaml": "resources: [web.yaml]",
            "good/web.yaml": deployment(),
            "bad/kustomization.yaml": "resources: [missing.yaml]",
        }
    )

    heading, *_, ending = memqos("plan-cgroups", ".").out.split("\n\n")

    assert counts(heading) == {"release": (1, 3), "kustomization": (1, 2)}
    assert counts(ending) == {"release": (1, 3), "kustomization": (1, 2), "Helm": (1, 1)}


@pytest.mark.parametrize("pods", [0, 3, 50])
def test_clean_repository_takes_at_most_ten_lines_beside_its_table(pods):
    write_deployments(pods)
    releases = (application(f"app-{n}", remote("a")) for n in range(80))
    write_files(
        {
            "apps/base/all.yaml": to_yaml(*releases, DATABASE),
            "apps/base/kustomization.yaml": "resources: [all.yaml]",
            "apps/prod/kustomization.yaml": "resources: [../base]",
        }
    )

    text = screen()

    lines = [line for line in text.splitlines() if not line.startswith(("WORKLOAD", "default/"))]
    assert lines[0].startswith("OK:")
    assert counts(lines[1]) == {"release": (0, 80)}
    assert "download-charts" in text
    assert len(lines) <= 10


def test_unrequested_scope_takes_one_line_and_verbose_has_each_flag():
    write_files({"web.yaml": deployment(), "db.yaml": to_yaml(DATABASE)})

    brief, verbose = screen(), " ".join(screen("-v").split())

    (line,) = re.findall(r"^Not checked:.*(?:\n  .*)*", brief, re.MULTILINE)
    assert "\n" not in line
    assert [flag for flag in FLAGS if flag in brief] == []
    assert [flag for flag in FLAGS if flag not in verbose] == []


def test_preview_keeps_the_flags_for_its_risks():
    write_deployments(1)

    text = screen("--memory-throttling-factor", "0.9")

    assert "--kernel" in text
    assert "--capacity" in text


@pytest.mark.parametrize(
    ("pods", "options", "rows"),
    [
        (20, [], 20),
        (21, [], 0),
        (21, ["--kubelet-config", "../kubelet.json"], 0),
        (21, ["-v"], 21),
        (21, ["--memory-throttling-factor", "0.9"], 15),
    ],
)
def test_long_table_needs_verbose_while_memory_qos_is_inactive(pods, options, rows):
    write_deployments(pods)
    write_files({"../kubelet.json": "{}"})

    assert count_rows(screen(*options)) == rows


def test_wide_output_has_the_long_table():
    write_deployments(21)

    assert "web-20" in screen("-o", "wide")


def test_releases_of_a_kustomization_that_does_not_render_are_counted():
    content = {
        "resources": ["all.yaml"],
        "components": ["https://example.com/a"],
        "patches": [{"path": "patch.yaml"}],
    }
    write_files(
        {
            "app/kustomization.yaml": to_yaml(content),
            "app/all.yaml": to_yaml(helm_release(), helm_release("db")),
            "app/patch.yaml": to_yaml(helm_release()),
        }
    )

    assert counts(screen())["release"] == (0, 2)


def test_repository_of_remote_charts_is_told_only_to_download_them():
    write_files({"apps.yaml": to_yaml(application("db", remote("a")))})

    assert "download-charts" in screen()
    assert "--allow-empty" not in screen()


def test_fix_that_several_files_share_is_printed_once():
    templates = [f"roles/{name}.yaml.j2" for name in "abcdefgh"]
    write_files({"web.yaml": deployment()} | dict.fromkeys(templates, deployment()))

    screen = memqos("plan-cgroups", ".").out

    assert " ".join(screen.split()).count("under exclude") == 1
    assert all(name in screen for name in templates)
    assert " ".join(memqos("plan-cgroups", ".", "-v").out.split()).count("under exclude") == 8
