"""Runs in the guest: join the control plane on the host as node-1, then run the host's commands.

Usage: join.py API_SERVER_PORT
"""

import json
import subprocess
import sys
from pathlib import Path
from xmlrpc.server import SimpleXMLRPCServer

from tests.guest.scripts.real_kubelet import CONFIG, IMAGE, IN, KUBELET, image


CONTAINERD = f"""\
version = 2
root = "/scratch/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{IMAGE}"
netns_mounts_under_state_dir = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "{IN}"
"""
IPAM = {"type": "host-local", "subnet": "10.88.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}
CNI = {"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": IPAM}]}
PREPARE = """
export PATH=$PATH:/usr/sbin
export GODEBUG=cpu.all=off  # emulated vector instructions are slower than plain ones
ip link set lo up
ip link set eth0 up
ip addr add 10.0.2.15/24 dev eth0
ip route add default via 10.0.2.2

mkdir -p /dev/pts /dev/shm
cp -a /etc /job/etc
mount --bind /job/etc /etc
mount --make-rshared /
echo '127.0.0.1 localhost' >/etc/hosts
: >/etc/resolv.conf
echo 'root:x:0:0::/tmp:/bin/sh' >/etc/passwd
printf '%032x\\n' 1 >/etc/machine-id
"""
START = """
# Stand in for kube-proxy: forward the kubernetes Service to the API server.
ip addr add 10.96.0.1/32 dev lo
nc -ll -p 443 -e nc 10.0.2.2 "$1" &

containerd --config containerd.toml >/tmp/containerd.log 2>&1 &
until ctr -n k8s.io images import busybox.tar; do sleep 1; done
[ ! -s memqos.tar ] || ctr --connect-timeout 5m -n k8s.io images import memqos.tar
# Stand in for systemd: start kubelet again if a test stops it.
while true; do
    ./kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig=/job/in/kubeconfig \\
        --hostname-override=node-1 --node-ip=10.0.2.15 >>/tmp/kubelet.log 2>&1 &
    echo $! >/tmp/kubelet.pid
    wait $! || break
done &
"""


def serve(start: str, *arguments: str) -> None:
    """Start the node with a bash script, and run commands until the host creates /tmp/stop."""
    with SimpleXMLRPCServer(("", 8000), logRequests=False) as server:
        subprocess.run(["bash", "-ec", PREPARE + start, "start", *arguments], cwd=IN, check=True)
        server.register_function(lambda command: subprocess.getstatusoutput(str(command)), "shell")  # noqa: S605  # its purpose
        while not Path("/tmp/stop").exists():  # noqa: S108  # in a disposable machine
            server.handle_request()


def main() -> None:
    # Under emulation, CPU limits and the default timeout are too tight.
    config = CONFIG | {"runtimeRequestTimeout": "10m", "cpuCFSQuota": False}
    config["reservedMemory"] = [{"numaNode": 0, "limits": {"memory": "200Mi"}}]
    del config["staticPodPath"], config["memoryReservationPolicy"]
    (KUBELET / "config.yaml").write_text(json.dumps(config))
    (IN / "containerd.toml").write_text(CONTAINERD)
    (IN / "pods.conflist").write_text(json.dumps(CNI))
    (IN / "busybox.tar").write_bytes(image())
    serve(START, sys.argv[1])


if __name__ == "__main__":
    main()
