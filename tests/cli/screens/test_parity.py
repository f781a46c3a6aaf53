"""Given the same facts, each public check has the result and the advice of its command."""

import json
import re
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import ANY

import pytest
from attrs import evolve

from memqos import Report, audit_cgroups, parse_quantity, plan_cgroups, validate_checkpoint
from memqos.adapters import audit_node, read_cgroups, read_validation_input
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.audit import prepare_audit
from memqos.adapters.node.checkpoint.reader import InputOverrides, read_node_inputs
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.base.versions import NEWEST_KUBELET, parse_version_argument
from memqos.errors import MemqosError
from memqos.kubelet.sources.settings.overrides import is_drop_in
from memqos.manifests.node import NodeFacts
from memqos.reporting.advice import KUBELET_CONFIGURATION
from memqos.reporting.findings import Note
from tests.support.commands.cases import CASES, case_directories, load_case
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.memory_manager.nodes import HEAD


pytestmark = pytest.mark.usefixtures("workstation")

KUBELET = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
OPENSHIFT = {"authentication": {"x509": {"clientCAFile": "/etc/kubernetes/kubelet-ca.crt"}}}
RESERVED = {
    "kubeReserved": {"memory": "1Gi"},
    "systemReserved": {"memory": "1Gi"},
    "evictionHard": {"memory.available": "100Mi"},
}
SETTINGS: dict[str, dict[str, Any]] = {
    "factor": {"memoryThrottlingFactor": 1.5},
    "low": {"memoryThrottlingFactor": 0.5},
    "static": {"memoryManagerPolicy": "Static", **RESERVED},
    "undecodable": {"maxPods": "many"},
}
SNAPSHOT = EXAMPLES / "worker-1/before.tar.gz"


def configurations(settings: dict[str, Any]) -> dict[str, Any]:
    """Return the settings in the format of each platform."""
    return {
        "upstream": KUBELET | settings,
        "openshift-node": KUBELET | OPENSHIFT | settings,
        "openshift-pool": {
            "apiVersion": "machineconfiguration.openshift.io/v1",
            "kind": "KubeletConfig",
            "spec": {"kubeletConfig": settings},
        },
        "eks": {
            "apiVersion": "node.eks.aws/v1alpha1",
            "kind": "NodeConfig",
            "spec": {"kubelet": {"config": settings}},
        },
        "talos": {
            "version": "v1alpha1",
            "machine": {"type": "worker", "kubelet": {"extraConfig": settings}},
        },
    }


def build_parser() -> ArgumentParser:
    """Return a parser for the options whose facts a function can take."""
    parser = ArgumentParser(allow_abbrev=False, add_help=False)
    parser.add_argument("command")
    parser.add_argument("paths", nargs="*")
    for option in ("-f", "--kubelet-config", "--fail-on"):
        parser.add_argument(option, action="append", default=[])
    for option in ("--root", "--capacity", "--kubelet-version", "--machine-info", "-o"):
        parser.add_argument(option)
    for option in ("--allow-empty", "--no-ignores", "--replicas", "--rollback", "-v"):
        parser.add_argument(option, action="store_true")
    return parser


PARSER = build_parser()


def read(names: list[str]) -> str | None:
    return Path(names[0]).read_text(errors="replace") if names else None


def reader(options: Namespace) -> KubeletReader:
    version = options.kubelet_version and parse_version_argument(options.kubelet_version)
    return KubeletReader(open_host(root_of(options)), options.kubelet_config, version=version)


def root_of(options: Namespace) -> str:
    return options.root or next(iter(options.paths), "/")


def plan(options: Namespace) -> Report:
    pods = read(options.paths + options.f)
    return plan_cgroups(
        read(options.kubelet_config),
        NodeFacts(capacity_bytes=options.capacity and parse_quantity(options.capacity)),
        pods,
        kubelet_version=options.kubelet_version,
        colocated=options.replicas,
        allow_empty=options.allow_empty,
        use_ignores=not options.no_ignores,
    ).report


def audit(options: Namespace) -> Report:
    node = prepare_audit(open_host(root_of(options)), reader(options)).inputs
    return audit_cgroups(
        node.tree,
        node.config,
        node.node,
        read(options.f),
        rollback=options.rollback,
        resets=options.v,
        use_ignores=not options.no_ignores,
        names=None if options.f else node.names,
        assignments=node.assignments,
    ).report


def validate(options: Namespace) -> Report:
    files = InputOverrides(machine_info=options.machine_info)
    node = read_node_inputs(open_host(root_of(options)), reader(options), files)
    return validate_checkpoint(node.require_validation()).report


FUNCTIONS = {"plan-cgroups": plan, "audit-cgroups": audit, "validate-checkpoint": validate}


def has_same_facts(arguments: list[str], directory: Path) -> bool:
    """Return whether a function can take everything that a command reads."""
    if arguments[0] not in FUNCTIONS or (directory / ".memqos.yaml").exists():
        return False
    options, others = PARSER.parse_known_args(arguments)

    def is_one_text(names: list[str]) -> bool:
        return len(names) <= 1 and all((directory / name).is_file() for name in names)

    if others or "=" in (options.capacity or ""):
        return False
    configs = options.kubelet_config
    if not is_one_text(configs) or any(is_drop_in(name, ()) for name in configs):
        return False  # Only a command knows which file sets a field, and which is a drop-in.
    if options.command == "plan-cgroups":  # With a root, it also reads the usage and NUMA nodes.
        return not options.root and is_one_text(options.paths + options.f)
    if options.command == "audit-cgroups":
        return root_of(options) != "/" and not options.capacity and is_one_text(options.f)
    return not options.paths  # It can be a log.


def regression_steps() -> Iterator[Any]:
    for directory in case_directories():
        for index, step in enumerate(load_case(directory).steps):
            if step.exit != 2 and not step.stdin and has_same_facts(step.run, directory):
                name = f"{directory.relative_to(CASES)}-{index}"
                yield pytest.param(directory, step.run, id=name)


def answer(document: Any) -> Any:
    """Reduce a report to its status, and to the code, edits and cautions of each finding."""
    findings = [
        (item["code"], item["severity"], edits(item["advice"]), item["advice"]["sideEffects"])
        for item in sorted(document["findings"], key=lambda item: item["code"])
    ]
    return document["status"], findings


def edits(advice: Any) -> list[Any]:
    """List the changed fields. Only a command can know the name of a file."""
    changes = []
    for step in advice["steps"]:
        is_file = re.search(
            r"\.(ya?ml|json|conf|env|flags|txt|new)$|^the node's kubelet", step["place"] or ""
        )
        for name, value in (step["fields"] or {}).items():
            changes.append((name, value, ANY if is_file else step["place"]))
    return sorted(changes, key=lambda change: change[0])


def check_parity(*arguments: str) -> Report:
    """Assert that a command and its function agree, and return the function's report."""
    options = PARSER.parse_args(arguments)
    try:
        report = FUNCTIONS[options.command](options)
    except MemqosError as error:
        report = Report(unchecked=[Note.from_error(error)])
    fail_on = [name for names in options.fail_on for name in names.split(",")]
    printed = json.loads(memqos(*arguments, "-o", "json").out)
    assert answer(report.to_dict(fail_on)) == answer(printed)
    return report


@pytest.mark.sweep(keep=12)
@pytest.mark.parametrize(("directory", "arguments"), list(regression_steps()))
def test_function_agrees_with_its_command_on_a_regression_case(
    directory: Path, arguments: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(directory)
    check_parity(*arguments)


@pytest.mark.parametrize("command", ["plan-cgroups --capacity=16Gi", "validate-checkpoint"])
@pytest.mark.parametrize("platform", configurations({}))
@pytest.mark.parametrize("settings", SETTINGS)
def test_function_agrees_with_its_command_on_a_platform(
    command: str, platform: str, settings: str, tmp_path: Path
) -> None:
    file = tmp_path / "kubelet.yaml"
    file.write_text(json.dumps(configurations(SETTINGS[settings])[platform]))
    report = check_parity(*command.split(), f"--kubelet-config={file}", "--kubelet-version=1.37")
    assert bool(report.failures()) is (settings != "low")


@pytest.mark.parametrize(
    ("platform", "place", "caution"),
    [
        ("openshift-node", "pool's KubeletConfig", "reboot each affected node"),
        ("openshift-pool", "pool's KubeletConfig", "reboot each affected node"),
        ("eks", "spec.kubelet.config", "new user data"),
        ("talos", "machine configuration", "will append"),
    ],
)
def test_function_names_the_place_and_the_caution_of_a_platform(
    platform: str, place: str, caution: str
) -> None:
    config = configurations(SETTINGS["static"])[platform]
    for result in (plan_cgroups(config), audit_cgroups(read_cgroups(SNAPSHOT), config)):
        (advice,) = (item.advice for item in result.report.findings if item.prevents_startup)
        (edit,) = advice.edits
        assert place in edit.target
        assert caution in str(advice.steps if platform == "talos" else advice.side_effects)
        # OpenShift can size systemReserved for each node, unless the pool already sets it.
        assert ("systemReserved" in edit.fields) is (platform == "openshift-node")


@pytest.mark.parametrize(
    ("fields", "flag", "as_flags"),
    [
        ("topologyManagerScope: pod", "--topology-manager-scope=Pod", [True]),
        ("topologyManagerScope: Pod", "--fail-swap-on=false", [False]),
        ("maxPods: 9", "--feature-gates=MemoryQOS=true", [True]),
        # kubelet merges the gates of the file with those of the flag.
        ("featureGates: {MemoryQOS: true}", "--feature-gates=QOSReserved=false", [False, True]),
    ],
)
def test_each_function_edits_the_source_that_decides_the_value(
    fields: str, flag: str, as_flags: list[bool], tmp_path: Path
) -> None:
    files = [tmp_path / "kubelet.yaml", tmp_path / "flags.txt"]
    files[0].write_text(HEAD + fields)
    files[1].write_text(flag)
    config = KubeletReader(None, files).config
    reports = (
        check_parity("validate-checkpoint", *(f"--kubelet-config={file}" for file in files)),
        plan_cgroups(config).report,
        audit_cgroups(read_cgroups(SNAPSHOT), config).report,
    )
    for report in reports:
        (advice,) = (item.advice for item in report.findings if item.prevents_startup)
        assert [edit.as_flags for edit in advice.edits] == as_flags


@pytest.mark.parametrize("command", ["plan-cgroups", "validate-checkpoint"])
@pytest.mark.parametrize(
    ("text", "place"),
    [
        (
            (
                "apiVersion: node.eks.aws/v1alpha1\nkind: NodeConfig\n"
                "spec: {kubelet: {flags: [--topology-manager-scope=Pod]}}"
            ),
            "spec.kubelet.flags",
        ),
        (
            (
                "version: v1alpha1\n"
                "machine: {type: worker, kubelet: {extraArgs: {topology-manager-scope: Pod}}}"
            ),
            "machine configuration",
        ),
    ],
    ids=["eks", "talos"],
)
def test_flag_is_edited_in_the_platform_that_sets_it(
    command: str, text: str, place: str, tmp_path: Path
) -> None:
    file = tmp_path / "pool.yaml"
    file.write_text(text)
    (finding,) = check_parity(command, f"--kubelet-config={file}").failures()
    (edit,) = finding.advice.edits
    assert edit.as_flags
    assert place in edit.target


@pytest.mark.parametrize(
    ("installed", "status"), [(37, "UNKNOWN"), (NEWEST_KUBELET + 1, "OK")], ids=["upgrade", "same"]
)
def test_plan_is_unknown_if_an_upgrade_may_remove_a_gate(
    installed: int, status: str, tmp_path: Path
) -> None:
    config, version = KUBELET | {"featureGates": {"MemoryQoS": True}}, f"1.{NEWEST_KUBELET + 1}"
    node = {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": "worker"},
        "status": {"nodeInfo": {"kubeletVersion": f"v1.{installed}.2"}},
    }
    (tmp_path / "kubelet.json").write_text(json.dumps(config))
    (tmp_path / "node.json").write_text(json.dumps(node))
    options = [f"--kubelet-config={tmp_path}/kubelet.json", f"--kubelet-version={version}"]
    in_manifests = check_parity("plan-cgroups", f"{tmp_path}/node.json", "--allow-empty", *options)
    as_argument = plan_cgroups(config, node, kubelet_version=version).report
    printed = memqos("plan-cgroups", f"--node-file={tmp_path}/node.json", *options, "-o", "json")
    assert in_manifests.status() == as_argument.status() == printed.json["status"] == status


def test_plan_notes_an_annotation_that_matches_nothing(tmp_path: Path) -> None:
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "web", "annotations": {"memqos/ignore": "request-below-page: old"}},
        "spec": {"containers": [{"name": "app", "resources": {"requests": {"memory": "1Gi"}}}]},
    }
    file = tmp_path / "pod.json"
    file.write_text(json.dumps(pod))
    notes = plan_cgroups(None, pods=pod).to_dict()["notes"]
    assert "request-below-page on Pod/default/web matches no finding" in str(notes)
    assert notes == memqos("plan-cgroups", file, "-o", "json").json["notes"]


def test_reset_starts_with_a_check_of_the_flags_that_were_not_seen() -> None:
    inputs = read_validation_input(EXAMPLES / "before-reboot")
    (finding,) = validate_checkpoint(evolve(inputs, config=HEAD)).report.failures()
    assert "--memory-manager-policy" in finding.advice.steps[0].description


def test_diff_places_each_fix_in_the_configuration_that_has_the_error(tmp_path: Path) -> None:
    current, proposed = tmp_path / "flags.txt", tmp_path / "kubelet.yaml"
    current.write_text("--topology-manager-scope=Pod")
    proposed.write_text(f"{HEAD}topologyManagerScope: Pod")
    result = memqos("plan-cgroups", "--kubelet-config", current, "--diff", proposed, "-o", "json")
    places = [item["advice"]["place"] for item in result.json["findings"]]
    assert places == ["kubelet's flags", KUBELET_CONFIGURATION]


@pytest.mark.parametrize("use_ignores", [True, False])
def test_audit_honors_an_annotation_unless_told_not_to(use_ignores: bool, tmp_path: Path) -> None:
    pods, file = json.loads((EXAMPLES / "worker-1/pods.json").read_text()), tmp_path / "pods.json"
    for pod in pods["items"]:
        pod["metadata"]["annotations"]["memqos/ignore"] = "min-equals-max: accepted"
    file.write_text(json.dumps(pods))
    options = ["--fail-on=min-equals-max", *([] if use_ignores else ["--no-ignores"])]
    reports = (
        check_parity("audit-cgroups", str(SNAPSHOT), "-f", str(file), *options),
        audit_node(SNAPSHOT, pods=pods, use_ignores=use_ignores).report,
    )
    for report in reports:
        assert any(item.code == "min-equals-max" for item in report.suppressed) is use_ignores
        assert any("min-equals-max" in item.codes for item in report.findings) is not use_ignores
