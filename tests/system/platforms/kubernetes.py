"""Kubernetes' own etcd, API server and controllers, which run ``kubernetes.yaml`` at a site."""

import json
import secrets
import shutil
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.certificates import self_signed
from tests.system.platforms.kubelet import Kubelet
from tests.system.platforms.sites import SLOW_S
from tests.waiting import eventually

WORKERS, WATCH = "deployment/shop-default", "shop-watch"
_PORT = 6443

needs_kubernetes = pytest.mark.skipif(
    not all(map(shutil.which, ("etcd", "kube-apiserver", "kube-controller-manager", "kubectl"))),
    reason="it needs etcd, kubernetes-server and kubernetes-client (conda-forge) on the PATH",
)


class Kubernetes:
    def __init__(self, site):
        self.site, self.kubelet = site, Kubelet(site, self.api)
        self._token = secrets.token_hex()
        self._certificate, self._key = self_signed(site.room)
        self._tls = ssl.create_default_context(cafile=self._certificate)
        self._running = None

    def start(self, broker):
        """Follow the comment at the top of the manifest, and wait for all pods."""
        site = self.site
        self._start_api_server()
        site.start_broker(broker)
        for target in ("workers", "watch"):
            site.build(target, "v1")
        eventually(lambda: not site.attempt("kubectl", "get", "--raw=/readyz").returncode, SLOW_S)
        site.serve(
            *("controllers", "kube-controller-manager", f"--kubeconfig={site.room}/.kube/config"),
            *("--leader-elect=false", "--secure-port=0"),
            "--controllers=deployment,replicaset,endpoint",
        )
        self._running = site.stack.enter_context(ThreadPoolExecutor(1)).submit(self.kubelet.run)
        site.stack.callback(self.kubelet.is_over.set)
        url = f"--from-literal=url={site.env['CELERY_BROKER_URL']}"
        self.kubectl("create", "secret", "generic", "broker", url)
        self.kubectl("apply", "--validate=strict", "-f", "kubernetes.yaml")
        self.settle(3, "v1")
        for group in ("mail", "reports"):
            self.kubectl("rollout", "status", f"deployment/shop-{group}", f"--timeout={SLOW_S}s")
        self.until(self.watch)

    def _start_api_server(self):
        site, key = self.site, self._key
        (site.room / "tokens").write_text(f"{self._token},admin,admin,system:masters\n")
        site.serve("etcd", "etcd", "--unsafe-no-fsync")
        site.serve(
            *("apiserver", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379"),
            *(f"--advertise-address={site.node.address}", "--token-auth-file=tokens"),
            *(f"--tls-cert-file={self._certificate}", f"--tls-private-key-file={key}"),
            f"--service-account-key-file={self._certificate}",
            f"--service-account-signing-key-file={key}",
            *("--service-account-issuer=test", "--disable-admission-plugins=ServiceAccount"),
        )
        server = f"--server=https://localhost:{_PORT}"
        authority = f"--certificate-authority={self._certificate}"
        self.kubectl("config", "set-cluster", "test", server, authority)
        self.kubectl("config", "set-credentials", "test", f"--token={self._token}")
        self.kubectl("config", "set-context", "test", "--cluster=test", "--user=test")
        self.kubectl("config", "use-context", "test")

    def kubectl(self, *words):
        return self.site.run("kubectl", *words)

    def api(self, method, path, body=None):
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        with closing(HTTPConnection("localhost", _PORT)) as http:
            plain = self.site.node.connected("127.0.0.1", _PORT)
            http.sock = self._tls.wrap_socket(plain, server_hostname="localhost")
            path = f"/api/v1/namespaces/default/{path}"
            http.request(method, path, body and json.dumps(body), headers)
            reply = http.getresponse()
            if reply.status == 404:
                return None
            assert reply.status < 300, reply.read()
            return json.load(reply)

    def until(self, condition, timeout_s=SLOW_S):
        """Wait for a condition, but raise an error of the kubelet at once."""
        running = self._running
        return eventually(lambda: running.result() if running.done() else condition(), timeout_s)

    def pods(self, prefix="shop-default"):
        pods = list(self.kubelet.pods.values())
        return [each for each in pods if each.name.startswith(prefix) and not each.is_gone]

    def watch(self):
        """Return the pod of ``cyme watch`` if it is ready."""
        return next((it for it in self.pods(WATCH) if it.is_ready and not it.is_deleted), None)

    def cyme(self, *words):
        return self.site.attempt("podman", "exec", self.until(self.watch).name, "cyme", *words)

    def set_image(self, release):
        self.kubectl("set", "image", WORKERS, f"worker={self.site.build('workers', release)}")

    def settle(self, replicas, release, name="shop-default"):
        wanted = [(f"shop-workers:{release}", True)] * replicas
        self.until(lambda: [(each.image, each.is_ready) for each in self.pods(name)] == wanted)
        self.kubectl("rollout", "status", f"deployment/{name}")
