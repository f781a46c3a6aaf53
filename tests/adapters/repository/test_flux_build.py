"""Compare the folders of generated repositories with what the real ``flux build`` prints."""

import random
import subprocess
from pathlib import Path

import pytest
import yaml

from memqos import plan_cgroups
from memqos.adapters import plan_repository
from tests.support.repository.gitops import flux_folder, to_yaml
from tests.support.repository.repositories import deployment, write_files
from tests.support.tools.programs import FLUX, conda_program


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

CONTAINER = "/spec/template/spec/containers/0"
VARIABLES = {"SIZE": "300Mi", "NUMBER": "4000", "STAGE": "prod-eu", "EMPTY": ""}
SIZES = [
    *("200Mi", "${SIZE}", "${SIZE:=1Gi}", "${OTHER:=310Mi}", "${EMPTY:-320Mi}", "${OTHER=330Mi}"),
    *("${NUMBER}Mi", "${NUMBER:0:3}Mi", "${SIZE/3/5}", "${SIZE//0/1}", "${OTHER:=${SIZE}}"),
    *("${SIZE%Mi}Ki", "${SIZE%%i}", "${SIZE#3}"),
]
SUFFIXES = ["", "-${STAGE:5}", "-${OTHER:=one}"]


def size_patch(rng, name=None):
    """Return a patch of either form, for one workload or for all."""
    size = rng.choice(SIZES)
    target = {"kind": "Deployment", **({"name": f"{name}.*"} if name else {})}
    if rng.random() < 0.5:
        return {"target": target, "patch": deployment(f"'{size}'", "any")}
    operation = {"op": "add", "path": f"{CONTAINER}/resources/limits/memory", "value": size}
    return {"target": target, "patch": to_yaml([operation])}


def write_folder(rng, directory, names):
    """Write workloads with or without a kustomization, which may load one from elsewhere."""
    has_kustomization = rng.random() < 0.6
    resources = []
    for name in names:
        is_distant = has_kustomization and rng.random() < 0.3
        location = f"{'../' * (directory.count('/') + 1)}shared/" if is_distant else ""
        resources.append(f"{location}{name}.yaml")
        text = deployment(f"'{rng.choice(SIZES)}'", f"'{name}{rng.choice(SUFFIXES)}'")
        write_files({f"{'shared' if is_distant else directory}/{name}.yaml": text})
    if has_kustomization:
        patches = [size_patch(rng, name) for name in rng.sample(names, rng.randrange(2))]
        content = {
            "resources": resources,
            "patches": patches,
            "namespace": rng.choice(["", "own"]),
        }
        write_files({f"{directory}/kustomization.yaml": to_yaml(content)})
    return has_kustomization


def write_repository(rng):
    if not write_folder(rng, "apps", ["web", "db"]):
        write_folder(rng, "apps/more", ["cache", "queue"])
    spec = {
        "patches": [
            size_patch(rng, rng.choice([None, "web", "db"])) for _ in range(rng.randrange(3))
        ],
        "postBuild": {"substitute": VARIABLES},
    }
    if rng.random() < 0.5:
        spec["targetNamespace"] = "shop"
    if rng.random() < 0.5:
        component = {"kind": "Component", "resources": ["job.yaml"], "patches": [size_patch(rng)]}
        write_files(
            {
                "extra/kustomization.yaml": to_yaml(component),
                "extra/job.yaml": deployment(name="job"),
            }
        )
        spec["components"] = ["../extra"]
    path = rng.choice(["./apps", "apps/", "../apps", "/apps"])
    write_files({"cluster/apps.yaml": to_yaml(flux_folder(path, **spec))})


def limits_of(plan):
    return sorted((pod.namespace, pod.name, pod.containers[0].limits.memory) for pod in plan.pods)


@pytest.mark.sweep(keep=5)
@pytest.mark.parametrize("seed", range(40))
def test_pods_are_those_that_flux_builds(seed):
    write_repository(random.Random(seed))
    planned = plan_repository(Path.cwd()).plan

    options = ["--path=apps", "--kustomization-file=cluster/apps.yaml", "--namespace=shop"]
    command = [
        conda_program("flux", FLUX),
        "build",
        "kustomization",
        "apps",
        "--dry-run",
        *options,
    ]
    built = subprocess.run(
        command, check=True, stdout=subprocess.PIPE, text=True, timeout=120
    ).stdout

    assert len(list(yaml.safe_load_all(built))) >= 2
    assert limits_of(planned) == limits_of(plan_cgroups(None, pods=built))
