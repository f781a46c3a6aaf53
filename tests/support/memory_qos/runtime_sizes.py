"""Spellings of sizes, and what Go 1.27, OpenJDK 25 and Node.js 26 do with each."""

from collections.abc import Iterable, Mapping
from typing import Any

from memqos.manifests.runtimes.sizes import RuntimeSize, read_runtime_settings


MIB = 1 << 20

#: The options that the JVM accepts, each with its maximum heap in MiB.
JAVA_HEAPS = {
    "-Xmx512m": 512,
    "-Xmx512M": 512,
    "-Xmx0512m": 512,
    "-Xmx1g": 1024,
    "-Xmx2G": 2048,
    "-Xmx524288k": 512,
    "-Xmx536870912": 512,
    "-XX:MaxHeapSize=1g": 1024,
    "-Xmx2g -Xmx512m": 512,
    "-Xmx2g -XX:MaxHeapSize=512m": 512,
    "-Xms1g -Xmx1024m": 1024,
    "-Xmx512 -Xmx1g": 1024,
    "-Xms0 -Xss1m -Xmn64m -XX:InitialHeapSize=128m -Xmx1g": 1024,
    "-XX:MaxMetaspaceSize=1g -XX:MaxDirectMemorySize=1G -Xmx1g": 1024,
}
#: The options that the JVM rejects, each with what was evidently meant.
JAVA_REJECTED = {
    "-Xmx3Gi": "-Xmx3g",
    "-Xmx512Mi": "-Xmx512m",
    "-Xmx512mb": "-Xmx512m",
    "-Xmx2GB": "-Xmx2g",
    "-Xmx1.5g": "-Xmx1536m",
    "-Xmx=1g": "-Xmx1g",
    "-Xmx512": "-Xmx512m",
    "-Xmx1.073741824e+09": "-Xmx1g",
    "-Xmx3Gi -Xmx1g": "-Xmx3g",
    "-XX:MaxHeapSize=1Gi": "-XX:MaxHeapSize=1g",
    "-Xms256Mi": "-Xms256m",
    "-Xms256": "-Xms256m",
    "-Xmn64Mi": "-Xmn64m",
    "-Xss8Mi": "-Xss8m",
    "-XX:InitialHeapSize=64Mi": "-XX:InitialHeapSize=64m",
    "-XX:MaxMetaspaceSize=1Gi": "-XX:MaxMetaspaceSize=1g",
    "-XX:MaxDirectMemorySize=1Gi": "-XX:MaxDirectMemorySize=1g",
    "-Xmx 512m": "-Xmx512m",
    "-Xmx 512": "-Xmx512m",
    "-Xmx 3Gi": "-Xmx3g",
    "-Xss 512k": "-Xss512k",
    "-Xmx 75%": None,
    "-Xms1025m -Xmx1g": None,
    "-Xmx": None,
    "-Xmxm": None,
    "-Xmx0": None,
    "-Xmx2": None,
    "-Xmx2047k": None,
    "-Xmx-1g": None,
    "-Xmx75%": None,
    "-Xmx1,5g": None,
    "-Xmx9999999999999999999g": None,
}
NODE_HEAPS = {
    "--max-old-space-size=512": 512,
    "--max-old-space-size=0512": 512,
    "--max-old-space-size=+512": 512,
    "--max_old_space_size=2048": 2048,
    "--max-old-space-size=2048 --max_old-space_size=512": 512,
}
#: With these, Node.js starts and chooses the size itself.
NODE_DEFAULTS = (
    "--max-old-space-size=0",
    "--max-old-space-size=-1",
    "--max-old-space-size=512 --max-old-space-size=0",
    "--max-semi-space-size=16",
)
#: With these, Node.js 26 ignores the fixed size.
NODE_PERCENTAGES = (
    "--max-old-space-size=4096 --max-old-space-size-percentage=50",
    "--max_old_space_size_percentage=50 --max-old-space-size=4096",
    "--max-old-space-size-percentage 50 --max-old-space-size=4096",
)
NODE_REJECTED = {
    "--max-old-space-size=2G": "--max-old-space-size=2048",
    "--max-old-space-size=512m": "--max-old-space-size=512",
    "--max_old_space_size=1.5Gi": "--max_old_space_size=1536",
    "--max-old-space-size=512.5": "--max-old-space-size=512",
    "--max-old-space-size=1e3": "--max-old-space-size=1000",
    "--max-old-space-size=2G --max-old-space-size=512": "--max-old-space-size=2048",
    "--max-semi-space-size=16m": "--max-semi-space-size=16",
    "--max-old-space-size 512": "--max-old-space-size=512",
    "--max-old-space-size 2G": "--max-old-space-size=2048",
    "--max-semi-space-size 16": "--max-semi-space-size=16",
    "--max-old-space-size=75%": None,
}
GO_ACCEPTED = ("", "off", "0", "900000000", "+900MiB", "900000000B", "9000KiB", "1GiB", "1TiB")
GO_REJECTED = {
    "900Mi": "900MiB",
    "900M": "900MiB",
    "900MB": "900MiB",
    "900mib": "900MiB",
    "900 MiB": "900MiB",
    "900MiB\n": "900MiB",
    "2Gi": "2GiB",
    "1.5GiB": "1536MiB",
    "1.073741824e+09": "1GiB",
    "MiB": None,
    "OFF": None,
    "90%": None,
    "-1": None,
    "1PiB": None,
    "9999999999GiB": None,
}


def container(env: Mapping[str, Any] | None = None, **fields: Any) -> dict[str, Any]:
    """Build a container. A variable whose value is None comes from a Secret."""
    secret = {"valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}}
    variables = [
        {"name": name, **(secret if value is None else {"value": value})}
        for name, value in (env or {}).items()
    ]
    return {"name": "app", "image": "app", "env": variables, **fields}


def sizes_of(env: Mapping[str, Any] | None = None, **fields: Any) -> tuple[RuntimeSize, ...]:
    """Return the sizes that memqos reads in a container."""
    return without_go_limits(read_runtime_settings(container(env, **fields)).sizes)


def without_go_limits(sizes: Iterable[RuntimeSize]) -> tuple[RuntimeSize, ...]:
    """Leave out each valid GOMEMLIMIT, which only matters with throttling."""
    return tuple(size for size in sizes if size.go_limit is None)
