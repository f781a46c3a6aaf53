"""An unreadable file or document is open only if it can matter, or if something uses it."""

import json

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.repositories import deployment, limits, plan, write_files


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

WORKER = deployment(name="worker")
NAMESPACE = "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: shop\n"
BROKEN = NAMESPACE + "kind: Role\n"
INVALID = "apiVersion: v1\nkind: Service\nmetadata: web\n"
RELEASE = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata:\n  name: db\n"
ALERT = "apiVersion: example.com/v1\nkind: Alert\nsummary: {{ pod }} uses too much memory\n"
SCAFFOLD = "namespace: {{ team }}\nresources:\n- "
FLUX = """\
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: apps, namespace: flux-system}
spec: {path: ./a, sourceRef: {kind: GitRepository, name: flux-system}}
"""
AUTOSCALER = """\
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web, namespace: shop}
spec:
  minReplicas: 8
   maxReplicas: 20
"""
QUOTA = """\
apiVersion: v1
kind: ResourceQuota
metadata: {name: budget, namespace: shop}
spec: {hard: {limits.memory: 4Gi}}
"""
CIPHERTEXT = "ENC[AES256_GCM,data:djE=,iv:AAAA,tag:AAAA,type:str]"
KSOPS = "apiVersion: viaduct.ai/v1\nkind: ksops\nmetadata: {name: a}\nfiles: [a.yaml]\n"


def encrypted(**body: object) -> str:
    head = {"apiVersion": CIPHERTEXT, "kind": CIPHERTEXT, "metadata": {"name": CIPHERTEXT}}
    return json.dumps({**head, **body, "sops": {"mac": CIPHERTEXT}})


@pytest.mark.parametrize(
    ("text", "code"),
    [
        (BROKEN, 0),
        (NAMESPACE + "labels: [a\n", 0),
        (f"{WORKER}---\n{BROKEN}---\n{NAMESPACE}", 0),
        (f"{WORKER}---\n{BROKEN}".replace("\n", "\r\n"), 0),
        (f"{INVALID}---\n{WORKER}", 0),
        (RELEASE.replace("db", "{{ name }}"), 0),
        (ALERT, 0),
        (NAMESPACE.replace("Namespace", "ConfigMap") + "data: {JAVA_OPTS: -Xmx1g\n", 3),
        ("apiVersion: v1alpha1\nkind: OOMConfig\ntriggerExpression: [\n", 3),
        ("kind: KubeletConfiguration\nevictionHard: [\n", 3),
        (f"{BROKEN}---\n{WORKER}", 3),  # Reading ends at the error.
        (f"{NAMESPACE}---\n{BROKEN}---\n{WORKER}".replace("\n", "\r"), 3),
        (f"{NAMESPACE}---\n{WORKER}{NAMESPACE}", 3),
        (f"{NAMESPACE}---\n{BROKEN}".replace("Role", "LimitRange"), 3),
        (f"{NAMESPACE}---\n{BROKEN}spec: {{heap: {{memory: 4g}}}}\n", 3),
        (NAMESPACE.replace("Namespace", "ResourceQuot"), 3),
        (RELEASE + "spec: [\n", 3),
        (RELEASE + "spec:\n  values: {{ values }}\n", 3),
    ],
)
def test_unreadable_text_is_open_only_if_it_can_matter(text: str, code: int) -> None:
    write_files({"web.yaml": deployment(), "a/other.yaml": text})

    result = plan()

    assert result.code == code
    if code == 0:
        assert ("worker" in limits(result)) == ("worker" in text)


@pytest.mark.parametrize(
    "files",
    [
        {"a/other.yaml": BROKEN, "flux.yaml": FLUX},
        {"a/other.yaml": ALERT, "flux.yaml": FLUX},
        {
            "a/other.yaml": BROKEN.replace("Namespace", "ConfigMap"),
            "db.yaml": RELEASE + "spec: {valuesFrom: [{kind: ConfigMap, name: shop}]}",
        },
        {"a/other.yaml": RELEASE.replace("db", "{{ name }}"), "flux.yaml": FLUX},
        {"a/other.yaml": BROKEN, "a/kustomization.yaml": "resources: [other.yaml]"},
        {"a/kustomization.yaml": SCAFFOLD + "../namespace.yaml", "flux.yaml": FLUX},
        {"a/b/kustomization.yaml": SCAFFOLD + "../../namespace.yaml", "flux.yaml": FLUX},
        {
            "a/kustomization.yaml": SCAFFOLD + "../namespace.yaml",
            "b/kustomization.yaml": "resources: [../a]",
        },
    ],
)
def test_unreadable_file_that_something_uses_is_open(files: dict[str, str]) -> None:
    write_files({"web.yaml": deployment(), "namespace.yaml": NAMESPACE, **files})

    assert plan().code == 3


@pytest.mark.parametrize(
    ("rest", "code"),
    [
        ("../empty", 0),
        ("../pods", 3),
        ("../pods/worker.yaml", 3),
        ("../{{ base }}", 3),
        ("../empty\n{{ range .More }}", 3),
        ("../empty\nhelmCharts: [{name: db}]", 3),
        ("../empty\npatches:\n- patch: |\n    limits: {memory: 1Gi}", 3),
    ],
)
def test_template_of_a_kustomization_is_open_if_it_can_lead_to_a_pod(rest: str, code: int) -> None:
    write_files(
        {
            "a/kustomization.yaml": SCAFFOLD + rest,
            "empty/kustomization.yaml": SCAFFOLD + "namespace.yaml\n- ../a",
            "empty/namespace.yaml": NAMESPACE,
            "pods/kustomization.yaml": "resources: [worker.yaml]",
            "pods/worker.yaml": WORKER,
        }
    )

    assert plan().code == code


@pytest.mark.parametrize(("text", "code"), [(BROKEN, 0), (RELEASE + "spec: [", 3)])
def test_download_charts_skips_the_same_files(text: str, code: int) -> None:
    write_files({"a.yaml": text, "b/kustomization.yaml": "namespace: {{ team }}"})

    assert memqos("download-charts", ".", "--chart-dir", "../charts").code == code


@pytest.mark.parametrize("kustomization", ["", "resources: [a.yaml]", "generators: [ksops.yaml]"])
@pytest.mark.parametrize(
    ("body", "code"),
    [
        ({"stringData": {"containers": CIPHERTEXT}}, 0),
        ({"data": {"a": CIPHERTEXT}, "type": CIPHERTEXT}, 0),
        ({"spec": {"template": {"spec": {"containers": [{"name": CIPHERTEXT}]}}}}, 3),
        ({"data": {}, "spec": {"containers": [{"name": CIPHERTEXT}]}}, 3),
        ({"data": {}, "items": [{"kind": "Pod", "spec": {}}]}, 3),
        ({"spec": {"limits": [{"type": CIPHERTEXT}]}}, 3),
        ({"spec": {"hard": {"limits.memory": CIPHERTEXT}}}, 3),
    ],
)
def test_keys_of_an_encrypted_object_decide(
    kustomization: str, body: dict[str, object], code: int
) -> None:
    write_files({"web.yaml": deployment(), "a/a.yaml": encrypted(**body), "a/ksops.yaml": KSOPS})
    if kustomization:
        write_files({"a/kustomization.yaml": kustomization})

    assert plan().code == code


def test_encrypted_secret_can_get_a_namespace_and_a_prefix() -> None:
    secret = json.loads(encrypted(data={"a": CIPHERTEXT}))
    write_files(
        {
            "a/kustomization.yaml": "{namespace: b, namePrefix: c-, resources: [a.yaml, b.yaml]}",
            "a/a.yaml": json.dumps(secret, indent=2),
            "a/b.yaml": WORKER,
        }
    )

    result = plan()

    assert (result.code, list(limits(result))) == (0, ["c-worker"])


def test_broken_files_share_one_way_out() -> None:
    broken = WORKER + " a: [\n"
    write_files({"web.yaml": deployment(), "a.yaml": broken, "b/c.yaml": broken})

    screen = " ".join(memqos("plan-cgroups", ".").out.split())

    assert screen.count("under exclude") == 1
    assert "list ./a.yaml and b/c.yaml under exclude" in screen


@pytest.mark.parametrize(
    ("files", "code"),
    [
        ({"a/scale.yaml": AUTOSCALER}, 3),
        ({".k8s/scale.yaml": AUTOSCALER}, 3),
        ({"a/scale.yaml": AUTOSCALER.replace(", namespace: shop", "")}, 3),
        ({"a/scale.yaml": AUTOSCALER.replace(" maxReplicas: 20", "maxReplicas: {{ max }}")}, 3),
        ({"a/scale.yaml": AUTOSCALER.replace("shop", "bank")}, 0),
        ({"a/scale.yaml": AUTOSCALER, "quota.yaml": NAMESPACE}, 0),
        (
            {
                "a/scale.yaml": AUTOSCALER,
                "a/namespace.yaml": NAMESPACE,
                "a/kustomization.yaml": "resources: [namespace.yaml]",
            },
            0,
        ),
    ],
)
def test_unreadable_autoscaler_is_open_only_under_a_quota(
    files: dict[str, str], code: int
) -> None:
    write_files({"web.yaml": deployment(), "quota.yaml": QUOTA, **files})

    assert plan().code == code


@pytest.mark.parametrize("name", ["settings.yaml", "settings.yaml.j2"])
@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("GOMEMLIMIT: 900Mi", 3),
        ("JAVA_OPTS: -Xmx2g", 3),
        ("JAVA_TOOL_OPTIONS: {{ options }}", 3),
        ("NODE_OPTIONS: --max-old-space-size=4096", 3),
        ("JAVA_OPTS: -Dfile.encoding=UTF-8", 0),
        ("# GOMEMLIMIT: 900Mi", 0),
        ("types: application/javascript", 0),
    ],
)
def test_template_of_a_config_map_is_open_if_it_can_give_a_size(
    name: str, line: str, code: int
) -> None:
    config_map = NAMESPACE.replace("Namespace", "ConfigMap") + "data:\n  HOST: {{ host }}\n"
    write_files({"web.yaml": deployment(), name: f"{config_map}  {line}\n"})

    assert plan().code == code
