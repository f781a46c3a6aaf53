"""explain-oom: real logs, and the forms in which people paste them."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

from memqos.errors import InputError
from memqos.oom.postmortem.causes import KillCause, explain_kills
from tests.support.program import memqos


REPORTS = Path(__file__).parents[2] / "data/reports/oom"
UID = "5f0c9a1e-0002-4b6d-9c3a-0d2e6f7a0002"
ID = "0201" * 16
POD = f"/kubepods/burstable/pod{UID}"
MIB = 1024**2


def event(limited: str | None, cgroup: str = f"{POD}/{ID}", kind: str = "MEMCG") -> list[str]:
    """Return what the kernel writes about a kill."""
    whose = "global_oom" if limited is None else f"oom_memcg={limited}"
    return [
        "java invoked oom-killer: gfp_mask=0xcc0(GFP_KERNEL), order=0, oom_score_adj=984",
        "memory: usage 524288kB, limit 524288kB, failcnt 3214",
        "swap: usage 0kB, limit 0kB, failcnt 0",
        f"Memory cgroup stats for {limited}:",
        f"anon {500 * MIB}",
        f"file {2 * MIB}",
        f"shmem {MIB}",
        (
            f"oom-kill:constraint=CONSTRAINT_{kind},nodemask=(null),cpuset=x,mems_allowed=1,"
            f"{whose},task_memcg={cgroup},task=java,pid=7,uid=0"
        ),
        (
            "Memory cgroup out of memory: Killed process 7 (java) total-vm:9kB, anon-rss:511800kB,"
            " file-rss:100kB, shmem-rss:0kB, UID:0 pgtables:1kB oom_score_adj:984"
        ),
    ]


def test_real_logs() -> None:
    """A pod's limit with memory.oom.group, one without, and a node that ran out."""
    first, second = memqos("explain-oom", REPORTS / "dmesg-pod-limit", "-o", "json").json["kills"]
    assert (first["when"], first["cause"], first["pod"]) == ("5.633240", "pod-limit", UID)
    assert [process["pid"] for process in first["processes"]] == [181, 180]
    assert first["processes"][0]["anon"] == 253184 * 1024
    assert (first["group"], second["group"]) == (True, False)
    (node,) = memqos("explain-oom", REPORTS / "dmesg-node", "-o", "json").json["kills"]
    assert (node["cause"], node["limitedCgroup"]) == ("node", None)
    assert node["processes"][0]["oomScoreAdj"] == 1000
    assert "requests.memory" in node["next"]
    text = memqos("explain-oom", REPORTS / "dmesg-node").out
    assert "the node ran out of memory" in text


@pytest.mark.parametrize(
    ("lines", "cause", "next_step"),
    [
        (event(f"{POD}/{ID}"), "container-limit", "resources.limits.memory"),
        (event(POD), "pod-limit", "resources.limits.memory"),
        (event(f"{POD}/crio-{ID}.scope/container"), "container-limit", "limits.memory"),
        (event(f"{POD}/{ID}/docker/0909"), "other-limit", f"limit of {POD}/{ID}/docker/0909"),
        (event("/kubepods"), "pods-limit", "resources.requests.memory"),
        (event("/kubepods/burstable"), "pods-limit", "resources.requests.memory"),
        (event("/system.slice/a.service", "/system.slice/a.service"), "other-limit", "MemoryMax="),
        (event(None, kind="NONE"), "node", "resources.requests.memory"),
        (event(None, "/system.slice/a.service", "NONE"), "node", "OOMScoreAdjust="),
        (
            [f"Task in {POD}/{ID} killed as a result of limit of {POD}/{ID}"],  # before 4.19
            "container-limit",
            "resources.limits.memory",
        ),
        (
            ['[talos] Sending SIGKILL to cgroup {"cgroup": "/sys/fs/cgroup/kubepods/podx"}'],
            "oom-handler",
            "memqos replay-oom -",
        ),
        (
            [
                (
                    'I0601 1 eviction.go:6] "Eviction manager: pod is evicted successfully" '
                    'pod="default/web"'
                )
            ],
            "eviction",
            "resources.requests.memory",
        ),
    ],
)
def test_causes(lines: list[str], cause: str, next_step: str) -> None:
    """Whose memory ran out decides what would have helped."""
    answer = memqos("explain-oom", "-", "-o", "json", stdin="\n".join(lines).encode())
    (kill,) = answer.json["kills"]
    assert (answer.code, kill["cause"]) == (0, cause)
    assert next_step in kill["next"]


@pytest.mark.parametrize(
    ("form", "when"),
    [
        ("{line}\n", ""),
        ("[  123.456789] {line}\n", "123.456789"),
        ("[Thu Dec 17 12:00:00 2026] {line}\n", "Thu Dec 17 12:00:00 2026"),  # dmesg -T
        ("[Dec17 12:00] {line}\n", "Dec17 12:00"),  # dmesg -H
        ("[  123.456789 <    0.000004>] {line}\n", "123.456789"),  # dmesg -d
        ("kern  :warn  : 2025-01-21T04:41:44,2+00:00 {line}\n", "2025-01-21T04:41:44,2+00:00"),
        (" kern: warning: [2026-12-17T12:00:00.1Z]: {line}\n", "2026-12-17T12:00:00.1Z"),  # Talos
        ("<6>[  123.456789] {line}\n", "123.456789"),  # a serial console
        ("6,1204,123456789,-;{line}\n", "123.456789"),  # cat /dev/kmsg
        ("Dec 17 12:00:00 node-a kernel: {line}\n", "Dec 17 12:00:00"),
        ("Dec 17 12:00:00 node-a kernel:[  123.456789] {line}\n", "Dec 17 12:00:00"),
        (
            '{{"MESSAGE": "{line}", "__REALTIME_TIMESTAMP": "1797508800000000"}}\n',
            "2026-12-17T12:00:00Z",
        ),
        # Talos sends this to the destinations of machine.logging.
        (
            '{{"msg": "{line}\\n", "talos-time": "2026-11-18T12:06:01Z"}}\n',
            "2026-11-18T12:06:01Z",
        ),
        ('\t"_HOSTNAME" : "node-a",\n\t"MESSAGE" : "{line}",\n', ""),  # -o json-pretty
        ('         "msg": "{line}"\n', ""),  # dmesg --json
        ("    _HOSTNAME=node-a\n    MESSAGE={line}\n", ""),  # -o verbose
        # Quotations, search results, fields and lost line ends change no answer.
        ("> Dec 17 12:00:00 node-a kernel: {line}\n", "Dec 17 12:00:00"),
        ("/var/log/messages:Dec 17 12:00:00 node-a kernel: {line}\n", "Dec 17 12:00:00"),
        ("5: Dec 17 12:00:00 node-a kernel: {line}\n", "Dec 17 12:00:00"),
        ('\t"message": "Dec 17 12:00:00 node-a kernel: {line}",\n', "Dec 17 12:00:00"),
        ("[  123.456789] {line} ", "123.456789"),  # a web page joins lines
        ("Dec 17 12:00:00 node-a kernel: {line} ", "Dec 17 12:00:00"),
    ],
)
def test_forms(form: str, when: str) -> None:
    """The same answer, with the time as the log has it."""
    text = "".join(form.format(line=line) for line in event(f"{POD}/{ID}"))
    (kill,) = memqos("explain-oom", "-", "-o", "json", stdin=text.encode()).json["kills"]
    assert (kill["when"], kill["container"]) == (when, ID[:12])
    assert (kill["memoryUsage"], kill["memoryLimit"]) == (512 * MIB, 512 * MIB)
    assert kill["held"] == {"anon": 500 * MIB, "file": 2 * MIB, "shmem": MIB}
    assert "own memory limit of 512 MiB; it held 500 MiB of anonymous memory" in kill["message"]


@pytest.mark.parametrize(
    "form",
    [
        "Dec 17 12:00:00 {node} kernel: {line}",
        "2026-12-17T12:00:00.123456+00:00 {node} kernel: [  123.456789] {line}",
        "{node}: kern:    info: [2026-12-17T12:00:00.1Z]: {line}",  # talosctl dmesg
        "[  123.456789] {node} kernel: {line}",  # journalctl -o short-monotonic
        "Thu 2026-12-17 12:00:00 UTC {node} kernel: {line}",  # -o short-full
        '{{"_HOSTNAME": "{node}", "MESSAGE": "{line}"}}',
    ],
)
def test_several_nodes(form: str) -> None:
    """Their lines stand in one log, one in turn, and each kill has its own node's figures."""
    one, two = event(f"{POD}/{ID}"), event(None, "/system.slice/a.service", "NONE")
    two = [line.replace("524288kB", "2048kB").replace("process 7", "process 8") for line in two]
    log = "\n".join(
        form.format(node=node, line=line)
        for lines in zip(one, two, strict=True)
        for node, line in zip(("10.0.0.1", "node-b"), lines, strict=True)
    )
    found = memqos("explain-oom", "-", "-o", "json", stdin=log.encode()).json["kills"]
    assert [
        (
            kill["node"],
            kill["cause"],
            kill["memoryLimit"],
            [each["pid"] for each in kill["processes"]],
        )
        for kill in found
    ] == [("10.0.0.1", "container-limit", 512 * MIB, [7]), ("node-b", "node", 2 * MIB, [8])]
    text = memqos("explain-oom", "-", stdin=log.encode()).out
    assert ("10.0.0.1: " in text, "node-b: " in text) == (True, True)


@pytest.mark.parametrize(
    "status",
    [
        {"containerID": f"containerd://{ID}", "state": {"running": {}}},
        {"containerID": f"containerd://{ID}", "state": {"terminated": {"reason": "OOMKilled"}}},
        {
            "containerID": "cri-o://0909",
            "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": {"containerID": f"cri-o://{ID}"}},
        },
        {"containerID": "cri-o://0909", "state": {"running": {}}},  # restarted more than once
    ],
)
@pytest.mark.parametrize("form", ["json", "yaml"])
def test_names(status: dict[str, Any], form: str, tmp_path: Path) -> None:
    """Of the pod and its container, from a PodList, which is most often made after the kill."""
    limits = {"resources": {"limits": {"memory": "512Mi"}}}
    containers = [{"name": "main", **limits}, {"name": "log", **limits}]
    containers = containers[: 2 if ID in json.dumps(status) else 1]
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "web-0", "namespace": "shop", "uid": UID},
        "spec": {"containers": containers},
        "status": {"phase": "Running", "containerStatuses": [{"name": "main", **status}]},
    }
    pods = tmp_path / "pods"
    document = {"apiVersion": "v1", "kind": "List", "items": [pod]}
    pods.write_text(json.dumps(document) if form == "json" else yaml.safe_dump(document))
    log = tmp_path / "log"
    log.write_text("\n".join(event(f"{POD}/{ID}")))
    (kill,) = memqos("explain-oom", log, "-f", pods, "-o", "json").json["kills"]
    assert (kill["pod"], kill["container"]) == ("shop/web-0", "main")
    assert "limits.memory of container main" in kill["next"]


def ask(*lines: str, head: str = "[  123.456789] ") -> list[dict[str, Any]]:
    """Return the kills that are found in a log."""
    text = "".join(f"{head}{line}\n" for line in lines)
    return list(memqos("explain-oom", "-", "-o", "json", stdin=text.encode()).json["kills"])


@pytest.mark.parametrize("width", [80, 132, 200])
def test_copied_from_a_terminal(width: int) -> None:
    """A wrapped line is read whole; one that the pager cut is never taken for another cause."""
    lines = [f"[  123.456789] {line}" for line in event(f"{POD}/{ID}")]
    wrapped = [line[i : i + width] for line in lines for i in range(0, len(line), width)]
    (kill,) = ask(*wrapped, head="")
    assert (kill["cause"], kill["container"]) == ("container-limit", ID[:12])
    assert kill["processes"][0]["oomScoreAdj"] == 984

    (cut,) = ask(*[line[:width] for line in lines], head="")
    if width < 200:  # no line has the whole path
        assert "a memory limit was reached, and the log does not say whose" in cut["message"]
        assert "give the whole log" in cut["next"]
    else:
        assert cut["limitedCgroup"] == f"{POD}/{ID}"


def test_times_since_the_line_before() -> None:
    """Dmesg -H prints most of them so; they say nothing by themselves."""
    first, *others = event(POD)
    (kill,) = ask(f"[Dec17 12:00] {first}", *[f"[  +0.000004] {line}" for line in others], head="")
    assert kill["when"] == "Dec17 12:00"


def test_figures_name_the_limit() -> None:
    """They are of the cgroup that is at its limit, where the line that names it is lost."""
    lines = event(f"{POD}/{ID}")
    assert ask(*lines[1:7], lines[8])[0]["limitedCgroup"] == f"{POD}/{ID}"

    below = "Memory cgroup stats for {}: cache:0KB rss:512000KB"  # before Linux 4.19
    old = "Memory cgroup out of memory: Kill process 7 (java) score 9 or sacrifice child"
    killed = "Killed process 8 (child) total-vm:9kB, anon-rss:511800kB, file-rss:100kB"
    (kill,) = ask(below.format(POD), below.format(f"{POD}/{ID}"), old, killed)
    assert (kill["cause"], [each["pid"] for each in kill["processes"]]) == ("pod-limit", [8])


def test_an_event_has_one_line() -> None:
    """It tells a limit from the node's memory, and no more."""
    (kill,) = ask(
        "Memory cgroup out of memory: Kill process 4481 (stress) score 1994 or sacrifice child",
        head="  Warning  OOMKilling  22m  kernel-monitor  ",
    )
    assert (kill["cause"], kill["processes"][0]["name"]) == ("not-logged", "stress")
    assert "A higher limit would have helped" in kill["next"]


def test_names_that_were_made_unreadable() -> None:
    """People do so before they publish a log; a pod's cgroup is still one."""
    (kill,) = ask(*event(f"/...{POD}", f"/lxc{POD}/{ID}"))
    assert (kill["cause"], kill["pod"]) == ("pod-limit", UID)


@pytest.mark.parametrize(
    ("cgroup", "setting"),
    [
        ("/podruntime.slice", "kubeReserved"),
        ("/system.slice/a.service", "MemoryMax="),
        (f"/system.slice/docker-{ID}.scope", "--memory of docker"),
        (f"/machine.slice/libpod-{ID}.scope/container", "--memory of docker or podman"),
        ("/lxc/39004", "lxc.cgroup2.memory.max"),
    ],
)
def test_where_a_limit_is_set(cgroup: str, setting: str) -> None:
    """Kubelet itself dies at the limit that it sets for what kubeReserved has."""
    (kill,) = ask(*event(cgroup, f"{cgroup}/kubelet.service"))
    assert f"raise the limit of {cgroup}: {setting}" in kill["next"]


@pytest.mark.parametrize("limited", [f"{POD}/{ID}", POD, "/kubepods/burstable", None])
def test_a_cut_log_changes_no_cause(limited: str | None) -> None:
    """Wherever it begins or ends, the cause is the same, or said to be missing."""
    text = "\n".join(
        f"[  123.456789] {line}" for line in event(limited, kind="MEMCG" if limited else "NONE")
    )
    (whole,) = explain_kills(text)
    for place in range(0, len(text), 7):
        for part in (text[:place], text[place:]):
            with suppress(InputError):
                found = {kill.cause for kill in explain_kills(part)}
                assert found <= {whole.cause, KillCause.NOT_LOGGED}, part


@pytest.mark.parametrize(
    ("lines", "cause", "next_step"),
    [
        (event(POD)[:7], "pod-limit", "memory of its containers, or of the pod"),
        (event(POD)[1:7], "pod-limit", "memory of its containers, or of the pod"),
        (event(POD)[:2], "not-logged", "give the whole log"),
    ],
)
def test_the_victim_is_cut_off(lines: list[str], cause: str, next_step: str) -> None:
    """Whose limit was reached stands before it; that nothing was killed would be wrong."""
    (kill,) = ask(*lines)
    assert (kill["when"], kill["cause"]) == ("123.456789", cause)
    assert next_step in kill["next"]


def test_nobody_could_be_killed() -> None:
    """All processes had an oom_score_adj of -1000."""
    text = "\n".join([*event(POD)[:7], "Out of memory and no killable processes..."])
    assert explain_kills(f"[    1.000000] {text}") == ()


def test_copied_without_the_first_bracket() -> None:
    """The line that a terminal wrapped is read whole, or /kubepo would be at its limit."""
    path = f"{POD}/{ID}"
    line = f"123.456789] Task in {path} killed as a result of limit of {path}"
    rest = ["[  123.456789] Memory cgroup out of memory: Kill process 7 (a) score 0 or", ""]
    for cut in (len(line) - 120, len(line) - 50):
        (kill,) = explain_kills("\n".join([line[:cut], line[cut:], *rest]))
        assert (kill.cause, kill.kill.limited) == (KillCause.CONTAINER_LIMIT, path)
        (kill,) = explain_kills("\n".join([line[:cut], *rest]))
        assert kill.cause is KillCause.NOT_LOGGED


def test_answers_of_a_service() -> None:
    """Elasticsearch, Azure and others answer with one line of JSON."""
    hits = [{"_source": {"host": "a", "message": line}} for line in event(POD)]
    (kill,) = ask(json.dumps({"hits": {"hits": hits}}), head="")
    assert (kill["cause"], kill["held"]["anon"]) == ("pod-limit", 500 * MIB)
    (kill,) = ask(
        json.dumps({"tables": [{"rows": [["t", line] for line in event(POD)]}]}), head=""
    )
    assert (kill["cause"], kill["memoryLimit"]) == ("pod-limit", 512 * MIB)
    records = [{"line": 7, "host": {"ip": "10.0.0.1"}, "msg": line} for line in event(POD)]
    (kill,) = ask(json.dumps({"message": "OK", "data": records}), head="")
    assert (kill["cause"], kill["node"]) == ("pod-limit", "")


def exported(form: str, node: str, lines: list[str]) -> list[Any]:
    """Return the lines as a service for logs has them, the newest first."""
    time = "2024-03-05T10:12:13.1Z"
    forms: dict[str, Any] = {
        "gcloud": lambda line: {
            "jsonPayload": {"MESSAGE": line, "_HOSTNAME": node},
            "timestamp": time,
        },
        "elasticsearch": lambda line: {
            "_source": {"@timestamp": time, "host": {"name": node}, "message": line}
        },
        "datadog": lambda line: {
            "id": "A",
            "attributes": {"timestamp": time, "host": node, "message": line},
        },
        "grafana": lambda line: {
            "line": line,
            "timestamp": "1709633533100000000",
            "fields": {"hostname": node},
        },
        "cloudwatch": lambda line: {
            "timestamp": 1709633533100,
            "message": json.dumps({"host": node, "ident": "kernel", "message": line}),
        },
        "loki": lambda line: {
            "stream": {"hostname": node},
            "values": [["1709633533100000000", line]],
        },
    }
    return [forms[form](line) for line in reversed(lines)]


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize(
    "form", ["gcloud", "elasticsearch", "datadog", "grafana", "cloudwatch", "loki"]
)
def test_exports_of_services(form: str, indent: int | None) -> None:
    """Each record has its node and time, in fields beside or around the message."""
    one, two = event(f"{POD}/{ID}"), event(None, "/system.slice/a.service", "NONE")
    two = [line.replace("process 7", "process 8").replace("pid=7", "pid=8") for line in two]
    records = zip(exported(form, "a", one), exported(form, "b", two), strict=True)
    document = {"data": [record for pair in records for record in pair]}
    second, first = ask(json.dumps(document, indent=indent), head="")
    for kill, node, cause, pid in (
        (first, "a", "container-limit", 7),
        (second, "b", "node", 8),
    ):
        assert (kill["node"], kill["cause"]) == (node, cause)
        assert kill["when"] == "2024-03-05T10:12:13.1Z"
        assert [process["pid"] for process in kill["processes"]] == [pid]
        assert kill["held"]["anon"] == 500 * MIB


def test_a_serial_console_in_json() -> None:
    """EC2 and Google have all lines in one string, and the time at which it was read."""
    console = "".join(f"[  123.456789] {line}\r\n" for line in event(POD))
    document = {"InstanceId": "i-0", "Output": console, "Timestamp": "2024-03-05T10:20:00+00:00"}
    (kill,) = ask(json.dumps(document, indent=4), head="")
    assert (kill["cause"], kill["when"]) == ("pod-limit", "123.456789")
    assert kill["held"]["anon"] == 500 * MIB


def test_gcloud_prints_yaml() -> None:
    """One document an entry, the newest first, with long messages folded."""
    entries = exported("gcloud", "a", event(POD))
    (kill,) = ask("---\n".join(yaml.safe_dump(entry, width=80) for entry in entries), head="")
    assert (kill["node"], kill["when"]) == ("a", "2024-03-05T10:12:13.1Z")
    assert (kill["cause"], kill["processes"][0]["oomScoreAdj"]) == ("pod-limit", 984)


@pytest.mark.parametrize(
    "columns",
    [
        "TimeGenerated [UTC],Computer,SyslogMessage",  # Azure
        "Date,Host,Message",  # Datadog
        '"@timestamp","host.name",message',  # Kibana
        "timestamp,resource.labels.node_name,jsonPayload.MESSAGE",  # Google
    ],
)
def test_exports_as_csv(columns: str) -> None:
    """The first line names the columns."""
    rows = [f'"5/3/2024, 10:12",a,"{line}"\r\n' for line in reversed(event(POD))]
    (kill,) = ask(f"{columns}\r\n{''.join(rows)}", head="")
    assert (kill["node"], kill["when"], kill["cause"]) == ("a", "5/3/2024, 10:12", "pod-limit")
    assert kill["held"]["anon"] == 500 * MIB


def test_newest_first() -> None:
    """So print journalctl -r and gcloud logging read."""
    lines = [*event(POD), *(line.replace("7", "8") for line in event(f"{POD}/{ID}"))]
    first, second = ask(*reversed(lines))
    assert (first["cause"], first["processes"][0]["pid"]) == ("pod-limit", 7)
    assert (second["cause"], second["processes"][0]["pid"]) == ("container-limit", 8)


def test_serial_console() -> None:
    """A login prompt stands before one line, and what a service prints between others."""
    lines = [f"[  123.456789] {line}\r" for line in event(f"{POD}/{ID}")]
    lines[-1] = f"node-a login: {lines[-1]}"
    lines.insert(4, "[  OK  ] Started a service.\r")
    (kill,) = ask(*lines, head="")
    assert (kill["cause"], len(kill["processes"])) == ("container-limit", 1)
    assert kill["held"]["anon"] == 500 * MIB


def test_the_kernel_explains_only_the_first() -> None:
    """Of many kills within seconds; the others are not taken for processes of the first."""
    others = [event(POD)[-1].replace("process 7", f"process {pid}") for pid in (8, 9)]
    group = f"Tasks in {POD}/{ID} are going to be killed due to memory.oom.group set"
    kills = ask(*event(f"{POD}/{ID}"), *others, group, others[1])
    assert [
        (kill["cause"], kill["container"], [each["pid"] for each in kill["processes"]])
        for kill in kills
    ] == [
        ("container-limit", ID[:12], [7]),
        ("not-logged", None, [8]),
        ("not-logged", ID[:12], [9]),
    ]


def test_kernels_before_4_19_explain_only_the_first() -> None:
    """The next kill has a cause of its own, and changes nothing of the first."""
    told = f"Task in {POD}/{ID} killed as a result of limit of {POD}"
    killed = "Killed process {} (java) total-vm:9kB, anon-rss:9kB, file-rss:0kB"
    scope = "Out of memory: Kill process 8 (java) score 9 or sacrifice child"
    kills = ask(told, killed.format(7), scope, killed.format(8))
    assert [(kill["cause"], kill["processes"][0]["pid"]) for kill in kills] == [
        ("pod-limit", 7),
        ("node", 8),
    ]


def test_groups_whose_victims_are_lost() -> None:
    """Who searches the log for a cgroup finds no more."""
    group = "Tasks in {} are going to be killed due to memory.oom.group set"
    assert [kill["cgroup"] for kill in ask(group.format("/a"), group.format("/b"))] == ["/a", "/b"]


def test_a_group_after_a_group() -> None:
    """The victim that begins the second belongs to it."""
    group = "Tasks in {} are going to be killed due to memory.oom.group set"
    one, two = (event(POD)[-1].replace("process 7", f"process {pid}") for pid in (8, 9))
    other = f"{POD}/{'0909' * 16}"
    first, second = ask(*event(POD), group.format(f"{POD}/{ID}"), one, two, group.format(other))
    assert [each["pid"] for each in first["processes"]] == [7, 8]
    assert [each["pid"] for each in second["processes"]] == [9]
    assert second["container"] == "090909090909"


@pytest.mark.parametrize(
    ("resource", "words", "next_step"),
    [
        ("memory", "short of memory", "requests.memory"),
        ("ephemeral-storage", "not of memory", "uses up the node's ephemeral-storage"),
        ("", "the log does not name", "kubectl describe"),
    ],
)
def test_evictions(resource: str, words: str, next_step: str) -> None:
    """Kubelet evicts for want of disk, too; memory would not have helped."""
    (kill,) = ask(
        *[f'1 "Eviction manager: attempting to reclaim" resourceName="{resource}"']
        * bool(resource),
        '2 "Eviction manager: pod is evicted successfully" pod="default/web"',
        head="Dec 17 12:00:00 node-a kubelet[22]: ",
    )
    assert words in kill["message"]
    assert next_step in kill["next"]


LOW = "The node was low on resource: memory. Threshold quantity: 100Mi, available: 54Mi. "
EVICTED = 'I1215 19:22:59.1 7 a.go:6] "Eviction manager: pod is evicted successfully" pod="x/a"'
USED = "Container web was using 3180Mi, request is 256Mi, has larger consumption of memory. "


@pytest.mark.parametrize(
    ("text", "pods"),
    [
        (f"Message:  {LOW}{USED}\nEvents:\n  Evicted  5m  kubelet  {LOW}{USED}", [None]),
        (f"Name:   a\nNamespace:   x\nMessage:  {LOW}{USED}\nEvents:\n  {LOW}{USED}", ["x/a"]),
        (
            f"5m Warning Evicted pod/a {LOW}{USED}\n5m Warning Evicted pod/b {LOW}{USED}",
            ["a", "b"],
        ),
        (f'"Evicting pod" pod="x/a" message="{LOW}{USED}"\n{EVICTED}', ["x/a"]),
        (f'"Event occurred" object="x/a" kind="Pod" message="{LOW}{USED}"', ["x/a"]),
    ],
    ids=["message", "describe", "events", "log", "event"],
)
def test_what_kubelet_says_of_an_eviction(text: str, pods: list[str | None]) -> None:
    """In the pod's status, in its event and in the log; of one eviction it is one answer."""
    kills = memqos("explain-oom", "-", "-o", "json", stdin=text.encode()).json["kills"]
    assert [kill["pod"] for kill in kills] == pods
    for kill in kills:
        assert (kill["cause"], kill["container"]) == ("eviction", "web")
        assert "it used 3180Mi and requests 256Mi" in kill["message"]


def test_an_evicted_pod_in_yaml() -> None:
    """Kubectl folds the message, and each container of it counts."""
    (kill,) = ask(
        "  message: 'The node was low on resource: memory. Container a was using 27484Ki, which",
        "    exceeds its request of 0. Container b was using 9736Ki, which exceeds its request of",
        "    1Mi. '",
        "  phase: Failed",
        head="",
    )
    assert "container a used 27484Ki and requests 0" in kill["message"]
    assert "container b used 9736Ki and requests 1Mi" in kill["message"]
    assert (kill["container"], "requests.memory of the pod" in kill["next"]) == (None, True)


@pytest.mark.parametrize("form", ["json", "yaml"])
@pytest.mark.parametrize("kind", ["Pod", "Event"])
def test_evicted_pods_have_names(kind: str, form: str) -> None:
    """In what kubectl get pods or events prints; equal messages are of several evictions."""
    items = []
    for name in ("web-0", "web-1"):
        names = {"name": name, "namespace": "shop"}
        pod = {"kind": "Pod", "metadata": names, "status": {"message": f"{LOW}{USED}"}}
        about = {"kind": "Pod", **names}
        event = {"kind": "Event", "metadata": {}, "involvedObject": about, "message": LOW + USED}
        items.append(pod if kind == "Pod" else event)
    document = {"apiVersion": "v1", "items": items, "kind": "List"}
    text = json.dumps(document, indent=4) if form == "json" else yaml.safe_dump(document)
    assert [kill["pod"] for kill in ask(text, head="")] == ["shop/web-0", "shop/web-1"]


@pytest.mark.parametrize(
    ("reason", "next_step"),
    [
        ('Usage of EmptyDir volume "cache" exceeds the limit "1Gi"', "raise that limit"),
        ('Container web exceeded its local ephemeral storage limit "1Gi"', "raise that limit"),
        (
            "Pod ephemeral local storage usage exceeds the total limit of containers 1Gi",
            "raise that limit",
        ),
        ("The node had condition: [MemoryPressure]", "only BestEffort pods"),
    ],
)
def test_evictions_for_another_reason(reason: str, next_step: str) -> None:
    """The pod was beyond a limit of its own, or never started."""
    (kill,) = ask(f"5m  Warning  Evicted  pod/web-0  {reason}. ", head="")
    assert (kill["cause"], kill["pod"]) == ("eviction", "web-0")
    assert reason in kill["message"]
    assert next_step in kill["next"]


def test_evictions_before_1_10() -> None:
    """They named the condition of the node."""
    (kill,) = ask("Message:  The node was low on resource: [MemoryPressure].", head="")
    assert "short of memory, by" in kill["message"]


def test_evictions_before_1_20() -> None:
    """They were plain text."""
    (kill,) = ask(
        "attempting to reclaim memory",
        f"pod web-0_shop({UID}) is evicted successfully",
        head="I1215 19:22:58.485565   77158 eviction_manager.go:350] eviction manager: ",
    )
    assert (kill["cause"], kill["pod"]) == ("eviction", "shop/web-0")
    assert "short of memory" in kill["message"]


@pytest.mark.parametrize(
    "text",
    [
        "    Last State:  Terminated\n      Reason:  OOMKilled\n      Exit Code:  137\n",
        "  Warning  SystemOOM  17m  kubelet  System OOM encountered, victim process: java, pid: 7",
        '2020-05-20 12:00:00.1 +0000 UTC default /tasks/oom {"container_id":"foo"}',
        'containerd[910]: level=info msg="TaskOOM event container_id:\\"4bcb\\""',
        f"2019-05-04T18:05:45.01-05:00 container oom {ID} (image=a)",
        "systemd[1]: a.service: A process of this unit has been killed by the OOM killer.",
        'kubelet[4]: I1 oom_watcher_linux.go:79] "Got sys oom event" event={"Pid":1234}',
        'kubelet[4]: I1 manager.go:1] Created an OOM event in container "/" at 2017-10-10 17:41',
    ],
)
def test_a_status_is_no_reason(text: str) -> None:
    """Kubernetes itself does not know whose memory ran out."""
    answer = memqos("explain-oom", "-", stdin=text.encode())
    assert (answer.code, answer.out) == (3, "")
    assert "give the kernel's log of that node" in answer.err


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('{"lastState": {"terminated": {"exitCode": 137, "reason": "Error"}}}', "any SIGKILL"),
        ("container died 0201 (name=a, containerExitCode=137)\n", "any SIGKILL"),
        ("exited with exit code 137(SIGKILL, possible container OOM)\n", "any SIGKILL"),
        ('"OOMKilled": false,\n"ExitCode": 137\n', "any SIGKILL"),
        ("shop   web-1   0/1   Evicted   0   5m\n", "kubectl describe pod"),
        ("java.lang.OutOfMemoryError: Java heap space\n\tat a.b(c.java:1)\n", "limit of its own"),
        ("FATAL ERROR: Reached heap limit - JavaScript heap out of memory\n", "limit of its own"),
        ("fatal error: runtime: out of memory\n", "limit of its own"),
    ],
)
def test_maybe_no_oom_kill(text: str, words: str) -> None:
    """A failed probe ends with 137, too, and a program may end by itself."""
    answer = memqos("explain-oom", "-", stdin=text.encode())
    assert (answer.code, answer.out) == (3, "")
    assert words in answer.err


@pytest.mark.parametrize(
    ("line", "next_step"),
    [
        (f"Killed {POD} due to memory pressure for /kubepods being 85.87% > 50.00%", "oomctl"),
        (f"Marked {POD} for killing due to memory pressure for /kubepods being 85%", "oomctl"),
        (f"trigger fired: killed /sys/fs/cgroup{POD} (score 2), 3 processes gone", "--actions"),
    ],
)
def test_other_handlers(line: str, next_step: str) -> None:
    """systemd-oomd's kills and those of watch-oom are no less kills."""
    (kill,) = ask(line, head="Dec 17 12:00:00 node-a killer[22]: ")
    assert (kill["cause"], kill["pod"]) == ("oom-handler", UID)
    assert next_step in kill["next"]


def test_handlers_without_cgroups() -> None:
    """Earlyoom and nohang choose a process; until it is gone, they try again."""
    low = "low memory! at or below SIGTERM limits: mem 10.00%, swap 10.00%"
    sent = 'sending SIGTERM to process 696 uid 1001 "java": oom_score 799, VmRSS 656 MiB'
    (kill,) = ask(low, sent, "kill failed: Timer expired", sent, head="")
    assert (kill["cause"], kill["processes"][0]["pid"]) == ("oom-handler", 696)
    assert "(earlyoom), not the kernel, killed process java" in kill["message"]
    chosen = "PID: 903309, name: mysqld, badness: 849"
    (kill,) = ask(chosen, "Sending SIGTERM to the victim", head="")
    assert "(nohang), not the kernel, killed process mysqld" in kill["message"]
    assert ask("sending SIGTERM when mem <= 10.00% and swap <= 10.00%") == []


def test_only_the_reaper() -> None:
    """Who searches dmesg for oom_reaper has killed processes before them, each once."""
    reaped = "oom_reaper: reaped process {} (java), now anon-rss:0kB, file-rss:0kB, shmem-rss:0kB"
    (kill,) = ask(reaped.format(8))
    assert (kill["cause"], kill["processes"][0]["pid"]) == ("not-logged", 8)
    assert [kill["cause"] for kill in ask(*event(POD), reaped.format(7))] == ["pod-limit"]
    for lost in (7, 8):  # the lines between
        (kill,) = ask(*event(POD)[:lost], reaped.format(7))
        assert (kill["cause"], [each["name"] for each in kill["processes"]]) == (
            "pod-limit",
            ["java"],
        )
    assert len(ask(*event(POD)[:8], *event(POD)[:7], reaped.format(8))) == 2


def test_a_process_is_killed_once() -> None:
    """With memory.oom.group the kernel may say it twice; grep loses the line that tells why."""
    child = "Memory cgroup out of memory: Killed process 8 (tini) total-vm:9kB, anon-rss:0kB"
    kills = ask(*event(POD), child, event(POD)[-1])
    assert [process["pid"] for kill in kills for process in kill["processes"]] == [7, 8]


def test_only_one_line_of_each_kill() -> None:
    """Who searches an old kernel's log for a pod finds no more; each kill has its own time."""
    lines = [
        f"[    {n}.000000] Task in {POD}/{n} killed as a result of limit of {POD}" for n in (1, 2)
    ]
    assert [(kill["when"], kill["container"]) for kill in ask(*lines, head="")] == [
        ("1.000000", "1"),
        ("2.000000", "2"),
    ]


def test_kernel_of_rhel_6() -> None:
    """It puts the user between the process and its name."""
    (kill,) = ask(
        "Killed process 7, UID 498, (mysqld) total-vm:9kB, anon-rss:2048kB, file-rss:0kB"
    )
    process = kill["processes"][0]
    assert (process["pid"], process["name"], process["anon"]) == (7, "mysqld", 2 * MIB)


def test_next_names_the_node() -> None:
    """Talosctl asks for one."""
    line = f'[talos] Sending SIGKILL to cgroup {{"cgroup": "/sys/fs/cgroup{POD}"}}'
    (kill,) = ask(line, head="10.0.0.1: user: warning: [2026-01-12T20:27:31.9Z]: ")
    assert kill["next"] == "talosctl -n 10.0.0.1 get oomactions -o yaml | memqos replay-oom -"


def test_a_line_of_the_dashboard() -> None:
    """Talos fills it up with spaces, and goes on in the next one (siderolabs/talos#12526)."""
    path = f"/sys/fs/cgroup{POD}".replace("/kubepods/", f"/kubepods/{' ' * 9}\n ")
    line = f'Sending SIGKILL to cgroup {{"cgroup": "{path}"}}'
    (kill,) = ask(line, head=" user: warning: [2025-12-31T13:36:54.2Z]: [talos] ")
    assert kill["cgroup"] == POD


def test_a_handler_that_found_nobody() -> None:
    """What `talosctl logs controller-runtime` prints is a log."""
    text = '10.0.0.1: 2026-08-04T23:41:30.1Z WARN no eligible cgroup to kill {"ranked": 0}\n'
    answer = memqos("explain-oom", "-", stdin=text.encode())
    assert (answer.code, "no OOM kill in it" in answer.err) == (1, True)


def test_whoever_repeats_the_kernel() -> None:
    """node-problem-detector does, later; nobody died twice."""
    repeated = f"Dec 17 12:00:09 node-a node-problem-detector[9]: {event(POD)[-1]}"
    lines = [f"Dec 17 12:00:00 node-a kernel: {line}" for line in event(POD)]
    assert len(ask(*lines, lines[-1].replace("process 7", "process 8"), repeated, head="")) == 2


def test_a_process_chooses_its_name() -> None:
    """One that is called like a part of the line changes no verdict."""
    lines = [line.replace("task=java", "task=a,oom_memcg=/") for line in event(f"{POD}/{ID}")]
    assert ask(*lines)[0]["limitedCgroup"] == f"{POD}/{ID}"


def test_sysrq() -> None:
    """Order -1 is no allocation: somebody asked for the kill, and no memory was short."""
    (kill,) = ask(event(None)[0].replace("order=0", "order=-1"), *event(None, kind="NONE")[7:])
    assert (kill["cause"], kill["processes"][0]["pid"]) == ("sysrq", 7)
    assert "/proc/sysrq-trigger" in kill["next"]


@pytest.mark.parametrize(
    ("kind", "nodes"), [("CPUSET", "0,2"), ("MEMORY_POLICY", "3"), ("NONE", None)]
)
def test_numa_nodes(kind: str, nodes: str | None) -> None:
    """Those of the process' cpuset, or of its memory policy."""
    lines = event(None, kind=kind)
    lines = [line.replace("=(null)", "=3").replace("allowed=1", "allowed=0,2") for line in lines]
    where = "the node" if nodes is None else f"NUMA node {nodes}"
    (kill,) = ask(*lines)
    assert kill["message"].startswith(f"{where} ran out of memory")
    assert ("numastat -m" in kill["next"]) == (nodes is not None)
    cut = lines[7][: lines[7].index("=", 30) + 1]
    if nodes is not None:  # it was not the whole node, whatever is lost
        assert ask(cut, lines[8])[0]["message"].startswith("a NUMA node ran out of memory")


def test_kernels_before_5_2() -> None:
    """They may say that there was no constraint, and name the cgroup at its limit."""
    lines = [line.replace("_MEMCG", "_NONE") for line in event(POD)]
    assert ask(*lines[7:])[0]["cause"] == "pod-limit"
    bare = lines[7].replace("constraint=CONSTRAINT_NONE,nodemask=(null)", "")
    assert ask(bare)[0]["container"] == ID[:12]
    cut = lines[7][: lines[7].index("x,mems")]  # the next line tells
    (kill,) = ask(cut, lines[8])
    assert "a memory limit was reached" in kill["message"]


def test_the_trace_tells_a_limit() -> None:
    """Many reports end there."""
    begun = event(POD)[0]
    (kill,) = ask(begun, "Call Trace:", " mem_cgroup_out_of_memory+0xbd/0xe0")
    assert "a memory limit was reached" in kill["message"]
    (kill,) = ask(begun, "Call Trace:", " ? mem_cgroup_out_of_memory+0xbd/0xe0")
    assert "the log does not say whose" in kill["message"]
    assert "a memory limit" not in kill["message"]
    hung = "INFO: task java:7 blocked for more than 120 seconds."
    (kill,) = ask(hung, " mem_cgroup_out_of_memory+0xbd/0xe0", "Killed process 7 (java)")
    assert kill["message"].startswith("memory ran out, and the log does not say whose: process")


def test_figures_of_other_kernels() -> None:
    """They are one message of several lines from Linux 5.2 to 6.1, and in KB before."""
    before, after = event(POD)[:3], event(POD)[7:]
    stats = "Memory cgroup stats for /x:"
    entry = json.dumps({"MESSAGE": f"{stats}anon {500 * MIB}\nfile 4096\nshmem 0"})
    assert ask(*before, f"{stats}\n     anon {500 * MIB}\n     file 4096", *after)[0]["held"] == {
        "anon": 500 * MIB,
        "file": 4096,
    }
    lines = [json.dumps({"MESSAGE": line}) for line in (*before, *after)]
    assert ask(*lines[:3], entry, *lines[3:], head="")[0]["held"]["file"] == 4096
    for end in ("#012", "\\x0a"):  # of rsyslog, and of talosctl dmesg
        joined = f"anon {500 * MIB}{end}file 4096{end}shmem 0"
        assert ask(*before, stats, joined, *after)[0]["held"]["file"] == 4096
    old = ask(*before, f"{stats} cache:8KB rss:512000KB rss_huge:0KB", *after)
    assert old[0]["held"] == {"anon": 500 * MIB, "file": 8192}


def test_memory_of_the_kernel() -> None:
    """It counts for the limit: what no process has may be most of it."""
    lines = event(POD)
    for part in (f"kernel {300 * MIB}", f"slab {300 * MIB}"):
        (kill,) = ask(*lines[:5], part, *lines[5:])
        assert kill["message"].endswith(", 300 MiB of kernel memory")
    kmem = f"kmem: usage {300 * 1024}kB, limit 9007199254740988kB, failcnt 0"
    (kill,) = ask(*lines[:3], kmem, *lines[3:])  # of cgroup v1
    assert kill["held"]["kernel"] == 300 * MIB
    assert "slabtop" in kill["next"]  # a leak there grows to any limit
    assert "slabtop" not in ask(*lines)[0]["next"]


def test_only_the_dead_are_known() -> None:
    """What the cgroup held is not logged, and others may still live in it."""
    before, after = event(POD)[:3], event(POD)[7:]
    (kill,) = ask(*before, *after)
    assert kill["message"].endswith("; the killed processes held 500 MiB of anonymous memory")


def test_files_in_memory() -> None:
    """memory.stat counts them as files, too; what was held adds up to the limit."""
    lines = [line.replace(f"file {2 * MIB}", f"file {300 * MIB}") for line in event(POD)]
    lines = [line.replace(f"shmem {MIB}", f"shmem {200 * MIB}") for line in lines]
    assert ask(*lines)[0]["message"].endswith(
        "it held 500 MiB of anonymous memory, 100 MiB of page cache, 200 MiB of shared memory and "
        "tmpfs"
    )


def test_nothing_in_it() -> None:
    """That is "no"."""
    answer = memqos("explain-oom", "-", stdin=b"[    0.000000] Linux version 6.12\n")
    assert (answer.code, answer.out) == (1, "")
    assert "no OOM kill in it" in answer.err


@pytest.mark.parametrize(
    "text",
    [
        *("", "hello\n", '{"MESSAGE": 1}\n', "{", "-- No entries --\n"),
        json.dumps(
            {
                "metadata": {"namespace": "shop", "name": "web-0"},
                "spec": {"nodeName": "node-a"},
                "status": {"conditions": [{"message": "containers are not ready"}]},
            }
        ),
    ],
)
def test_no_log(text: str) -> None:
    """What dmesg prints without the right to read is no answer."""
    answer = memqos("explain-oom", "-", stdin=text.encode())
    assert (answer.code, answer.out) == (3, "")
    assert "expected what dmesg or journalctl -k prints, maybe as root" in answer.err


@pytest.mark.parametrize(
    "part",
    [
        *(" ", "x: ", "=)", "Jan  1 00:00:00 a kernel: ", "pod", "[ 1.000000] "),
        *("Killed process 1 (", ",task_memcg=/", "Memory cgroup stats for /", "anon-rss:1"),
        *("oom-kill:constraint=CONSTRAINT_MEMCG,mems_allowed=0,oom_memcg=/", "Killed /a due to "),
        *(
            "message: a\n  ",
            "message,a\n",
            "apiVersion: ",
            '{"log":"',
            "Usage of EmptyDir volume ",
        ),
    ],
)
def test_hostile_lines(part: str) -> None:
    """A process may write to the log; a pattern that tries each part again would take hours."""
    with suppress(InputError):
        explain_kills(f"[ 1.000000] {part * (1_000_000 // len(part))}\n[ 2.000000] x\n")


@pytest.mark.parametrize(
    "text",
    [
        f"[ 1.000000] eviction manager: pod {'_(' * 200}{')' * 1_000_000}",
        json.dumps({"n" * 500_000: dict.fromkeys(map(str, range(50_000)), 0)}),
        json.dumps({f"{'TimeGenerated.' * 50_000}\n": 0}),
        f"{'[' * 500}{json.dumps('n' * 500_000)}{',0]' * 500}",
        "Tasks in /a are going to be killed due to memory.oom.group set\n"
        + "".join(f"Killed process {pid} (a)\n" for pid in range(50_000)),
        '{"MESSAGE": [65.0]}',
        "apiVersion: v1\n1: x\n",
    ],
    ids=["eviction", "keys", "key", "lists", "group", "number", "yaml"],
)
def test_hostile_records(text: str) -> None:
    """Nor does a long name, a large group or an odd type do harm."""
    with suppress(InputError):
        explain_kills(text)
