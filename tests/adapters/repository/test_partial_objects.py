"""What patches state about an object of a remote base is checked, as far as it is certain."""

import json
import random
import subprocess
from pathlib import Path

import pytest
import yaml

from memqos.adapters.repository.kustomize_loader import KustomizationLoader
from memqos.adapters.repository.transformations import find_patched_objects
from memqos.repository.kustomizations.patched_objects import PatchedBuild
from tests.support.commands.program import memqos
from tests.support.repository.gitops import flux_folder, to_yaml
from tests.support.repository.repositories import (
    deployment,
    errors,
    limits,
    plan,
    unrendered,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

URL = "https://files.example.invalid/install.yaml"
COMPONENT = {"apiVersion": "kustomize.config.k8s.io/v1alpha1", "kind": "Component"}
TRANSFORMER = {"apiVersion": "builtin", "kind": "PatchTransformer", "metadata": {"name": "a"}}
CONTAINERS = "/spec/template/spec/containers"
SEARCH = {"kind": "Deployment", "name": "search"}
BY_LABEL = {"kind": "Deployment", "labelSelector": "app=web"}
GO_LIMIT = {"name": "GOMEMLIMIT", "value": "900Mi"}


@pytest.fixture(autouse=True)
def local_workload(work_tree):
    write_files({f"{work_tree}/app/web.yaml": deployment(name="web, labels: {app: web}")})


def kustomize(directory, **fields):
    write_files({f"{directory}/kustomization.yaml": to_yaml(fields)})


def for_pod(name="search", namespace=None, **spec):
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    head = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata}
    return head | {"spec": {"template": {"spec": spec}}}


def for_container(name="search", **fields):
    return for_pod(name, containers=[{"name": "app", **fields}])


def size(side, text, name="search"):
    return for_container(name, resources={side: {"memory": text}})


def operation(path, value, action="replace"):
    return {"op": action, "path": f"{CONTAINERS}/{path}", "value": value}


def patch_files(*patches, directory="app", resources=(URL, "web.yaml"), **fields):
    """Write each patch, or pair of a target and a patch, to a file such as 0.yaml."""
    entries = []
    for number, item in enumerate(patches):
        target, content = item if isinstance(item, tuple) else (None, item)
        write_files({f"{directory}/{number}.yaml": to_yaml(content)})
        entries.append({"path": f"{number}.yaml"} | ({"target": target} if target else {}))
    kustomize(directory, resources=list(resources), patches=entries, **fields)


def deploy(file="flux.yaml", patches=(), **variables):
    folder = flux_folder("app", postBuild={"substitute": variables}, patches=list(patches))
    write_files({file: to_yaml(folder)})


def reported(result):
    """Return each finding with the text of its line."""
    found = []
    for item in result.json["findings"]:
        file, line = item["location"]["file"], item["location"]["line"]
        found.append((item["code"], file, Path(file).read_text().split("\n")[line - 1].strip()))
    return found


def subjects(result):
    return [(item["pod"], item["container"]) for item in result.json["findings"]]


MISTAKES = {
    "variable": ([size("limits", "${MEM}")], "limit-below-page", "memory: ${MEM}"),
    "go": ([for_container(env=[GO_LIMIT])], "runtime-rejects-size", "value: 900Mi"),
    "heap": (
        [for_container(args=["-Xmx2g"], command=["java"]), size("limits", "1Gi")],
        "heap-reaches-limit",
        "- -Xmx2g",
    ),
    "volume": (
        [for_pod(volumes=[{"name": "a", "emptyDir": {"medium": "Memory", "sizeLimit": "64m"}}])],
        "limit-below-page",
        "sizeLimit: 64m",
    ),
    "invalid volume": (
        [for_pod(volumes=[{"name": "a", "emptyDir": {"medium": "Memory", "sizeLimit": "64MB"}}])],
        "invalid-workload",
        "sizeLimit: 64MB",
    ),
    "misplaced": (
        [for_pod() | {"spec": {"resources": {"limits": {"memory": "1Gi"}}}}],
        "unknown-resources-field",
        "resources:",
    ),
    "two patches": (
        [size("requests", "2Gi"), size("limits", "1Gi")],
        "invalid-workload",
        "memory: 2Gi",
    ),
    "appended variable": (
        [(SEARCH, [operation("0/env", [], "add"), operation("0/env/-", GO_LIMIT, "add")])],
        "runtime-rejects-size",
        "value: 900Mi",
    ),
}


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("mistake", MISTAKES)
def test_mistake_has_the_same_code_as_above_a_local_base(mistake):
    patches, code, line = MISTAKES[mistake]
    deploy(MEM="512m")
    write_files({"app/search.yaml": deployment(None, "search")})
    patch_files(*patches, resources=["search.yaml", "web.yaml"])
    local = plan()
    Path("app/search.yaml").unlink()
    patch_files(*patches)

    result = plan()

    assert reported(result) == [(code, "app/0.yaml", line)]
    assert (result.code, list(limits(result))) == (local.code, ["web"])
    assert code in [item["code"] for item in local.json["findings"]]


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        (SEARCH, "Deployment/shop/search@app"),
        ({"name": "search"}, "app/0.yaml"),
        ({"kind": "StatefulSet"}, "app/0.yaml"),
        ({"kind": "Deployment", "name": "search-.*"}, "app/0.yaml"),
        ({"kind": "Deployment", "labelSelector": "app=search"}, "app/0.yaml"),
    ],
)
def test_finding_has_only_the_names_in_its_patch(target, expected):
    operations = [operation("1/env/-", GO_LIMIT, "add")]
    patch_files((target, operations), namespace="shop", namePrefix="prod-")

    assert subjects(plan()) == [(expected, "containers[1]")]


def test_patch_for_a_whole_kind_reaches_the_object_that_a_later_one_names():
    for_all = ({"kind": "Deployment"}, size("limits", "1Gi", "any"))
    patch_files(for_all, size("requests", "2Gi"))

    assert reported(plan()) == [("invalid-workload", "app/1.yaml", "memory: 2Gi")]


def test_container_keeps_its_name_if_a_later_patch_may_repeat_it():
    for_some = (BY_LABEL, for_container("any", image="a"))
    patch_files(for_container(env=[GO_LIMIT]), for_some)

    assert subjects(plan()) == [("Deployment/default/search@app", "app")]


def test_appended_container_changes_no_other():
    sidecar = {"name": "proxy", "resources": {"limits": {"memory": "1Gi"}}}
    limit = operation("0/resources/limits/memory", "${MEM}")
    patch_files((SEARCH, [limit, operation("-", sidecar, "add")]))
    deploy(MEM="512m")

    assert reported(plan()) == [("limit-below-page", "app/0.yaml", "value: ${MEM}")]


def test_index_keeps_its_meaning_after_a_patch_for_no_container():
    request = (SEARCH, [operation("0/resources/requests/memory", "2Gi")])
    limit = (SEARCH, [operation("0/resources/limits/memory", "1Gi")])
    patch_files(request, for_pod(priorityClassName="high"), limit)

    assert reported(plan()) == [("invalid-workload", "app/0.yaml", "value: 2Gi")]


@pytest.mark.parametrize("wrong", [0, 2])
def test_container_has_the_index_in_its_patch_even_if_the_order_can_have_changed(wrong):
    correct = (SEARCH, [operation("0/args/-", "--insecure", "add")])
    patches = [correct, for_container(image="a"), correct]
    patches[wrong] = (SEARCH, [operation("0/env/-", GO_LIMIT, "add")])
    patch_files(*patches)
    assert subjects(plan()) == [("Deployment/default/search@app", "containers[0]")]

    patches[1]["spec"]["template"]["metadata"] = {
        "annotations": {"memqos/ignore": "runtime-rejects-size: It is no Go program."}
    }
    patch_files(*patches)
    assert plan().code == 0


@pytest.mark.parametrize(("pattern", "expected"), [("(search|index)", 1), ("(index|api)", 0)])
def test_patch_for_a_pattern_reaches_the_object_that_a_later_one_names(pattern, expected):
    for_some = (SEARCH | {"name": pattern}, size("limits", "1Gi", "any"))
    patch_files(for_some, size("requests", "2Gi"))

    assert plan().code == expected


def test_pattern_does_not_reach_an_object_that_gets_its_name_or_joins_later():
    for_some = (SEARCH | {"name": "prod-.*"}, size("limits", "1Gi", "any"))
    patch_files(for_some, directory="base", resources=[URL], namePrefix="prod-")
    patch_files(size("requests", "2Gi", "prod-search"), resources=["../base", "web.yaml"])
    assert plan().code == 0

    patch_files(for_some, directory="base", resources=[URL])
    patch_files(size("requests", "2Gi", "prod-search"), resources=["../base", URL, "web.yaml"])
    assert plan().code == 0


@pytest.mark.parametrize("is_inline", [False, True])
def test_patch_of_a_transformer_is_applied_after_the_others(is_inline):
    def transform(patch, target):
        block = "".join(f"\n  {line}" for line in to_yaml(patch).splitlines())
        text = to_yaml(TRANSFORMER | {"target": target}) + (
            f"patch: |{block}" if is_inline else "path: p.yaml"
        )
        write_files({"app/t.yaml": text} | ({} if is_inline else {"app/p.yaml": to_yaml(patch)}))

    patch_files(size("requests", "2Gi"), size("limits", "1Gi"), transformers=["t.yaml"])
    file = "app/t.yaml" if is_inline else "app/p.yaml"

    transform(size("limits", "1Gi"), {"kind": "StatefulSet"})
    assert reported(plan()) == [("invalid-workload", "app/0.yaml", "memory: 2Gi")]
    transform(for_container(env=[GO_LIMIT], resources={"limits": {"memory": "4Gi"}}), SEARCH)
    assert reported(plan()) == [("runtime-rejects-size", file, "value: 900Mi")]
    kustomize("prod", resources=["../app"])
    from_overlay = memqos("plan-cgroups", "prod", "-o", "json")
    assert reported(from_overlay) == [("runtime-rejects-size", file, "value: 900Mi")]
    transform(size("limits", "512m"), SEARCH)
    assert [item[:2] for item in errors(plan())] == [("limit-below-page", file)]


def test_patch_by_label_is_reported_once_if_a_local_pod_shows_it():
    patch_files((BY_LABEL, size("limits", "${MEM}", "any")))
    deploy(MEM="512m")

    assert subjects(plan()) == [("Deployment/default/web", "app")]


def test_later_patch_for_one_object_can_correct_a_patch_by_label():
    sizes = {"requests": "2Gi", "limits": "1Gi"}
    by_label = [(BY_LABEL, size(side, text, "any")) for side, text in sizes.items()]
    patch_files(*by_label, size("limits", "4Gi", "web"))

    assert plan().code == 0


def test_patches_can_use_two_names_of_one_object():
    kustomize("base", resources=[URL], namePrefix="prod-")
    patches = size("limits", "1Gi"), size("limits", "4Gi", "prod-search"), size("requests", "2Gi")
    patch_files(*patches, resources=["../base", "web.yaml"])

    assert plan().code == 0


def test_target_does_not_match_a_name_between_the_first_and_the_last():
    patch_files(size("limits", "1Gi"), directory="one", resources=[URL], namePrefix="a-")
    kustomize("two", resources=["../one"], namePrefix="b-")
    for name, expected in (("search", 1), ("a-search", 0), ("b-a-search", 1)):
        request = (SEARCH | {"name": name}, size("requests", "2Gi"))
        patch_files(request, resources=["../two", "web.yaml"])
        assert plan().code == expected


def test_remote_namesake_in_another_namespace_is_checked():
    write_files({"app/web.yaml": deployment(name="web, namespace: shop")})
    patch_files(for_pod("web", "remote", containers=[{"name": "app", "env": [GO_LIMIT]}]))

    assert subjects(plan()) == [("Deployment/remote/web@app", "app")]


def test_field_that_a_transformer_or_a_replacement_can_change_is_not_certain():
    transformer = TRANSFORMER | {"target": SEARCH, "patch": to_yaml(size("limits", "4Gi"))}
    patch_files(
        size("requests", "2Gi"), size("limits", "1Gi"), transformers=[to_yaml(transformer)]
    )
    assert plan().code == 0

    for variable, expected in (("GOMEMLIMIT", 0), ("DOMAIN", 1)):
        path = f"spec.template.spec.containers.[name=app].env.[name={variable}].value"
        source = {"kind": "Deployment", "name": "web"}
        replacement = {"source": source, "targets": [{"select": SEARCH, "fieldPaths": [path]}]}
        patch_files(for_container(env=[GO_LIMIT]), replacements=[replacement])
        assert plan().code == expected


def test_patch_of_a_deployer_is_reported_at_its_line_and_can_correct_a_size():
    patch_files(size("limits", "512m"))
    corrected = for_container(env=[GO_LIMIT], resources={"limits": {"memory": "1Gi"}})
    folder = to_yaml(flux_folder("app", patches=[{"patch": "PATCH"}]))
    block = "".join(f"\n      {line}" for line in to_yaml(corrected).splitlines())
    write_files({"flux.yaml": folder.replace("PATCH", f"|{block}")})

    assert reported(plan()) == [("runtime-rejects-size", "flux.yaml", "value: 900Mi")]


def test_wrong_unit_fails_if_a_deployer_only_may_correct_it():
    patch_files(size("limits", "512m"))
    deploy(patches=[{"target": BY_LABEL, "patch": to_yaml(size("limits", "1Gi"))}])

    assert [item[:2] for item in errors(plan())] == [("limit-below-page", "app/0.yaml")]


def test_clusters_that_differ_only_in_a_remote_heap_are_both_checked():
    patch_files(for_container(env=[GO_LIMIT | {"value": "${HEAP}"}]))
    deploy("clusters/a/flux.yaml", HEAP="900MiB")
    deploy("clusters/b/flux.yaml", HEAP="900Mi")

    assert [item[0] for item in errors(plan())] == ["runtime-rejects-size"]


@pytest.mark.parametrize("target", [None, {"kind": "StatefulSet"}])
def test_undefined_variable_in_a_size_leaves_the_result_open(target):
    patch_files((target, size("limits", "${MEM}")))
    deploy(OTHER="1")

    result = plan()

    subject = "Kustomization.kustomize.toolkit.fluxcd.io/" if target else "Deployment.apps/"
    (name,) = unrendered(result)
    assert (result.code, name.startswith(subject)) == (3, True)


def test_variable_can_have_quotes():
    patch_files(for_container(args=["a\n${WORD}\n", "${WORD}"]), size("limits", "${MEM}"))
    deploy(WORD='it\'s "a"', MEM='"512m"')

    assert [item[0] for item in errors(plan())] == ["limit-below-page"]


def test_heap_in_a_generated_config_map_is_checked():
    generator = [{"name": "runtime", "literals": ["GOMEMLIMIT=900Mi"]}]
    patch = for_container(envFrom=[{"configMapRef": {"name": "runtime"}}])
    patch_files(patch, configMapGenerator=generator, namespace="shop", namePrefix="prod-")

    assert [item[:2] for item in errors(plan())] == [("runtime-rejects-size", "app/0.yaml")]


def test_baseline_accepts_a_mistake_until_it_is_corrected():
    patch_files(for_container(env=[GO_LIMIT]))
    memqos("plan-cgroups", ".", "--write-baseline", "baseline.json")
    assert plan("--baseline", "baseline.json").code == 0

    patch_files(size("limits", "1Gi"))
    memqos("plan-cgroups", ".", "--write-baseline", "baseline.json")
    assert json.loads(Path("baseline.json").read_text())["findings"] == []


@pytest.mark.parametrize(
    "fields",
    [
        {"limits": {"memory": "1Gi"}, "requests": {"memory": "1Gi"}},
        {"resources": {"requests": None, "memory": "1Gi", "cpu": 1}},
    ],
)
def test_wrong_indentation_keeps_the_one_finding_of_its_file(fields):
    patch_files(for_container(**fields))

    assert [pod for pod, _ in subjects(plan())] == ["Deployment/default/search"]


def test_excluded_patch_is_not_checked():
    patch_files(for_container(env=[GO_LIMIT]))

    assert plan("--exclude", "app/0.yaml").code == 0


def test_unusual_values_in_a_patch_are_no_error():
    patch_files(for_container(env=[GO_LIMIT]))
    with Path("app/0.yaml").open("a") as file:
        file.write("  replicas: ${COUNT}\n  a: [2001-01-01, 1e3, 0x10, .inf, [], {0: yes}]\n")

    assert [item[0] for item in errors(plan())] == ["runtime-rejects-size"]


# Random patches


def random_container(chooser, name):
    """Return a whole container. Each value is unique, so that none matches by chance."""
    sizes = {side: {"memory": random_size(chooser)} for side in ("requests", "limits")}
    variables = [{"name": key, "value": random_size(chooser)} for key in ("A", "B")]
    return {"name": name, "resources": sizes, "env": variables, "args": [random_size(chooser)]}


def random_size(chooser):
    return f"{chooser.randrange(10**9)}Ki"


def random_merge(chooser):
    containers = []
    for name in chooser.sample(["app", "proxy"], chooser.choice([1, 1, 2])):
        whole = random_container(chooser, name)
        side = chooser.choice(["requests", "limits"])
        parts = [
            {"resources": {side: whole["resources"][side]}},
            {"resources": {side: whole["resources"][side]}},
            {"resources": whole["resources"] | {"$patch": "replace"}},
            {"env": [chooser.choice(whole["env"])]},
            {"args": whole["args"]},
        ]
        containers.append({"name": name} | chooser.choice(parts))
    if chooser.random() < 0.2:
        containers.append({"name": "extra", "$patch": "delete"})
    return containers


def random_operations(chooser):
    index, value = chooser.randrange(2), random_size(chooser)
    side = chooser.choice(["requests", "limits"])
    choices = [
        operation(f"{index}/resources/{side}/memory", value),
        operation(f"{index}/resources/{side}/memory", value),
        operation(f"{index}/resources/{side}", {"memory": value}),
        operation(f"{index}/env/-", {"name": f"C{value}", "value": value}, "add"),
        operation(f"{index}/env/0/value", value),
        operation(f"{index}/args/{chooser.choice('0-')}", value, "add"),
        operation(chooser.choice("0-"), random_container(chooser, f"new-{value[:-2]}"), "add"),
        {"op": "move", "from": f"{CONTAINERS}/0", "path": f"{CONTAINERS}/1"},
    ]
    return chooser.sample(choices, chooser.choice([1, 2]))


def random_entry(chooser, names):
    history = chooser.choice(names)
    name = chooser.choice([history[0], history[-1]])  # A target matches no other.
    targets = [
        *[{"kind": "Deployment", "name": name}] * 4,
        {"kind": "Deployment"},
        {"kind": "Deployment", "name": f".*{name}"},
        {"kind": "Deployment", "name": f"({name}|other)"},
        {"kind": "Deployment", "labelSelector": "app=search"},
    ]
    if chooser.random() < 0.4:
        return {"target": chooser.choice(targets), "patch": json.dumps(random_operations(chooser))}
    spec = {"containers": random_merge(chooser)} if chooser.random() < 0.8 else {"hostname": "a"}
    entry = {"patch": to_yaml(for_pod(chooser.choice(history), **spec))}
    return entry | ({"target": chooser.choice(targets)} if chooser.random() < 0.4 else {})


def write_random_layers(chooser):
    """Write a base, and the three overlays up to layer-2, some of which have a component."""
    workloads = []
    for name in ("search", "index"):
        containers = [random_container(chooser, key) for key in ("proxy", "app", "extra")]
        workloads.append(for_pod(name, containers=containers))
        workloads[-1]["metadata"]["labels"] = {"app": name}
    write_files({"base/all.yaml": to_yaml(*workloads)})
    kustomize("base", resources=["all.yaml"])

    names, below = [["search"], ["index"]], "base"
    for depth in range(3):
        fields = {"resources": [f"../{below}"]}
        if chooser.random() < 0.4:
            kustomize(f"part-{depth}", **COMPONENT, patches=[random_entry(chooser, names)])
            fields = {"components": [f"../part-{depth}"]} | fields
        fields["patches"] = [random_entry(chooser, names) for _ in range(chooser.randint(1, 3))]
        if chooser.random() < 0.4:
            fields["namePrefix"] = f"p{depth}-"
            names = [[*history, f"p{depth}-{history[-1]}"] for history in names]
        if chooser.random() < 0.3:
            transformer = TRANSFORMER | random_entry(chooser, names)
            write_files({f"layer-{depth}/transformer.yaml": to_yaml(transformer)})
            fields["transformers"] = ["transformer.yaml"]
        kustomize(below := f"layer-{depth}", **fields)


def is_in(part, whole):
    if isinstance(part, dict):
        return all(key in whole and is_in(value, whole[key]) for key, value in part.items())
    if isinstance(part, list):
        return all(any(is_in(item, other) for other in whole) for item in part)
    return part == whole


@pytest.mark.sweep(keep=4)
@pytest.mark.parametrize("seed", range(40))
def test_every_field_of_a_partial_object_is_in_the_output_of_kustomize(seed, work_tree):
    write_random_layers(random.Random(seed))
    output = subprocess.run(["kustomize", "build", "layer-2"], capture_output=True, check=True)
    built = list(yaml.safe_load_all(output.stdout))
    lowest = work_tree / "layer-0/kustomization.yaml"
    lowest.write_text(lowest.read_text().replace("../base", URL))
    top = KustomizationLoader(str(work_tree)).load("layer-2")

    found = find_patched_objects(PatchedBuild(top, set(), b""))

    assert found.objects or found.uncertain_patches
    for item in found.objects:
        name = item.data["metadata"]["name"].rpartition("-")[2]
        candidates = [each for each in built if each["metadata"]["name"].endswith(name)]
        assert any(is_in(item.data["spec"], each["spec"]) for each in candidates), item.data
