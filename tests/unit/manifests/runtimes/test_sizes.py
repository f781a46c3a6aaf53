"""Tests for the sizes that a container gives to its runtime."""

import pytest

from memqos.manifests.documents.names import PLACEHOLDER
from memqos.manifests.runtimes.sizes import read_runtime_settings
from tests.support.memory_qos.runtime_sizes import (
    GO_ACCEPTED,
    GO_REJECTED,
    JAVA_HEAPS,
    JAVA_REJECTED,
    MIB,
    NODE_DEFAULTS,
    NODE_HEAPS,
    NODE_REJECTED,
    container,
    sizes_of,
)


LARGE = {"JAVA_OPTS": "-Xmx4g"}
TOOL = {"JAVA_TOOL_OPTIONS": "-Xmx4g"}


def script(text):
    return {"command": ["/bin/sh", "-ec"], "args": [text]}


def command(text):
    return {"command": text.split()}


def direct(options):
    return sizes_of(command=["node" if options.startswith("--") else "java", *options.split()])


@pytest.mark.parametrize(("options", "mebibytes"), (JAVA_HEAPS | NODE_HEAPS).items())
def test_accepted_spelling_gives_its_heap(options, mebibytes):
    (size,) = direct(options)

    assert (size.heap_bytes, size.requirement) == (mebibytes * MIB, None)


@pytest.mark.parametrize("options", NODE_DEFAULTS)
def test_default_heap_of_node_has_no_size(options):
    assert not any(size.heap_bytes or size.requirement for size in direct(options))


@pytest.mark.parametrize(("options", "correction"), (JAVA_REJECTED | NODE_REJECTED).items())
def test_rejected_spelling_gets_only_an_evident_correction(options, correction):
    (size,) = (size for size in direct(options) if size.requirement)

    assert (size.option, size.correction) == (options.split()[0], correction)


@pytest.mark.parametrize("value", GO_ACCEPTED)
def test_valid_go_limit_is_not_rejected(value):
    assert sizes_of({"GOMEMLIMIT": value}) == ()


@pytest.mark.parametrize(("value", "correction"), GO_REJECTED.items())
def test_invalid_go_limit_is_rejected(value, correction):
    (size,) = sizes_of({"GOMEMLIMIT": value})

    assert size.text == value
    assert size.correction == (correction and f"GOMEMLIMIT={correction}")


@pytest.mark.parametrize(
    ("env", "fields"),
    [
        (LARGE, {}),
        (TOOL, {}),
        ({}, {"args": ["-Xmx4g", "-jar", "app.jar"]}),
        ({}, {"args": ["exec java -Xmx4g Main"]}),
        (LARGE | {"SERVER_OPTS": "-Xms8g -Xmx8g"}, {}),
        (LARGE, command("./start.sh --port 80")),
        (LARGE | {"JAVA_TOOL_OPTIONS": "-Xmx1g", "PASSWORD": None}, {}),
        (LARGE | {"JAVA_TOOL_OPTIONS": None, "GC_OPTS": "-XX:+UseG1GC"}, {}),
        (LARGE | {"CATALINA_OPTS": "-Xmx8g"}, {}),
        ({"JDK_JAVA_OPTIONS": "-Xmx4g", "JAVA_TOOL_OPTIONS": "-Xmx1g"}, {}),
        ({"_JAVA_OPTIONS": "-Xmx4g"}, command("java -Xmx1g Main")),
        ({"GC": "-Xss1m", "JAVA_OPTS": "-Xmx4g $(GC)"}, {}),
        ({"JAVA_OPTS": '-Xmx4g\n-Dchild="-Xms1g -Xmx1g"'}, {}),
        (LARGE, command("java -Xmx1g $(JAVA_OPTS) -jar app.jar")),
        (TOOL, command("java -jar app.jar -Xmx1g")),
        ({}, command("/opt/jdk/bin/java -cp lib -Dhost=$(HOST) -Xmx4g Main")),
        ({}, command("java -jar -Xmx4g app.jar")),
        ({}, command("tini -g -- gosu app java -Xmx4g Main")),
        ({}, command("/docker-entrypoint.sh java -Xmx4g Main")),
        ({}, command("env JAVA_OPTS=-Xmx4g ./start")),
        ({}, script("cd /app && exec java \\\n  -Xmx4g -jar $JAR 2>&1 | tee log")),
        ({}, script("java -Xmx4g -jar migrate.jar; ./notify")),
        ({}, script("# It's large.\nexport JAVA_OPTS='-Xms1g -Xmx4g'; exec ./start")),
        ({}, script('OPTS="-Xmx4g"\njava $OPTS Main')),
        ({}, script("if [ -f a ]; then\n  rm a\nfi\nJAVA_OPTS=-Xmx4g\nexport JAVA_OPTS\n./start")),
        ({}, script("cat <<EOF > a\nit's java -Xmx8g\nEOF\njava -Xmx4g Main")),
        (LARGE, script('export JAVA_OPTS="$JAVA_OPTS -Da=b"; java -version; ./start')),
        (LARGE, script("until nc -z db 80; do sleep 1; done; java ${JAVA_OPTS} Main")),
    ],
)
def test_heap_that_takes_effect_is_found(env, fields):
    assert [size.option for size in sizes_of(env, **fields)] == ["-Xmx4g"]


@pytest.mark.parametrize(
    ("env", "fields"),
    [
        (LARGE, command("java -jar app.jar")),
        (LARGE, command("node server.js")),
        (LARGE, command("chown -R 1000 /data")),
        (LARGE, script("until nc -z db 80; do sleep 1; done")),
        (LARGE, script("unset JAVA_OPTS; ./start")),
        (LARGE, command("./start --jvm-options=-Xmx1g")),
        (LARGE | {"_JAVA_OPTIONS": None}, {}),
        (TOOL | {"JAVA_OPTS": None}, {}),
        (TOOL, command("java @options Main")),
        (TOOL, script("java -Xmx$((LIMIT * 3 / 4))m Main")),
        (TOOL, script("su app -c 'java -Xmx1g Main'")),
        ({"SIZE": "4g", "JAVA_OPTS": "-Xmx4g -Xmx$(SIZE)"}, {}),
        ({"JAVA_OPTS": "-Xmx4g $(FROM_THE_IMAGE)"}, {}),
        ({"JAVA_OPTS": "-Xmx__HEAP__ -Xmso256k -Xmns64m"}, {}),
        ({"JAVA_TOOL_OPTIONS": "-Xmx0x10000000"}, {}),
        ({"JAVA_TOOL_OPTIONS": "-Xmx2g,-Dpassword=hunter2"}, {}),
        ({"HELP": "Pass -Xmx4g for an import."}, {}),
        ({"GOMEMLIMIT": "${LIMIT}MiB"}, {}),
        ({"GOMEMLIMIT": "ENC[AES256_GCM,data:a]"}, {}),
        ({"GOMEMLIMIT": "900Mi"}, command("java Main")),
        ({"GOMEMLIMIT": "900Mi"}, command("python3.12 app.py")),
        ({"NODE_OPTIONS": "--max-old-space-size=2G"}, command("nginx")),
        ({"JAVA_OPTS": "-Xms2g", "TOOL_OPTS": "-Xss1m"}, {"args": ["-Xms256m -Xmx512m"]}),
        ({"GOMEMLIMIT": "900Mi"}, script("GOMEMLIMIT=900MiB exec /app")),
        ({}, script("GOMEMLIMIT=900Mi; exec /app")),
        ({}, script("if [ -n $A ]; then\n export JAVA_OPTS=-Xmx4g\nfi\n./start")),
        ({}, script('[ -z "$A" ] && export JAVA_OPTS=-Xmx4g; ./start')),
        ({"JAVA_OPTS": f"-Xmx4g {PLACEHOLDER}", "GOMEMLIMIT": f"9{PLACEHOLDER}"}, {}),
        ({}, script("echo java -Xmx3Gi")),
        ({}, script("java -Xmx4g 'Main")),
        ({}, command("java Main -Xmx3Gi")),
        ({}, command("node server.js --max-old-space-size=2G")),
        ({}, command("node --max-old-space-size-percentage=50 server.js")),
        ({}, script("exec kubectl exec db -- java -Xmx4g Main")),
        ({"JAVA_OPTS": 5}, {"command": "java", "args": [1, {"a": "-Xmx4g"}]}),
    ],
)
def test_size_that_is_computed_or_without_effect_is_not_judged(env, fields):
    assert sizes_of(env, **fields) == ()


def test_initial_heap_in_a_variable_must_fit_the_heap_on_the_command_line():
    sizes = sizes_of({"JAVA_TOOL_OPTIONS": "-Xms768m"}, **command("java -Xmx512m Main"))

    assert [size.option for size in sizes if size.requirement] == ["-Xms768m"]


def test_last_definition_of_a_variable_wins():
    env = [{"name": "GOMEMLIMIT", "value": value} for value in ("1Gi", "2Gi")]

    assert [size.text for size in read_runtime_settings({"env": env}).sizes] == ["2Gi"]


@pytest.mark.parametrize(
    ("env", "fields", "is_certain"),
    [
        ({"JAVA_TOOL_OPTIONS": "-Xmx3Gi"}, {}, True),
        ({"NODE_OPTIONS": "--max-old-space-size=2G"}, command("npm start"), True),
        ({}, script("exec java -Xmx3Gi Main"), True),
        ({}, script("export GOMEMLIMIT=1Gi && /app"), True),
        ({}, {"args": ["java", "-Xmx3Gi", "Main"]}, True),
        ({}, {"command": ["java"], "args": ["-Xms256m -Xmx512m", "Main"]}, True),
        ({"JAVA_TOOL_OPTIONS": "-Xmx512m,-Xms256m"}, {}, True),
        ({}, {"args": ["-Xmx3Gi"]}, False),
        ({"JAVA_OPTS": "-Xmx3Gi"}, {}, False),
        ({"JAVA_OPTS": "-Xmx3Gi"}, script("java $JAVA_OPTS Main"), False),
    ],
)
def test_rejection_is_certain_only_if_the_runtime_reads_the_option(env, fields, is_certain):
    (size,) = sizes_of(env, **fields)

    assert size.requirement
    assert size.is_certain == is_certain


@pytest.mark.parametrize(
    ("env", "fields", "percentage"),
    [
        ({"JAVA_OPTS": "-XX:MaxRAMPercentage=50 -XX:MaxRAMPercentage=89.9"}, {}, 89.9),
        ({"JAVA_OPTS": "-XX:MaxRAMPercentage=90", "JAVA_TOOL_OPTIONS": "-Xmx$(A)"}, {}, None),
        ({"_JAVA_OPTIONS": "-XX:MaxRAMPercentage=90"}, script("java -XX:MaxRAMPercentage=5"), 90),
    ],
)
def test_last_percentage_counts_unless_the_heap_is_fixed(env, fields, percentage):
    assert read_runtime_settings(container(env, **fields)).max_ram_percentage == percentage


@pytest.mark.parametrize(("doublings", "options"), [(3, ["-Xmx4g"]), (200, [])])
def test_references_cannot_multiply_a_text_without_end(doublings, options):
    env = {"A0": "-Xmx4g"} | {f"A{n + 1}": f"$(A{n}) $(A{n})" for n in range(doublings)}

    sizes = sizes_of(env, **script(f"java $(A{doublings}) Main"))

    assert [size.option for size in sizes] == options
