"""Guest script: install containerd and kubelet as services, then run the host's commands."""

from pathlib import Path

from tests.guest.scripts.join import serve
from tests.guest.scripts.real_kubelet import CONTAINERD, IN, PROGRAM, image


UNIT = """\
[Service]
# Emulated vector instructions are slower than plain ones.
Environment=GODEBUG=cpu.all=off
ExecStart={command}
StandardError=append:/var/log/{name}.log
"""
COMMANDS = {
    "containerd": f"/usr/bin/containerd --config {IN}/containerd.toml",
    "kubelet": f"{PROGRAM} --config=/var/lib/kubelet/config.yaml --hostname-override=node",
}
START = """
systemctl start containerd
until ctr -n k8s.io images import --snapshotter native busybox.tar; do sleep 1; done
"""


def main() -> None:
    (IN / "containerd.toml").write_text(CONTAINERD)
    (IN / "busybox.tar").write_bytes(image())
    for name, command in COMMANDS.items():
        unit = UNIT.format(name=name, command=command)
        Path(f"/run/systemd/system/{name}.service").write_text(unit)
    serve(START)


if __name__ == "__main__":
    main()
