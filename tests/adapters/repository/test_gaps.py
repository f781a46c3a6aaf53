"""Tests that what a repository has is checked, accepted, or leaves the result open."""

import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest

from tests.support.commands.program import memqos
from tests.support.repository.repositories import (
    CHART,
    deployment,
    errors,
    gaps,
    plan,
    write_files,
)


pytestmark = [pytest.mark.tools, pytest.mark.usefixtures("work_tree", "renderers")]

LFS_POINTER = "version https://git-lfs.github.com/spec/v1\noid sha256:12ab\nsize 120\n"
SIZES = "resources: {requests: {memory: 4Gi}}"
WORKER = deployment("512m", "worker")
KUBELET = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
TALOS = "apiVersion: v1alpha1\nkind: KubeletConfig\n"


def chart(template, values=""):
    return {
        "web.yaml": deployment(),
        "shop/Chart.yaml": CHART,
        "shop/values.yaml": values,
        "shop/templates/worker.yaml": template,
    }


@pytest.mark.parametrize(
    ("file", "text", "reason"),
    [
        ("a/values.yaml.gotmpl", SIZES, None),
        ("a/values.yaml.gotmpl", "limits:\n  memory: {{ .Values.size }}", "other-extension"),
        ("a/pod.yaml.gotmpl", WORKER, "other-extension"),
        ("a/pod.tpl", WORKER, "other-extension"),
        ("a/POD.YAML", WORKER, "other-extension"),
        ("a/pod.yaml.bak", WORKER, None),
        ("a/main.jsonnet", "{resources: {limits: {memory: '512m'}}}", "other-extension"),
        ("a/main.jsonnet", "{limits+: {\n  cpu: '1',\n  memory: size,\n}}", "other-extension"),
        ("a/web.libsonnet", "{web:: container.new('web', image)}", "other-extension"),
        ("a/web.libsonnet", "web + k.util.resourcesLimits('1', '512m')", "other-extension"),
        ("a/web.libsonnet", "web + resources.withLimitsMixin({ memory: a })", "other-extension"),
        ("a/web.libsonnet", "  // container.new('web', image)\n{}", None),
        ("a/disk.libsonnet", "claim + resources.withRequests({ storage: '1Gi' })", None),
        ("a/panels.jsonnet", "{memory: panel('Memory'), requests: panel('Requests')}", None),
        ("a/panels.jsonnet", "{requests: {title: 'memory requests'}}", None),
        ("a/main.jsonnet", '{"limits": {"memory": size}}', "other-extension"),
        ("a/web.cue", 'resources: limits: memory: *"512m" | string', "other-extension"),
        ("a/schema.cue", "#Pod: {\n  kind: string\n  containers?: [...#Container]\n}", None),
        ("a/compose.yaml.j2", SIZES, None),
        ("a/config.yaml.j2", KUBELET + "memoryThrottlingFactor: {{ a }}", "other-extension"),
        ("a/config.yaml.j2", KUBELET + "maxPods: {{ a }}  # Each needs memory.", None),
        ("a/20-qos.conf", KUBELET + "memoryThrottlingFactor: 0.9", "unused-kubelet-config"),
        ("a/patch.yaml", "machine: {kubelet: {memoryThrottlingFactor: [9}}", "unparsed-file"),
        ("a/patch.yaml", "machine: {kubelet: {maxPods: [9}}  # memoryThrottlingFactor", None),
        ("a/z.json", '{"kubeletconfig": {// A\n"memoryThrottlingFactor": 9}}', "unparsed-file"),
        ("a/nginx.conf", "limits: memory: 1", None),
        ("a/db-1.0.0.tgz", LFS_POINTER, "unreadable-archive"),
        ("a/photos.tgz", LFS_POINTER, None),
        ("a/all.yaml", LFS_POINTER, "lfs-pointer"),
        ("a/samples.json", LFS_POINTER, None),
        ("a/README.md.gotmpl", SIZES, None),
        ("a/values.yaml", f"{SIZES}\n a: b", "unparsed-file"),
        ("a/values.yaml", f"a: [\n# {SIZES}", None),
        ("a/values.json", '{// Sizes\n"limits": {"memory": "1Gi"}}', "unparsed-file"),
        ("a/devcontainer.json", '{// Host\n"hostRequirements": {"memory": "8gb"}}', None),
        (
            "a/azure.json",
            '{// Disk\n"a": [{"apiVersion": "2021-01-01", "kind": "Storage"}]}',
            None,
        ),
        (".idea/snippet.yaml", f"{WORKER}kind: Deployment", "unusable-file"),
        (".github/form.yaml", "kind: bug\n a: b: c", None),
        ("team/.memqos.yaml", "capacity: 1Gi", "unused-settings"),
    ],
)
def test_file_is_open_until_a_baseline_accepts_it(file, text, reason):
    write_files({"web.yaml": deployment(), file: text})

    assert gaps(plan()) == ({file: reason} if reason else {})
    assert plan().code == (3 if reason else 0)
    assert plan("--write-baseline", "accepted.json").code == 0
    assert plan("--baseline", "accepted.json").code == 0


def test_template_that_cannot_be_searched_is_open_until_it_is_excluded():
    write_files({"web.yaml": deployment(), "../pod.tpl": WORKER, "long.j2": "\n" * (16 << 20)})
    Path("link.tpl").symlink_to("../pod.tpl")

    result = plan()

    assert result.code == 3
    assert gaps(result) == dict.fromkeys(["link.tpl", "long.j2"], "unreadable-template")
    assert plan("--exclude", "./link.tpl", "--exclude", "./long.j2").code == 0


@pytest.mark.parametrize(
    ("link", "code"),
    [("db-1.0.0.tgz", 3), ("pod.j2", 3), ("kubelet.conf.d/1.conf", 3), ("etc/kubelet.conf", 0)],
)
def test_link_that_leaves_the_repository_is_open_if_its_name_suggests_memory(link, code):
    git = shutil.which("git") or pytest.skip("git is not installed")
    write_files({"web.yaml": deployment(), "../outside": ""})
    Path(link).parent.mkdir(exist_ok=True)
    Path(link).symlink_to(Path("../outside").resolve())

    assert plan().code == code
    assert plan("--exclude", f"./{link}").code == 0
    subprocess.run([git, "init", "--quiet"], check=True)
    write_files({".gitignore": link})
    assert plan().code == 0


@pytest.mark.parametrize("path", ["repo", "repo/apps"])
def test_settings_of_another_folder_are_open_unless_the_run_is_isolated(path):
    write_files({"repo/.memqos.yaml": "capacity: 1Gi", "repo/apps/web.yaml": deployment()})

    assert memqos("plan-cgroups", path).code == 3
    assert memqos("plan-cgroups", path, "--isolated").code == 0


@pytest.mark.parametrize(
    ("setting", "code"),
    [
        ("memoryThrottlingFactor: 0.9", 0),
        ("memoryThrottlingFactor: 1.8", 1),
        ("memoryManagerPolicy: Static", 3),  # Another file can have its reservedMemory.
    ],
)
def test_drop_in_of_another_pool_is_checked_as_a_part_of_a_configuration(setting, code):
    write_files({"web.yaml": deployment(), "a.yaml": KUBELET, "b.d/1.conf": KUBELET + setting})

    assert plan("--kubelet-config", "a.yaml").code == code


@pytest.mark.parametrize(
    ("text", "is_open"),
    [
        (KUBELET + "cgroupDriver: systemd", False),
        (KUBELET + "featureGates: {RotateKubeletServerCertificate: true}", False),
        (KUBELET + "systemReserved: {cpu: 500m}", False),
        (KUBELET + "memoryManagerPolicy: None\nmemorySwap: {swapBehavior: NoSwap}", False),
        (KUBELET + "evictionHard: {memory.available: 100Mi, nodefs.available: 5%}", False),
        (TALOS + "config: {maxPods: 200}", False),
        ('{"kubeletconfig": {"maxPods": 200}}', False),
        (KUBELET + "cgroupDriver: cgroupfs", True),
        (KUBELET + "featureGates: {MemoryQoS: true}", True),
        (KUBELET + "featureGates: {MemoryQoS: false}", True),
        (KUBELET + "featureGates: {AllBeta: false}", True),
        (KUBELET + "memoryReservationPolicy: TieredReservation", True),
        (KUBELET + "kubeReserved: {memory: 1Gi}", True),
        (KUBELET + "evictionHard: {nodefs.available: 5%}", True),  # This drops the default.
        (KUBELET + "failSwapOn: false\nmemorySwap: {swapBehavior: LimitedSwap}", True),
        (KUBELET + "singleProcessOOMKill: true", True),
        (KUBELET + "enforceNodeAllocatable: []", True),
        (TALOS + "config: {memoryThrottlingFactor: 0.9}", True),
        (TALOS + "config: {systemReserved: {memory: 512Mi}}", True),
        (TALOS + "config: {systemReserved: {memory: 384Mi}}", True),
        ("kubelet-arg: [system-reserved=memory=1Gi]", True),
        ('{"kubeletconfig": {"memoryThrottlingFactor": 0.9}}', True),
        ('{"kubeletconfig": {"memoryThrottlingFactor": "high"}}', True),
    ],
)
def test_found_kubelet_file_is_open_only_if_it_can_change_the_plan(text, is_open):
    write_files({"web.yaml": deployment(), "node.yaml": text})

    result = plan()

    assert gaps(result) == ({"node.yaml": "unused-kubelet-config"} if is_open else {})
    assert result.code == (3 if is_open else 0)


def test_found_kubelet_file_with_the_named_driver_is_no_gap():
    write_files({"web.yaml": deployment(), "node.yaml": KUBELET + "cgroupDriver: cgroupfs"})

    assert plan("--cgroup-driver", "cgroupfs").code == 0


def test_drop_in_is_no_gap_once_its_directory_is_passed():
    reserved = "reservedMemory: [{numaNode: 0, limits: {memory: 100Mi}}]"
    drop_in = KUBELET + "memoryManagerPolicy: Static"
    write_files({"web.yaml": deployment(), "a.yaml": KUBELET + reserved, "a.d/1.conf": drop_in})

    assert plan("--kubelet-config", "a.yaml", "--kubelet-config", "a.d").code == 0


@pytest.mark.parametrize("start", ['"apiVersion" "v1"', '// Note\n"apiVersion": "v1"'])
def test_broken_json_manifest_is_not_taken_for_a_tools_file(start):
    pod = f'{{{start}, "kind": "Pod", "spec": {{"containers": []}}}}'
    write_files({"web.yaml": deployment(), "pod.json": pod})

    assert plan().code == 3


def test_gitignore_hides_only_what_is_not_committed():
    git = shutil.which("git") or pytest.skip("git is not installed")
    write_files(
        {
            ".gitignore": ".history/\n.k8s/\n",
            ".history/worker.yaml": WORKER,
            ".k8s/worker.yaml": WORKER,
            ".k8s/local.yaml": deployment("512m", "local"),
            ".trees/old/.git": "gitdir: elsewhere",
            ".trees/old/worker.yaml": WORKER,
        }
    )
    subprocess.run([git, "init", "--quiet"], check=True)
    subprocess.run([git, "add", "--force", ".k8s/worker.yaml"], check=True)

    assert errors(plan()) == [("limit-below-page", ".k8s/worker.yaml", 11)]


@pytest.mark.parametrize(
    ("archive", "is_open"), [("dist/db.tar.gz", True), ("shop/charts/db-1.0.0.tgz", False)]
)
def test_packaged_chart_is_open_unless_it_is_a_dependency(archive, is_open):
    write_files({**chart(""), "vendor/db/Chart.yaml": CHART, "vendor/db/A.md": "a" * 10_000})
    Path(archive).parent.mkdir()
    with tarfile.open(archive, "w:gz") as tar:
        tar.add("vendor/db", "db")

    assert gaps(plan()) == ({archive: "packaged-chart"} if is_open else {})


@pytest.mark.parametrize("file", ["shop/prod.yaml", "envs/prod/shop.yaml"])
@pytest.mark.parametrize(
    ("values", "is_open"), [("mode: cluster", True), ("mode: single", False), ("tag: a", False)]
)
def test_values_without_sizes_are_open_if_they_add_a_size(file, values, is_open):
    template = f'{{{{ if eq .Values.mode "cluster" }}}}\n{WORKER}{{{{ end }}}}'
    write_files({**chart(template, "{mode: none, tag: b}"), file: values})

    assert list(gaps(plan())) == [file] * is_open


@pytest.mark.parametrize(
    ("values", "is_open"),
    [
        ("resources: {limits: null}", True),
        ("resources:", True),
        ("resources: {memory: 4Gi}", True),
        ("resources: {limits: {memory: null}}", True),
        ("resources: {limits: {cpu: null}}", False),
        ("resources: {requests: null}", False),
        ("resources: {}", False),
    ],
)
def test_values_are_open_if_they_remove_or_misplace_a_size(values, is_open):
    template = deployment(None, "worker").replace("{}", "{{ toJson .Values.resources }}")
    files = chart(template, "resources: {limits: {memory: 1Gi, cpu: 1}}")
    write_files({**files, "shop/prod.yaml": values})

    assert list(gaps(plan())) == ["shop/prod.yaml"] * is_open


def test_values_for_a_block_that_the_chart_reads_in_a_loop_are_open():
    template = "{{ range .Values.services }}{{ toYaml .resources }}{{ end }}"
    write_files({**chart(template), "a.yaml": f"services: {{api: {{{SIZES}}}}}", "b.yaml": SIZES})

    assert list(gaps(plan())) == ["a.yaml"]


def test_gap_stops_list_killable_only_if_it_must_protect_a_pod():
    write_files({"web.yaml": deployment(), "worker.yaml.j2": deployment(None, "worker")})

    listing = memqos("list-killable", ".")

    assert (listing.code, "worker.yaml.j2" in listing.err) == (0, True)
    assert memqos("list-killable", ".", "--protect", "*/w*").code == 3
    assert memqos("list-killable", ".", "--protect", "*/w*", "--exclude", "*.j2").code == 0


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (["--node-file", "vendor/node.yaml"], 1),
        (["vendor/node.yaml"], 1),
        (["vendor/node.yaml", "--kubelet-version", "1.37"], 0),
        (["--kubelet-version", "1.37", "--diff-version", "1.36"], 0),
        (["--kubelet-version", "1.35", "--diff-version", "1.36"], 0),
        (["--kubelet-version", "1.36", "--diff-version", "1.35"], 1),
    ],
)
def test_helm_gets_the_version_that_is_planned(arguments, code):
    condition = 'semverCompare "<1.36" .Capabilities.KubeVersion.Version'
    node = """
apiVersion: v1
kind: Node
metadata: {name: a}
status: {nodeInfo: {kubeletVersion: v1.35.2-eks-1}}
"""
    template = f"{{{{ if {condition} }}}}\n{WORKER}{{{{ end }}}}"
    write_files({**chart(template), "vendor/node.yaml": node})

    assert plan(*arguments).code == code


@pytest.mark.parametrize("owner", ["db", "shop/charts/db"])
def test_values_of_another_chart_are_not_taken_for_those_of_a_rendered_one(owner):
    files = {"Chart.yaml": CHART, "values-prod.yaml": SIZES}
    write_files({f"{owner}/{name}": text for name, text in files.items()})
    write_files({**chart("", SIZES), "db/templates/a.yaml": '{{ fail "no" }}'})

    assert gaps(plan()) == {}


def test_syntax_error_in_values_is_reported_with_its_line():
    write_files({**chart(""), "a/values.yaml": "resources:\n\tlimits: {memory: 1Gi}\n"})

    (finding,) = (item for item in plan().json["findings"] if item["leavesOpen"])

    assert finding["location"] == {"file": "a/values.yaml", "line": 2}
    assert "tabs" in finding["message"]


def test_syntax_error_in_listed_values_is_the_cause_of_the_failure():
    write_files({**chart("", SIZES), "prod.yaml": "a:\n\tb: 1\n"})
    write_files({".memqos.yaml": "charts: [{path: shop, values: [prod.yaml]}]"})

    result = plan()

    assert result.code == 3
    assert "prod.yaml: line 2" in result.out.replace("document 1: ", "")
