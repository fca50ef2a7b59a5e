"""Runs a Kubernetes cluster of one node, with Services and cluster DNS.

The process must be in the namespaces that `engine.private_engine` has prepared. Programs on the
node can reach pods and Services, and resolve their names.
"""

import contextlib
import json
import os
import secrets
import subprocess
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.programs.image import engine
from tests.support.servers import databases, dependencies

ADDRESS = "10.88.0.1"
"""The address of the node, which is also the gateway of its pods."""

IMAGE = "tidings:kubernetes"
PAUSE_IMAGE = "pause:kubernetes"

START_TIMEOUT_S = 600.0

_VERSION = "=1.34"
_PODS, _SERVICES = "10.88.0.0/24", "10.96.0.0/24"
_RUNTIME = "/run/containerd/containerd.sock"

_KERNEL_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}
"""The kubelet insists on these values. It is shown private files, so the machine keeps its own."""


@dataclass(frozen=True)
class Tools:
    """The programs of a node."""

    environment: Mapping[str, str]
    """The variables that find them."""
    network_plugins: Path


def prepare(engine_programs: Path) -> Tools:
    """Fetch the programs that the Docker engine lacks. This needs the network."""
    packages = ["containernetworking-plugins"]
    plugins = dependencies.cached_build(
        "cni-plugins", packages, lambda folder: engine.unpack_packages(packages, folder)
    )
    multi_call = engine_programs / "usr/sbin/xtables-legacy-multi"

    def link_iptables(folder: Path) -> None:
        for name in ("iptables-save", "iptables-restore"):
            (folder / name).symlink_to(multi_call)

    folders = [
        dependencies.cached_build("iptables-links", [str(multi_call)], link_iptables),
        *(
            dependencies.conda_programs(f"kubernetes-{part}", _VERSION)
            for part in ("server", "node", "client")
        ),
        dependencies.conda_programs("coredns"),
        *(engine_programs / "usr" / name for name in ("bin", "sbin")),
    ]
    path = os.pathsep.join([*map(str, folders), os.environ["PATH"]])
    return Tools({"PATH": path, **engine.library_paths(engine_programs)}, plugins / "usr/lib/cni")


@contextlib.contextmanager
def running_node(tools: Tools, folder: Path, images: Path) -> Iterator[dict[str, str]]:
    """Run the node with the images of an archive, and yield the environment for kubectl."""
    environment = {**os.environ, **tools.environment, "KUBECONFIG": f"{folder}/kubeconfig"}

    def run(*command: str) -> bool:
        return engine.succeeds(environment, *command)

    def wait_for(*command: str) -> None:
        deadline_s = time.perf_counter() + START_TIMEOUT_S
        while not run(*command):
            ended = [name for name, process in processes.items() if process.poll() is not None]
            if ended or time.perf_counter() > deadline_s:
                logs = [(folder / f"{name}.log").read_text()[-2000:] for name in ended or processes]
                raise AssertionError("\n".join([f"{' '.join(command)} keeps failing:", *logs]))
            time.sleep(1)

    def start(name: str) -> None:
        processes[name] = subprocess.Popen(
            [name, *arguments[name]],
            stdout=stack.enter_context((folder / f"{name}.log").open("w")),
            stderr=subprocess.STDOUT,
            env=environment,
        )
        stack.callback(processes[name].wait)
        stack.callback(processes[name].kill)

    _prepare_host(folder)
    # The Docker engine has made this namespace drop forwarded packets, also those between pods.
    subprocess.run(["iptables", "--policy", "FORWARD", "ACCEPT"], env=environment, check=True)
    processes: dict[str, subprocess.Popen[bytes]] = {}
    with databases.etcd() as etcd, contextlib.ExitStack() as stack:
        arguments = _control_plane(folder, etcd.address) | _worker(folder, tools)
        start("containerd")
        start("kube-apiserver")
        wait_for("ctr", "--namespace=k8s.io", "images", "import", str(images))
        wait_for("kubectl", "get", "--raw=/readyz")
        for name in [name for name in arguments if name not in processes]:
            start(name)
        wait_for("kubectl", "wait", "--for=condition=Ready", "node/node", "--timeout=0")
        wait_for("getent", "hosts", "kubernetes.default.svc")
        yield environment


def _prepare_host(folder: Path) -> None:
    for directory in ("/var/lib", "/var/log"):
        engine.make_private(directory)
    for name, value in _KERNEL_SETTINGS.items():
        substitute = folder / name.replace("/", ".")
        substitute.write_text(f"{value}\n")
        dependencies.run(["mount", "--bind", str(substitute), f"/proc/sys/{name}"])
    for command in (
        "ip link add pods type bridge",
        f"ip address add {ADDRESS}/24 dev pods",
        "ip link set pods up",
        # Packets for a Service need a route before they are translated.
        "ip route add default dev pods",
    ):
        dependencies.run(command.split())
    resolver = folder / "resolv.conf"
    resolver.write_text(f"nameserver {ADDRESS}\nsearch cluster.local\noptions ndots:5\n")
    dependencies.run(["mount", "--bind", str(resolver), "/etc/resolv.conf"])


def _write(path: Path, content: str | Mapping[str, object]) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content))
    return path


def _control_plane(folder: Path, etcd: str) -> dict[str, list[str]]:
    """Write the configuration of each program, and return its arguments."""
    token, (certificate, key) = secrets.token_hex(), databases.make_certificate(folder)
    server = {"server": "https://127.0.0.1:6443", "certificate-authority": str(certificate)}
    kubeconfig = _write(
        folder / "kubeconfig",
        {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        },
    )
    tokens = _write(folder / "tokens", f"{token},test,test,system:masters\n")
    zone = f"kubernetes cluster.local {{\nkubeconfig {kubeconfig} test\n}}"
    # The root zone is not forwarded, so other names fail at once.
    corefile = _write(folder / "Corefile", f".:53 {{\nbind {ADDRESS}\n{zone}\ncache 30\n}}\n")
    controller = [f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0"]
    return {
        "kube-apiserver": [
            *(f"--etcd-servers=http://{etcd}", f"--advertise-address={ADDRESS}"),
            *(f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}"),
            *(f"--token-auth-file={tokens}", f"--service-cluster-ip-range={_SERVICES}"),
            *(f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}"),
            "--service-account-issuer=https://kubernetes.default.svc",
            "--kubelet-preferred-address-types=InternalIP",
            # The cache needs a newer etcd than Debian's.
            "--watch-cache=false",
        ],
        "kube-controller-manager": [
            *controller,
            f"--root-ca-file={certificate}",
            f"--flex-volume-plugin-dir={folder}/volume-plugins",
        ],
        "kube-scheduler": controller,
        "coredns": [f"-conf={corefile}"],
    }


def _worker(folder: Path, tools: Tools) -> dict[str, list[str]]:
    """Write the configuration of each program, and return its arguments."""
    bridge = {"type": "bridge", "bridge": "pods", "isDefaultGateway": True, "hairpinMode": True}
    addresses = {"type": "host-local", "subnet": _PODS, "gateway": ADDRESS}
    network = {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge | {"ipam": addresses}]}
    _write(folder / "networks/pods.conflist", network)
    containerd = f"""
        version = 2
        root = "{folder}/containerd"
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "docker.io/library/{PAUSE_IMAGE}"
        restrict_oom_score_adj = true
        disable_apparmor = true
        cni = {{bin_dir = "{tools.network_plugins}", conf_dir = "{folder}/networks"}}
    """
    kubelet = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "containerRuntimeEndpoint": f"unix://{_RUNTIME}",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "clusterDNS": [ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "volumePluginDir": f"{folder}/volume-plugins",
        # The machine's settings, cgroups and disk are not the kubelet's to manage.
        "protectKernelDefaults": True,
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "failSwapOn": False,
        "oomScoreAdj": 0,
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"nodefs.available": "0%", "imagefs.available": "0%"},
    }
    identity = [f"--kubeconfig={folder}/kubeconfig", "--hostname-override=node"]
    return {
        "containerd": [f"--config={_write(folder / 'containerd.toml', containerd)}"],
        "kubelet": [
            *identity,
            *(f"--config={_write(folder / 'kubelet.json', kubelet)}", f"--node-ip={ADDRESS}"),
        ],
        "kube-proxy": [
            *identity,
            *(f"--cluster-cidr={_PODS}", "--oom-score-adj=0"),
            # Zero leaves the machine's settings alone.
            *("--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0"),
            "--conntrack-tcp-timeout-close-wait=0",
        ],
    }
