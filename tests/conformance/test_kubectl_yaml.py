"""Compare how memqos and kubectl read generated manifests."""

import json
import random
import subprocess

import pytest

from memqos.errors import InputError
from memqos.formats.documents import parse_documents
from tests.support.cluster.control_plane import VERSION
from tests.support.tools.programs import conda_program


pytestmark = pytest.mark.tools

HEADER = "apiVersion: example.com/v1\nkind: Sample\nmetadata: {name: NAME}\n"
PIECES = [
    *("a", "1Gi", "512m", "0x1F", "0644", "1e3", "1_000", "1.5", "yes", "~", "fd00::", "é"),
    *(":", ",", "-", "/", "#", " #", "_", " ", "\xa0", "'", "''", "\\", "\\\\", "\\'", "\\/"),
    *("\\n", "\\_", '\\"', ":,", ":]", ":}"),
]
PLACES = [
    *("spec: TEXT", 'spec: "TEXT"', "spec: 'TEXT'", "spec: [TEXT]", "spec: [TEXT, b]"),
    *("spec: {kTEXT}", "spec: {a: TEXT}", 'spec: {"a":TEXT}', 'spec: ["TEXT"]'),
    *("spec: |\n  xTEXT", "spec: >-\n  xTEXT\n  b", "spec:\n- xTEXT", "spec: &a TEXT\nb: *a"),
    *("spec: 1 # TEXT", "spec:\n  kTEXT: 1", "%YAML 1.1\n---\nHEADERspec: TEXT"),
]


def generate(generator, name):
    text = "".join(generator.choices(PIECES, k=generator.randint(1, 4)))
    place = generator.choice(PLACES)
    template = place if "HEADER" in place else f"HEADER{place}"
    return template.replace("HEADER", HEADER).replace("NAME", name).replace("TEXT", text) + "\n"


@pytest.fixture(scope="module")
def samples(tmp_path_factory):
    """Return each generated manifest, and the objects that kubectl read from it."""
    directory = tmp_path_factory.mktemp("manifests")
    generator = random.Random(0)
    texts = {f"n{number}": generate(generator, f"n{number}") for number in range(4000)}
    for name, text in texts.items():
        (directory / f"{name}.yaml").write_text(text, encoding="utf-8")
    kubectl = conda_program("kubectl", f"kubernetes-client={VERSION}")
    # With --local, kubectl contacts no server, and goes on after a file that it cannot read.
    command = [kubectl, "label", "--local", "-f", directory, "a-", "-o", "jsonpath={@}{'\\n'}"]
    output = subprocess.run(
        command, env={"KUBECONFIG": "/dev/null"}, capture_output=True, timeout=120, check=False
    ).stdout
    objects = {item["metadata"]["name"]: item for item in map(json.loads, output.splitlines())}
    assert 0.5 < len(objects) / len(texts) < 0.9
    return [(text, objects.get(name)) for name, text in texts.items()]


def read_spec(text):
    try:
        (document,) = parse_documents(text.encode(), "sample")
    except InputError:
        return "rejected"
    return json.loads(json.dumps([document.data["spec"]]))  # JSON has only strings as keys.


def test_memqos_reads_what_kubectl_reads(samples):
    differences = {}
    for text, expected in samples:
        ours, theirs = read_spec(text), [expected["spec"]] if expected else "rejected"
        # kubectl takes this for one key, which its author cannot have meant.
        is_refused_on_purpose = ours == "rejected" and "\n  k:\xa0" in text
        if ours != theirs and not is_refused_on_purpose:
            differences[text.removeprefix(HEADER[:40])] = (ours, theirs)

    assert differences == {}
