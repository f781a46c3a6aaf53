"""Tests for the sizes of runtimes and volumes, from a manifest to its finding."""

import json
from pathlib import Path

import pytest
import yaml

from memqos import parse_manifests, plan_cgroups
from memqos.manifests.documents.names import PLACEHOLDER
from tests.support.commands.program import memqos
from tests.support.memory_qos.runtime_sizes import NODE_PERCENTAGES, container
from tests.support.repository import repositories
from tests.support.repository.gitops import config_map, helm_release, to_yaml
from tests.support.repository.repositories import plan, write_files


pytestmark = pytest.mark.usefixtures("work_tree")

HEAP = {"JAVA_OPTS": "-Dpassword=hunter2 -Xmx1g"}
REJECTED = {"GOMEMLIMIT": "900Mi"}
AT_LIMIT = [("heap-reaches-limit", "warning")]


def limit(size):
    return {"limits": {"memory": size}}


def pod(*containers, uid=None, status=None, **spec):
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "web", "uid": uid},
        "spec": {"containers": list(containers or [container()]), **spec},
        "status": status,
    }


def volumes(size, medium="Memory"):
    return [{"name": "shm", "emptyDir": {"medium": medium, "sizeLimit": size}}]


def findings(*objects):
    write_files({"pod.yaml": yaml.safe_dump_all(objects)})
    return memqos("plan-cgroups", "pod.yaml", "-o", "json").json["findings"]


def severities(*objects):
    return [(item["code"], item["severity"]) for item in findings(*objects)]


def line_of(finding):
    location = finding["location"]
    return location["file"], Path(location["file"]).read_text().splitlines()[location["line"] - 1]


@pytest.mark.parametrize(
    ("manifest", "expected"),
    [
        (pod(container(HEAP, resources=limit("1Gi"))), AT_LIMIT),
        (pod(container(HEAP, resources=limit("1G"))), AT_LIMIT),
        (pod(container(HEAP, resources=limit("1025Mi"))), []),
        (pod(container(HEAP)), []),
        (pod(container(HEAP, resources=limit("0"))), []),
        (pod(container(HEAP, resources=limit("512m"))), [("limit-below-page", "error")]),
        (pod(container(HEAP), resources=limit("1Gi")), AT_LIMIT),
        (pod(container(HEAP), resources=limit("2Gi")), []),
        (pod(initContainers=[container(HEAP, name="init", resources=limit("1Gi"))]), AT_LIMIT),
    ],
)
def test_heap_is_compared_with_the_limit_of_its_container_or_pod(manifest, expected):
    assert severities(manifest) == expected


@pytest.mark.parametrize("options", NODE_PERCENTAGES)
def test_fixed_heap_of_node_has_no_effect_beside_a_percentage(options):
    in_variable = container({"NODE_OPTIONS": options}, resources=limit("1Gi"))
    in_command = container(name="b", command=["node", *options.split()], resources=limit("1Gi"))

    assert severities(pod(in_variable, in_command)) == []


def test_node_rejects_a_size_even_beside_a_percentage():
    env = {"NODE_OPTIONS": "--max-old-space-size=2G --max-old-space-size-percentage=50"}

    (finding,) = findings(pod(container(env, resources=limit("1Gi"))))

    assert (finding["code"], finding["advice"]["sideEffects"]) == ("runtime-rejects-size", [])


def test_heap_is_compared_with_the_default_of_a_limit_range():
    spec = {"limits": [{"type": "Container", "default": {"memory": "512Mi"}}]}
    defaults = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "a"}, "spec": spec}

    (finding,) = findings(defaults, pod(container(HEAP)))

    assert finding["evidence"] == {"actual": "-Xmx1g", "limitBytes": 512 << 20}


@pytest.mark.parametrize(
    ("size", "codes"),
    [
        ("512m", ["limit-below-page"]),
        (512, ["limit-below-page"]),
        ("4095", ["limit-below-page"]),
        ("1GB", ["invalid-workload"]),
        ("-1Gi", ["invalid-workload"]),
        ("4Ki", []),
        ("0", []),
        (None, []),
        ("${SHM_SIZE}", []),
        (PLACEHOLDER, []),
    ],
)
def test_size_of_a_volume_in_memory_is_checked_at_its_line(size, codes):
    found = findings(pod(volumes=volumes(size)))

    assert [item["code"] for item in found] == codes
    assert all("sizeLimit" in line_of(item)[1] for item in found)


def test_volume_on_disk_is_not_checked():
    assert severities(pod(volumes=volumes("512m", medium=""))) == []


@pytest.mark.parametrize(
    ("state", "codes"),
    [
        ({"running": {}}, {"limit-below-page"}),
        (
            {"waiting": {"reason": "CrashLoopBackOff"}},
            {"limit-below-page", "runtime-rejects-size"},
        ),
    ],
)
def test_pod_in_a_cluster_gets_no_error(state, codes):
    status = {"phase": "Running", "containerStatuses": [{"name": "app", "state": state}]}
    manifest = pod(container(REJECTED), uid="a", status=status, volumes=volumes("512m"))

    assert set(severities(manifest)) == {(code, "warning") for code in codes}


def test_pod_at_admission_gets_an_error():
    manifest = pod(container(REJECTED), uid="a", status={"phase": "Pending"})

    assert severities(manifest) == [("runtime-rejects-size", "error")]


@pytest.mark.parametrize("value", ["-Xmx3Gi", "-Xms256m -Xmx512m"])
@pytest.mark.parametrize("program", [["java"], ["tini", "--", "java"]])
def test_reference_that_kubelet_expands_is_one_certain_argument(value, program):
    app = container({"OPTS": value}, command=program, args=["$(OPTS)", "-jar", "a.jar"])

    (finding,) = findings(pod(app))

    assert (finding["code"], finding["severity"]) == ("runtime-rejects-size", "error")
    assert finding["evidence"] == {"actual": value}
    assert value in line_of(finding)[1]


@pytest.mark.parametrize(
    "fields",
    [
        {"args": ["$(OPTS)"]},
        {"args": ["-server", "$(OPTS)"]},
        {"args": ["java", "$(OPTS)", "Main"]},
        {"command": ["./start.sh", "$(OPTS)"]},
        {"command": ["/docker-entrypoint.sh", "java", "$(OPTS)", "Main"]},
        {"command": ["sh", "-c", "java $(OPTS) Main"]},
    ],
)
def test_reference_that_a_script_can_split_is_no_error(fields):
    app = container({"OPTS": "-Xms256m -Xmx1g"}, resources=limit("1Gi"), **fields)

    assert severities(pod(app)) == AT_LIMIT


@pytest.mark.parametrize(
    ("app", "correction"),
    [
        (container({"NODE_OPTIONS": "--max-old-space-size 512"}), "--max-old-space-size=512"),
        (container(command=["java", "-Xmx", "512m", "-jar", "a.jar"]), "-Xmx512m"),
    ],
)
def test_size_in_the_next_word_gets_the_spelling_that_works(app, correction):
    (finding,) = findings(pod(app))

    assert (finding["code"], finding["severity"]) == ("runtime-rejects-size", "error")
    assert correction in finding["advice"]["explanation"].split()
    assert finding["evidence"]["actual"] in line_of(finding)[1]


def test_correction_warns_if_its_heap_will_reach_the_limit():
    env = {"JAVA_OPTS": "-Xms1Gi -Xmx1Gi"}

    found = findings(pod(container(env, resources=limit("1Gi"))))

    assert {
        item["evidence"]["actual"]: (item["severity"], len(item["advice"]["sideEffects"]))
        for item in found
    } == {"-Xms1Gi": ("warning", 0), "-Xmx1Gi": ("warning", 1)}


@pytest.mark.parametrize("output", ["text", "json", "yaml", "sarif", "junit"])
def test_no_output_has_more_of_a_variable_than_the_option(output):
    write_files({"pod.json": json.dumps(pod(container(HEAP, resources=limit("1Gi"))))})

    result = memqos("plan-cgroups", "pod.json", "-v", "--fail-on", "warning", "-o", output)

    assert "-Xmx1g" in result.out
    assert "hunter2" not in result.out + result.err


def test_library_checks_parsed_manifests_that_keep_only_the_option():
    manifests = parse_manifests(pod(container(HEAP | REJECTED, resources=limit("1Gi"))))

    report = plan_cgroups(None, pods=manifests).report

    assert {item.code for item in report.findings} == {
        "heap-reaches-limit",
        "runtime-rejects-size",
    }
    assert "hunter2" not in repr(manifests.written) + manifests.pod_list


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_finding_about_a_chart_points_at_the_value():
    app = container({"JAVA_OPTS": "{{ .Values.options }}"}, resources=limit("{{ .Values.size }}"))
    write_files(
        {
            "web/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
            "web/values.yaml": "size: 1Gi\n# -Xmx1g is the default.\noptions: -Xmx1g\n",
            "web/templates/pod.yaml": yaml.safe_dump(pod(app)),
        }
    )

    (finding,) = plan().json["findings"]

    assert line_of(finding) == ("web/values.yaml", "options: -Xmx1g")


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_finding_about_a_kustomization_points_at_the_patch():
    write_files(
        {
            "web/kustomization.yaml": "{resources: [pod.yaml], patches: [path: patch.yaml]}",
            "web/pod.yaml": yaml.safe_dump(pod(container(resources=limit("900Mi")))),
            "web/patch.yaml": yaml.safe_dump(pod(container(REJECTED))),
        }
    )

    (finding,) = plan().json["findings"]

    assert line_of(finding) == ("web/patch.yaml", "      value: 900Mi")


def write_chart(**defaults):
    env = {"GOMEMLIMIT": "{{ .Values.go }}", "JAVA_TOOL_OPTIONS": "-Xmx{{ .Values.heap }}"}
    manifest = pod(container(env, resources=limit("1Gi")), volumes=volumes("{{ .Values.shm }}"))
    manifest["metadata"] = {"name": "{{ .Release.Name }}"}
    values = {"go": "900MiB", "heap": "700m", "shm": "64Mi"} | defaults
    write_files(
        {
            "charts/shop/Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}",
            "charts/shop/values.yaml": yaml.safe_dump(values),
            "charts/shop/templates/pod.yaml": yaml.safe_dump(manifest),
        }
    )


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
@pytest.mark.parametrize(
    ("key", "size", "code"),
    [
        ("go", "900Mi", "runtime-rejects-size"),
        ("heap", "3Gi", "runtime-rejects-size"),
        ("heap", "2g", "heap-reaches-limit"),
        ("shm", "512m", "limit-below-page"),
        ("shm", "1GB", "invalid-workload"),
    ],
)
def test_finding_about_a_release_points_at_its_own_value(key, size, code):
    write_chart()
    releases = [helm_release(name, values={key: size}) for name in ("a", "b")]
    write_files({"apps.yaml": to_yaml(*releases)})
    lines = Path("apps.yaml").read_text().splitlines()
    first, second = (number for number, text in enumerate(lines, 1) if size in text)

    found = plan().json["findings"]

    assert {item["pod"]: (item["code"], item["location"]) for item in found} == {
        "Pod/shop/a": (code, {"file": "apps.yaml", "line": first}),
        "Pod/shop/b": (code, {"file": "apps.yaml", "line": second}),
    }


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_finding_about_a_release_points_at_the_config_map_or_the_patch():
    write_chart()
    release = helm_release(valuesFrom=[{"kind": "ConfigMap", "name": "sizes"}])
    write_files(
        {
            "base/kustomization.yaml": "resources: [web.yaml, sizes.yaml]",
            "base/web.yaml": to_yaml(release),
            "base/sizes.yaml": to_yaml(config_map("sizes", **{"values.yaml": "go: 900Mi"})),
            "prod/kustomization.yaml": "{resources: [../base], patches: [path: patch.yaml]}",
            "prod/patch.yaml": to_yaml(helm_release(values={"shm": "512m"})),
        }
    )

    assert {item["code"]: line_of(item) for item in plan().json["findings"]} == {
        "runtime-rejects-size": ("base/sizes.yaml", "  values.yaml: 'go: 900Mi'"),
        "limit-below-page": ("prod/patch.yaml", "    shm: 512m"),
    }


@pytest.mark.tools
@pytest.mark.usefixtures("renderers")
def test_default_of_a_chart_is_not_taken_for_an_equal_request_or_another_release():
    write_chart(shm="512m")
    own = yaml.safe_dump(
        helm_release("a", values={"requests": {"cpu": "512m"}}), width=999, default_flow_style=True
    )
    write_files({"apps.yaml": f"{own}---\n{to_yaml(helm_release('b', values={'shm': '512m'}))}"})

    assert {item["pod"]: line_of(item) for item in plan().json["findings"]} == {
        "Pod/shop/a": ("charts/shop/values.yaml", "shm: 512m"),
        "Pod/shop/b": ("apps.yaml", "    shm: 512m"),
    }


def test_heap_joined_with_a_property_fails_without_printing_that(tmp_path):
    command = '        command: [java, "-Xmx100m -Dkey=hunter2", -jar, app.jar]\n'
    (tmp_path / "web.yaml").write_text(repositories.deployment() + command)

    result = memqos("plan-cgroups", tmp_path / "web.yaml", "-o", "json")

    assert [item["code"] for item in result.json["findings"]] == ["runtime-rejects-size"]
    assert "hunter2" not in result.out
