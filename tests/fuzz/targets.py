"""Fuzz targets: every parser, and the commands of the regression cases."""

from __future__ import annotations

import atexit
import json
import os
import re
import shutil
import tempfile
from collections.abc import Callable, Iterable, Sequence
from contextlib import chdir, suppress
from functools import cache, partial
from pathlib import Path
from random import Random
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from memqos import parse_iomem, parse_manifests, parse_oom_config, plan_cgroups
from memqos.adapters.fs.archive import Archive, Listing
from memqos.adapters.fs.inputs import decode_input
from memqos.adapters.oom.reader import read_history
from memqos.adapters.repository.kustomize_loader import KustomizationLoader
from memqos.base import duration, quantity
from memqos.base.subjects import Subject
from memqos.cgroup.listing import table_to_listing
from memqos.cgroup.pressure import parse_pressure
from memqos.cgroup.values import parse_flat, parse_size
from memqos.formats import documents, gojson, log_documents, log_envelope
from memqos.formats.cpu_list import parse_cpu_list
from memqos.formats.documents import parse_documents
from memqos.formats.journal import indent_binary_fields
from memqos.formats.json_stream import JSONStream
from memqos.formats.k0s_logs import unwrap_k0s
from memqos.formats.mountinfo import replaced_mounts
from memqos.formats.talos_sizes import parse_talos_percentage, parse_talos_size
from memqos.kubelet.sources.files import loader as kubelet
from memqos.kubelet.sources.files.node_file import parse_node_file
from memqos.kubelet.sources.flags import conversion as kubelet_flags
from memqos.kubelet.sources.flags.arguments import split_flags
from memqos.kubelet.sources.flags.systemd import parse_unit
from memqos.kubelet.sources.node.command_line import CommandLine, check_flags
from memqos.kubelet.sources.node.snapshot_records import (
    decode_faults,
    decode_file_gates,
    decode_next_start,
    decode_overrides,
)
from memqos.kubelet.sources.settings.effective import effective_config
from memqos.manifests.clients import as_documents, as_node
from memqos.manifests.documents.objects import iterate_containers
from memqos.manifests.node import parse_node
from memqos.manifests.pods.volumes import small_volumes
from memqos.manifests.runtimes.sizes import read_runtime_settings
from memqos.memory_manager.checkpoint.cpu import parse_cpu_state
from memqos.memory_manager.checkpoint.loader import load
from memqos.memory_manager.log_parsing.startup_lines import startup_lines
from memqos.memory_manager.policy.machine import (
    find_logged_machine,
    parse_machine_info,
    parse_mem_total,
    parse_numa_node,
)
from memqos.memory_manager.reports.kubelet_log import explain_startup_log
from memqos.memory_qos.plan.usage.readings import parse_summary
from memqos.oom.action_log import parse_actions
from memqos.oom.recording import replay
from memqos.repository.charts.chart import Chart
from memqos.repository.charts.cluster_needs import follows_lookup
from memqos.repository.charts.contents import ChartContents, Contents
from memqos.repository.charts.keys import deciding_values
from memqos.repository.charts.markers import unread_blocks, unread_defaults
from memqos.repository.downloads.addresses import require_public_name, server_of
from memqos.repository.downloads.index import ONLY_CHART, index_with, read_links
from memqos.repository.downloads.ranges import is_in_range
from memqos.repository.files.errors import classify_rejection
from memqos.repository.kustomizations.fields import (
    is_inline,
    is_leftover_patch,
    is_remote,
    references,
)
from memqos.repository.kustomizations.listing import FolderListing
from memqos.repository.kustomizations.unmatched_patches import (
    UnmatchedPatch,
    patches_without_target,
)
from memqos.repository.outcomes.cache_rules import has_plain_secret, reads_clock
from memqos.repository.releases.flux_artifacts import original_of
from memqos.repository.releases.model import Declaration, OutOfScopeError, Provenance
from memqos.repository.releases.secrets import has_plain_values, secret_text
from memqos.repository.releases.template_patches import can_set_release, effective_part
from memqos.repository.releases.variables import Value, Variables
from memqos.repository.review.other_tools import read_release_file
from memqos.repository.search.helmfile_values import parse_helmfile_values
from memqos.triage.postmortem.report import explain_text
from tests.support.commands.program import memqos
from tests.support.oom.cel_vectors import outcome
from tests.support.oom.expressions import INPUTS, random_case
from tests.support.repository.gitops import SHOP, answered, chart_at, releases_in, repository_files


ROOT = Path(__file__).parents[2]
CASES = ROOT / "tests/data/reports"
#: Cases whose inputs come from real nodes and tools.
FUZZED_CASES = (
    "audit-cgroups/gvisor-pod",
    "audit-cgroups/lxc-node-protection",
    "audit-cgroups/pods-yaml-two-nodes",
    "check-oom-config/nohang-conf",
    "check-oom-config/template-around-oomconfig",
    "check-oom-config/version-in-the-file",
    "derive-tolerance/kubectl-cp-empty-iomem",
    "plan-cgroups/completed-job",
    "plan-cgroups/helm-odd-quantities",
    "plan-cgroups/karpenter-ec2nodeclass",
    "plan-cgroups/operator-resources-unchecked",
    "plan-cgroups/pod-level-resize-infeasible",
    "plan-cgroups/s390x-node-yaml",
    "plan-cgroups/talos-hugepages-are-dropped",
    "plan-cgroups/version-in-config",
    "replay-oom/k0s-worker-recording",
    "validate-checkpoint/aks-kubelet-config",
    "validate-checkpoint/epyc-nps4-eight-nodes",
    "validate-checkpoint/gke-system-config",
    "validate-checkpoint/gnu-tar-of-sysfs",
    "validate-checkpoint/kubelet-journal-json",
)
MAX_SEED_BYTES = 32 * 1024


class Target(NamedTuple):
    """A named function to fuzz, with valid seed inputs."""

    name: str
    run: Callable[[bytes], object]
    seeds: Callable[[], Iterable[bytes]]


@cache
def scratch() -> Path:
    """Create a temporary directory that is removed at exit."""
    directory = Path(tempfile.mkdtemp(prefix="memqos-fuzz-"))
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    return directory


# Targets


def text(parse: Callable[[str], object]) -> Callable[[bytes], object]:
    """Wrap a text parser so that it accepts bytes."""
    return lambda data: parse(data.decode("utf-8", "replace"))


def plain(parse: Callable[[Any], object]) -> Callable[[bytes], object]:
    """Wrap a parser of mappings so that it accepts a YAML stream."""
    return lambda data: [parse(each.data) for each in documents.parse_documents(data, "-")]


def as_file(read: Callable[[str], object]) -> Callable[[bytes], object]:
    """Wrap a file reader so that it accepts bytes."""

    def run(data: bytes) -> None:
        with tempfile.NamedTemporaryFile(dir=scratch()) as file:
            file.write(data)
            file.flush()
            read(file.name)

    return run


def plan_with_peaks(response: str) -> None:
    """Read Prometheus' response, and compare its peaks with the workloads of the seeds."""
    pods = (CASES / "plan-cgroups/former-pod-had-the-peak/apps.yaml").read_text()
    plan_cgroups({"memoryThrottlingFactor": 0.9}, pods=pods, peaks=response).to_dict()


def replay_file(name: str) -> None:
    """Read a recording and run the default policy over it."""
    history = read_history(name)
    if not isinstance(history, tuple):
        list(replay(parse_oom_config(None), history))


def explain_export(data: bytes) -> None:
    """Decode a journal export, and explain the kills in it."""
    explain_text(indent_binary_fields(data).decode("utf-8", "replace"))


def decode_json_log(source: str) -> None:
    """Decode the records of a log, and pass the log to both of its readers."""
    for _, part in log_documents.split_documents(source):
        if not isinstance(part, log_documents.Decoded):
            continue
        for record in log_envelope.unwrap(part.data):
            record.as_klog()
    list(startup_lines(source))
    explain_text(source)


def decode_k0s_log(source: str) -> None:
    """Remove the envelopes of k0s, which must keep the line numbers, and read the log."""
    unwrapped = unwrap_k0s(source)
    assert unwrapped.count("\n") == source.count("\n")
    list(startup_lines(unwrapped))
    explain_text(source)


def load_kustomization(data: bytes) -> None:
    """Follow the references of a kustomization, without running Kustomize."""
    directory = scratch().resolve() / "repository"
    directory.mkdir(exist_ok=True)
    (directory / "kustomization.yaml").write_bytes(data)
    item = KustomizationLoader(str(directory)).load(str(directory))
    assert all(Path(path).is_relative_to(directory) for path in item.inputs.paths)
    if item.problems:
        return
    # These are what Kustomize gets: at first, and after a patch has matched nothing.
    patches = {}
    for source in filter(is_inline, patches_without_target(item.data)):
        patches[source] = parse_documents(source.encode("utf-8", "replace"), "patch")
    unmatched = UnmatchedPatch.from_error(data.decode("utf-8", "replace"))
    unmatched = unmatched or UnmatchedPatch(
        "", "patches", "Pod", "a", "", "Pod.v1.[noGrp]/a.[noNs]"
    )
    rest = unmatched.removed_from(item.data, patches)[0] if isinstance(item.data, dict) else None
    for location, _ in (*references(item.data), *references(rest)):
        assert not is_remote(str(location)), location
        path = Path(os.path.normpath(directory / str(location)))
        assert is_inline(str(location)) or path.is_relative_to(directory), location


def check_releases(data: bytes) -> None:
    """Read the releases in a YAML stream, and check their values as if Helm ignored them."""
    objects = [each.data for each in documents.parse_documents(data, "-")]
    repository = repository_files(chart_at("charts/shop"))
    chart = ChartContents({name: source.encode() for name, source in SHOP.items()})
    with suppress(OutOfScopeError):
        for release in releases_in(
            (each for each in objects if isinstance(each, dict)), repository
        ):
            values = release.merge_values(repository, repository, [])
            answered(unread_blocks(values, chart), lambda _: b"")


def follow_artifacts(data: bytes) -> None:
    """Look for the original of a folder in an artifact, which must be in the repository."""
    bodies = (each.data for each in documents.parse_documents(data, "-"))
    objects = [
        Declaration(body, "-", Provenance("-", "")) for body in bodies if isinstance(body, dict)
    ]
    for deployer in objects:
        if original := original_of("prod", deployer, objects):
            for path in (original.path, *original.copied_folders):
                assert {"", ".", ".."}.isdisjoint(path.split("/"))


def read_other_tools(source: str) -> None:
    """Read text as the file of each tool whose releases memqos only names."""
    for name in ("helmfile.yaml", "fleet.yaml"):
        read_release_file(name, source, "/repo", {"/repo/charts/shop"})


def read_helmfile_values(source: str) -> None:
    """No document may start after the end of its template, or a finding would get a wrong line."""
    for document in parse_helmfile_values("values.yaml.gotmpl", source):
        assert document.line <= len(source.splitlines()) + 1


def chart_with(template: str) -> ChartContents:
    """Return a chart that has a template, and a subchart with the same one."""
    names = ("templates/a.yaml", "charts/db/templates/a.yaml")
    return ChartContents(dict.fromkeys(names, template.encode("utf-8", "replace")))


def blame_lookup(source: str) -> None:
    """Take the first line for Helm's error. Only a chart that calls lookup can fail after it."""
    message, _, template = source.partition("\n")
    chart = Chart("app", "app")
    facts = {Contents(chart): chart_with(template)}
    if follows_lookup(classify_rejection("helm", message), chart, facts):
        assert "lookup" in template


def check_chart_file(name: str, data: bytes) -> None:
    """Look for unread blocks in a chart of which one file is replaced."""
    chart = ChartContents({key: source.encode() for key, source in SHOP.items()} | {name: data})
    answered(
        unread_blocks({"db": {"resources": {"limits": {"memory": "1Gi"}}}}, chart), lambda _: b""
    )
    answered(unread_defaults(chart, [{}]), lambda _: b"")


def read_chart_index(data: bytes) -> None:
    """Find the links of a chart, which must survive the index that Helm gets, and check them."""
    links = read_links(data, "web")
    assert read_links(index_with(links).encode(), ONLY_CHART).keys() <= links.keys()
    for link in links.values():
        check_chart_url(link)


def check_version_range(source: str) -> None:
    """Take the first line for a version. Adding an alternative to a range must not narrow it."""
    version, _, wanted = source[:200].partition("\n")
    assert not is_in_range(version, wanted) or is_in_range(version, f"{wanted}||0.0.1")


def substitute_variables(source: str) -> None:
    """Replace variables. Only one that the repository does not name can be undefined."""
    values = {"SIZE": Value("512Mi"), "EMPTY": Value(""), "SECRET": None}
    result = Variables(values, is_complete=True, is_active=True).substitute(source)
    assert not values.keys() & result.undefined
    assert result.text.count("\n") == source.count("\n")


def read_template_patch(source: str) -> None:
    """Judge a patch. If it can set a release beside a folder, it can beside a chart too."""
    if can_set_release(source, has_releases=False):
        assert effective_part(source)
        assert can_set_release(source, has_releases=True)


def match_glob(source: str) -> None:
    """Take the first line for a glob. A file cannot be both included and excluded by it."""
    glob, _, name = source.partition("\n")
    path = f"{name}.yaml"
    assert not glob or FolderListing(include=glob).selects(path) != FolderListing(
        exclude=glob
    ).selects(path)


def read_secret(data: object) -> None:
    """Read the values in a Secret."""
    if text := secret_text(data, "values.yaml"):
        has_plain_values(text)


def judge_for_cache(content: bytes) -> None:
    """Decide whether a file keeps a run out of the cache. Doubt must never let one in."""
    assert has_plain_secret(content, if_invalid=True) >= has_plain_secret(
        content, if_invalid=False
    )
    reads_clock(content)


def check_chart_url(url: str) -> None:
    """Check a URL. If it is accepted, another parser must find the same host in it."""
    server = server_of(url)
    require_public_name(server)
    assert urlsplit(url).hostname == server.host


def read_runtime_sizes(source: str) -> None:
    """Read a text as a script, a command and each kind of variable. No size may be long."""
    names = ("GOMEMLIMIT", "JAVA_OPTS", "JAVA_TOOL_OPTIONS", "NODE_OPTIONS")
    env = [{"name": name, "value": source} for name in names]
    for command_line in (["sh", "-c", source], source.split(" "), []):
        for size in read_runtime_settings({"env": env, "command": command_line}).sizes:
            assert len(size.option) < 80, size


def evaluate(source: str) -> None:
    """Compile and evaluate text as a trigger and as a ranking."""
    for inputs in INPUTS:
        outcome({**inputs, "expression": source})


def evaluate_generated(data: bytes) -> None:
    """Use the input to seed a random expression, then compile and evaluate the expression."""
    outcome(random_case(Random(data)))


def command(directory: str, arguments: Sequence[str], name: str, data: bytes) -> None:
    """Run a regression command with one file replaced, and check that its outputs agree."""
    case_copy = scratch() / "case"
    shutil.copytree(CASES / directory, case_copy)
    try:
        (case_copy / name).write_bytes(data)
        with chdir(case_copy):
            answers = [memqos(*arguments, "-o", output) for output in ("text", "json", "yaml")]
    finally:
        shutil.rmtree(case_copy)
    for command_output in answers:
        assert "internal error" not in command_output.err, command_output.err
        assert command_output.code in (0, 1, 2, 3), command_output.code
    assert len({command_output.code for command_output in answers}) == 1, [
        command_output.code for command_output in answers
    ]


# Valid seed inputs


def files(*patterns: str) -> Callable[[], Iterable[bytes]]:
    """Use test and example files as seeds."""

    def read() -> Iterable[bytes]:
        for pattern in patterns:
            for path in sorted(ROOT.glob(pattern)):
                if path.is_file():
                    yield path.read_bytes()[:MAX_SEED_BYTES]

    return read


def check_unit(source: str) -> None:
    """Check the flags of a systemd unit, as on a node."""
    if unit := parse_unit(source, [source]):
        check_flags(CommandLine(split_flags(unit.text), {"unit": source}, unit))


def words(*strings: str) -> Callable[[], Iterable[bytes]]:
    """Use literal strings as seeds."""
    return lambda: [each.encode() for each in strings]


def command_output(*arguments: str) -> Callable[[], Iterable[bytes]]:
    """Use the output of a memqos command as a seed."""

    def read() -> Iterable[bytes]:
        with chdir(ROOT):
            yield memqos(*arguments).out.encode()

    return read


def journal_export() -> Iterable[bytes]:
    """Return a journal export with a kill and a binary field as a seed."""
    header = b"__CURSOR=s=1\n__REALTIME_TIMESTAMP=1750000000000000\n_TRANSPORT=kernel\n"
    kill = b"Out of memory: Killed process 7 (app) total-vm:8kB, anon-rss:4kB, file-rss:0kB"
    value = b"Mem-Info:\nactive_anon:1 inactive_anon:2\n\nMESSAGE=" + kill
    binary = b"MESSAGE\n" + len(value).to_bytes(8, "little") + value
    yield b"".join(header + field + b"\n\n" for field in (binary, b"MESSAGE=" + kill))


def expressions() -> Iterable[bytes]:
    """Use the expressions in the vectors as seeds."""
    vectors = (ROOT / "tests/data/vectors/cel.json").read_text(encoding="utf-8")
    return {
        json.loads(each).encode() for each in re.findall(r'"expr\w*": *("[^\n]*?[^\\]")', vectors)
    }


def commands() -> Iterable[Target]:
    """Create a target for each command and input file of the regression cases."""
    for case in FUZZED_CASES:
        path = CASES / case / "case.json"
        for step in json.loads(path.read_text(encoding="utf-8"))["steps"]:
            run = [word for word in step["run"] if word not in ("-o", "json", "yaml")]
            for name in run:
                if (path.parent / name).is_file() and not name.endswith(".gz"):
                    directory = f"{path.parent.name}/{name}"
                    yield Target(
                        f"{run[0]}:{directory}",
                        partial(command, case, run, name),
                        files(f"tests/data/reports/{case}/{name}"),
                    )


NODES = "examples/nodes/*/"
TARGETS = (
    Target(
        "quantity", text(quantity.parse_exact_quantity), words("1Gi", "0.1n", "1E3", "12e6", "-5m")
    ),
    Target("duration", text(duration.parse_duration), words("1h2m3.5s", "100ms", "-1us", "0")),
    Target("size", text(parse_size), words("max\n", "4096\n")),
    Target("flat", text(parse_flat), words("low 0\nhigh 12\n", "populated 1\n")),
    Target(
        "cgroup-table",
        text(table_to_listing),
        files("tests/data/inputs/oom/talosctl-cgroups.txt"),
    ),
    Target(
        "pressure",
        text(parse_pressure),
        words(
            "some avg10=0.00 avg60=1.50 avg300=0.00 total=7\n"
            "full avg10=0.00 avg60=1.50 avg300=0.00 total=1\n"
        ),
    ),
    Target(
        "peaks",
        text(plan_with_peaks),
        files("tests/data/reports/plan-cgroups/former-pod-had-the-peak/p*.json"),
    ),
    Target("summary", plain(parse_summary), files("tests/data/usage/summary.json")),
    Target(
        "chart-index",
        read_chart_index,
        words(
            "apiVersion: v1\nentries:\n  db:\n  - &db {version: 1.0.0, urls: [db.tgz]}\n  web:\n"
            "  - version: 1.10\n    urls:\n    - https://a.example/web.tgz\ngenerated: now\n",
            "entries:\n  db: [&a {version: 1.0.0, urls: [oci://a.example/b:1]}]\n  web: [*a]\n",
            '{"entries": {"web": [{"version": "1.0.0", "urls": ["https://a.example/a"]}]}}',
        ),
    ),
    Target(
        "chart-url",
        text(check_chart_url),
        words("https://a:b@charts.example.com:8443/stable?c=1", "oci://[2600::1]:5000/charts"),
    ),
    Target(
        "version-range",
        text(check_version_range),
        words(
            "v1.2.3+a\n>= 1.2, <2 || ^0.3.x", "1.0.0-rc.1\n1.0.0-0 - 1.4", "0.2.1\n~0.2 !=0.2.0"
        ),
    ),
    Target(
        "template-patch",
        text(read_template_patch),
        words(
            "{{- if .a }}\nspec:\n  syncPolicy: {}\n  {{- toYaml .b | nindent 2 }}\n{{- end }}",
            "spec:\n  sources:\n  - path: {{ .a }}\n    kustomize:\n      images: []",
        ),
    ),
    Target("argo-glob", text(match_glob), words("{*/a,b[!c-d]?\\*}.yaml\nx/a")),
    Target(
        "secret-values",
        plain(read_secret),
        words("data: {values.yaml: YTogMUdp}\n---\nstringData: {values.yaml: 'a: ENC[b]'}"),
    ),
    Target(
        "cache-rules",
        judge_for_cache,
        words(
            "kind: Secret\ndata: {a: 'ENC[b]'}\n---\nsecretGenerator: [{literals: [a=b]}]",
            'patch: "{kind: Secret, stringData: {a: b}}"\ndate: "{{ now }}"',
        ),
    ),
    Target(
        "flux-variables",
        text(substitute_variables),
        words(
            "memory: ${SIZE}\nvalue: '${EMPTY:=${OTHER:-1Gi}}'\na: $${SECRET}",
            "a: ${SIZE:1:2} ${SIZE//Mi/Gi} ${SIZE^^} ${NONE} ${SECRET%a}",
        ),
    ),
    Target(
        "runtime-sizes",
        text(read_runtime_sizes),
        words(
            "1.5Gi",
            '-Xms512 -Xmx3Gi -XX:MaxRAMPercentage=89.9 -Da="b c" $(GOMEMLIMIT)',
            "if a; then export A='-Xmx1g'; fi # b\ncat <<E\nc\nE\nexec java $A -Xmx$((1))m 2>&1",
            "env A=b tini -- node -r a --max-old-space-size=2G a.js",
        ),
    ),
    Target(
        "volumes",
        plain(lambda data: list(small_volumes(data, "$"))),
        words("- {name: shm, emptyDir: {medium: Memory, sizeLimit: 512m}}"),
    ),
    Target(
        "mountinfo",
        text(lambda table: replaced_mounts(table, "/host", is_whole_node=False)),
        words("4 3 8:1 /etc/a\\040b//deleted /host/etc/a\\040b ro - ext4 /dev/sda1 rw\n"),
    ),
    Target("iomem", text(parse_iomem), files(f"{NODES}proc/iomem")),
    Target("meminfo", text(parse_mem_total), files(f"{NODES}proc/meminfo")),
    Target(
        "node-meminfo",
        text(lambda source: parse_numa_node(0, source, None)),
        files(f"{NODES}sys/devices/system/node/node0/meminfo"),
    ),
    Target(
        "logged-machine",
        text(find_logged_machine),
        words(
            "Machine: {MemoryCapacity:9 MachineID:a Topology:[{Id:0 Memory:9 HugePages:[{PageSize:"
            "2048 NumPages:0}] Cores:[{Id:0}]}]}"
        ),
    ),
    Target(
        "gzip",
        lambda data: decode_input(data, "input", limit=1 << 20),
        files("tests/data/reports/*/*/node.tar.gz"),
    ),
    Target(
        "json-items",
        text(lambda value: list(JSONStream("", value).items())),
        words('{"a": [1.5, true, "\\u00e9"]},\n{"b": null}]'),
    ),
    Target("json", gojson.parse, files(f"{NODES}var/lib/kubelet/memory_manager_state")),
    Target(
        "checkpoint",
        lambda data: [load(data, minor_version=minor) for minor in (35, 36, 37)],
        files(
            f"{NODES}var/lib/kubelet/memory_manager_state",
            "tests/data/inputs/memory-manager/*state.json",
        ),
    ),
    Target("subject", text(Subject.parse), words("Deployment/shop/web#2@prod/web.yaml")),
    Target("talos-size", text(parse_talos_size), words("2GiB", "1.5 gb", "-1,024")),
    Target("talos-percentage", text(parse_talos_percentage), words("75%", "-62.5%")),
    Target("cpu-list", text(parse_cpu_list), words("0-3,8", "0", "0-8191,1-2")),
    Target(
        "cpu-state",
        lambda data: [parse_cpu_state(data, minor_version) for minor_version in (36, 37)],
        words(
            '{"policyName":"static","defaultCpuSet":"0-3","entries":{"a":{"app":"4"}},'
            '"podEntries":{"a":{"cpuSet":"4-5"}},"checksum":1}',
            r'{"data":"{\"policyName\":\"static\",\"defaultCpuSet\":\"0-3\"}","dataChecksum":1}',
        ),
    ),
    Target(
        "machine-info",
        plain(parse_machine_info),
        files("tests/data/inputs/memory-manager/*machine.json"),
    ),
    Target(
        "node-file",
        lambda data: effective_config(
            parse_node_file(data, "-", is_drop_in=len(data) % 2 == 0), "-"
        ),
        files(f"{NODES}var/lib/kubelet/config.yaml", "tests/data/inputs/*/kubelet*"),
    ),
    Target(
        "faults",
        lambda data: decode_faults(data, "record"),
        words(
            '{"main": [{"file": "/a", "line": 3, "field": "port", "problem": "b", "fix": "c", '
            '"firstMinor": 34, "hidesSettings": false}]}'
        ),
    ),
    Target(
        "file-gates",
        lambda data: decode_file_gates(data, "record"),
        words('{"fileGates": [{"MemoryManager": false}, {"MemoryQoS": true}]}'),
    ),
    Target(
        "edited-flag",
        plain(decode_next_start),
        words(
            '{"isWhole": false, "missingFile": "/b", "edits": '
            '[{"flag": "kube-reserved", "values": ["memory=1Gi"], "file": "/a", "line": 3}]}'
        ),
    ),
    Target(
        "overrides",
        lambda data: effective_config(decode_overrides(data, "record").merge(None), "record"),
        words(
            '{"flags": {"featureGates": {"MemoryQoS": true}}, "showsFlags": true, '
            '"dropIns": [{"evictionHard": {"memory.available": "1Gi"}}]}'
        ),
    ),
    Target(
        "node",
        plain(parse_node),
        files("tests/data/inputs/memory-qos/node*", "tests/data/reports/*/*/node.[jy]*"),
    ),
    Target(
        "kubelet-log",
        text(lambda source: explain_startup_log(source, None)),
        files("tests/data/inputs/memory-manager/*.log", "tests/data/inputs/memory-manager/*.txt"),
    ),
    Target(
        "kernel-log",
        text(explain_text),
        files("tests/data/inputs/oom/dmesg*", "tests/data/oom-logs/*"),
    ),
    Target(
        "json-log",
        text(decode_json_log),
        files(
            "tests/data/inputs/memory-manager/journal.json",
            "tests/data/reports/*/probe-output-is-not-a-log-line/[ep]*.json",
        ),
    ),
    Target(
        "k0s-log",
        text(decode_k0s_log),
        files(
            "tests/data/inputs/real-k0s/*.log",
            "tests/data/reports/*/k0s-journal-hides-the-drift/journal.log",
        ),
    ),
    Target("journal-export", explain_export, journal_export),
    Target(
        "oom-objects",
        text(explain_text),
        files(
            "tests/data/reports/explain-oom/*/pod*.json",
            "tests/data/reports/explain-oom/*/events.json",
            "tests/data/reports/explain-oom/*/actions.yaml",
        ),
    ),
    Target(
        "kustomization",
        load_kustomization,
        words(
            "resources: [a.yaml, ../base, 'https://example.com/a']\ncomponents: [.]\n"
            "patches: [{path: b.yaml, target: {kind: Pod}}, {patch: 'kind: Pod'}]\n"
            "secretGenerator: [{files: [key=c], envs: [d]}]\n"
            "transformers: ['{kind: PatchTransformer, path: e.yaml}']\n",
            "bases: [github.com/a]\nconfigMapGenerator: [{name: a, files: ['k=http://a/b', c]}]\n"
            "generators: ['{apiVersion: viaduct.ai/v1, kind: ksops, files: [\"kind: Secret\"]}']\n"
            "replacements: [{targets: [{fieldPaths: [metadata.name]}]}]\n",
            "patchesStrategicMerge: [&p '{apiVersion: v1, kind: Pod, metadata: {name: a}}']\n"
            "patches: [{patch: *p}]\n# accumulation of path 'a': no matches for Id a/b.[noNs];\n",
            "patches: [{path: 'a: b/../c'}]\npatchesStrategicMerge: ['{a/../b', \"a\\n/..\"]\n",
        ),
    ),
    Target(
        "patch",
        plain(lambda data: (is_leftover_patch(data), list(iterate_containers(data)))),
        files("examples/ci/pods.yaml"),
    ),
    Target(
        "client-objects",
        plain(lambda data: isinstance(data, dict) and (as_documents(data, "pods"), as_node(data))),
        files("examples/ci/pods.yaml", "tests/data/inputs/memory-qos/node*"),
    ),
    Target(
        "kubelet-config",
        lambda data: effective_config(kubelet.parse_fragment(data, "-"), "-"),
        files(
            f"{NODES}var/lib/kubelet/config.yaml",
            "tests/data/inputs/*/kubelet*",
            "tests/data/inputs/*/configz.json",
            "tests/data/inputs/node-setups/*",
            "tests/data/reports/*/talos-1-15-*/*.yaml",
        ),
    ),
    Target(
        "flags",
        text(lambda source: kubelet_flags.parse_flags(split_flags(source))),
        words("--system-reserved=memory=1Gi --feature-gates=MemoryQoS=true --v 2 --config /x"),
    ),
    Target(
        "command-line",
        text(check_unit),
        words("ExecStart=/bin/kubelet --kube-reserved=cpu:1,memory=1Gi --fail-swap-on false $A"),
    ),
    Target(
        "manifests",
        text(parse_manifests),
        files(
            "tests/data/manifests/*", "examples/ci/pods.yaml", "tests/data/inputs/memory-qos/pod*"
        ),
    ),
    Target(
        "policies-and-deployers",
        text(parse_manifests),
        files(
            "tests/data/reports/plan-cgroups/pod-above-resource-quota/all.yaml",
            "examples/kubernetes/base/namespace.yaml",
            "tests/data/reports/list-killable/*-removes-limit/*.yaml",
            "tests/data/reports/plan-cgroups/cpu-typo-not-named/app.yaml",
        ),
    ),
    Target(
        "template-references",
        text(lambda source: chart_with(source).references),
        files("tests/data/reports/plan-cgroups/chart-adds-*/chart/templates/*"),
    ),
    Target(
        "chart-keys",
        text(lambda source: list(deciding_values(chart_with(source), {"a": True}))),
        words("{{ if .Values.a }}containers:{{ else with $b := .c }}memory: 1{{ end }}"),
    ),
    Target(
        "chart-lookup",
        text(blame_lookup),
        words(
            "execution error at (app/templates/a.yaml:1:3): no b\n"
            '{{ include "a" . }}\n'
            '{{ define "a" }}{{ lookup "v1" }}{{ fail (printf "no %s\\n" .b) }}{{ end }}'
        ),
    ),
    Target("artifacts", follow_artifacts, files("tests/data/inputs/artifacts.yaml")),
    Target(
        "helmfile-values",
        text(read_helmfile_values),
        words(
            "host: {{ .Values.host }}\nresources:\n  limits:\n    memory: 1Gi",
            "{{/* a\n*/}}{{ if .A }}\nlimits: {memory: {{ .B }}}\n{{- end }}",
        ),
    ),
    Target(
        "other-tools",
        text(read_other_tools),
        words(
            "templates: {a: {chart: charts/shop}}\nreleases: [{inherit: [{template: a}]}]",
            "releases:\n{{ if .A }}\n- chart: ./a\n  set: [{name: limits.memory}]\n{{ end }}",
            "helm: {chart: a}\ntargetCustomizations: [{helm: {values: {limits: {memory: 1}}}}]",
        ),
    ),
    Target("releases", check_releases, files("tests/data/inputs/releases/*")),
    Target(
        "chart-dependencies",
        partial(check_chart_file, "Chart.yaml"),
        words("dependencies: [{name: a, alias: db, condition: 'a.b,c', tags: [d], version: 1}]"),
    ),
    Target("chart-defaults", partial(check_chart_file, "values.yaml"), words(SHOP["values.yaml"])),
    Target(
        "chart-schema",
        partial(check_chart_file, "values.schema.json"),
        words(
            '{"patternProperties": {".": {"$ref": "#/$defs/a"}}, "$defs": {"a": '
            '{"anyOf": [{"properties": {"resources": {}}}, {"items": {"$ref": "#/$defs/a"}}]}}}'
        ),
    ),
    Target("oom-config", parse_oom_config, files("tests/data/inputs/oom/config*")),
    Target("actions", parse_actions, files("tests/data/inputs/oom/oomactions.yaml")),
    Target("recording", as_file(replay_file), files("tests/data/inputs/oom/recording*")),
    Target("archive", as_file(Archive), files("tests/data/reports/*/*/node.tar.gz")),
    Target("listing", text(partial(Listing, "-")), words("./kubepods/memory.max:4096\n")),
    Target("expression", text(evaluate), expressions),
    Target("generated-cel", evaluate_generated, words("")),
    *commands(),
)
