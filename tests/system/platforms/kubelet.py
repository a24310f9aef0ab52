"""Stands in for the scheduler and the kubelet: runs the pods of the API server with Podman.

It knows the fields that the examples use: one container with its command, variables, a read-only
root, volumes and HTTP probes.
"""

import base64
import os
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from threading import Event

_TURN_S = 0.5
_BACKOFF_S = 10


class Kubelet:
    def __init__(self, site, api):
        self.site, self.api = site, api
        self.pods = {}
        self.is_over = Event()

    def run(self):
        with ThreadPoolExecutor(50) as threads:
            lives = []
            try:
                while not self.is_over.wait(_TURN_S):
                    lives += [threads.submit(each.live) for each in self._read_pods()]
                    for each in lives:
                        if each.done():
                            each.result()
            finally:
                self.is_over.set()

    def _read_pods(self):
        """Update the known pods, and yield the new ones."""
        for manifest in self.api("GET", "pods")["items"]:
            uid = manifest["metadata"]["uid"]
            if uid not in self.pods:
                self.pods[uid] = Pod(self, manifest, self.site.network.add_host(f"p{uid[:8]}"))
                yield self.pods[uid]
            self.pods[uid].metadata = manifest["metadata"]


class Probe:
    def __init__(self, spec, get):
        self._spec, self._get = spec, get
        self._due = self._failures = 0
        self.passes, self.has_failed = spec is None, False

    def check(self):
        if self._spec is None or time.monotonic() < self._due:
            return
        self._due = time.monotonic() + self._spec["periodSeconds"]
        request = self._spec["httpGet"]
        is_good = self._get(request["port"], request["path"], self._spec["timeoutSeconds"]) == 200
        self._failures = 0 if is_good else self._failures + 1
        self.has_failed = self._failures >= self._spec["failureThreshold"]
        self.passes = is_good or (self.passes and not self.has_failed)


class Pod:
    def __init__(self, kubelet, manifest, host):
        self._site, self._api, self._is_over = kubelet.site, kubelet.api, kubelet.is_over
        self.metadata, self._spec, self.host = manifest["metadata"], manifest["spec"], host
        (self._container,) = self._spec["containers"]
        self.name, self.image = self.metadata["name"], self._container["image"]
        self.is_ready = self.is_gone = False
        self.exit_codes = []

    @property
    def is_deleted(self):
        return "deletionTimestamp" in self.metadata or self._is_over.is_set()

    def signal(self, name):
        return not self._site.attempt("podman", "kill", "--signal", name, self.name).returncode

    def live(self):
        path = f"pods/{self.name}"
        binding = {"metadata": {"name": self.name}, "target": {"name": "node"}}
        is_bound = self._api("POST", f"{path}/binding", binding)  # it may be gone already
        again_at = 0
        while is_bound and not self.is_deleted:
            if time.monotonic() >= again_at:
                self._run_container()
                again_at = time.monotonic() + _BACKOFF_S
            self._is_over.wait(_TURN_S)
        self._site.network.unplug(self.host)
        self.is_gone = True
        self._api("DELETE", path, {"gracePeriodSeconds": 0})

    def _run_container(self):
        command = [*self._container.get("command", ()), *self._container.get("args", ())]
        run = ("podman", "run", *self._options(), self.image, *command)
        process = self._site.spawn(self.name, *run)
        startup, readiness, liveness = (
            Probe(self._container.get(f"{kind}Probe"), self._get)
            for kind in ("startup", "readiness", "liveness")
        )
        kill_at = None
        while process.poll() is None:
            if self._is_over.is_set() or (kill_at and time.monotonic() > kill_at):
                self.signal("KILL")
            elif not (self.is_deleted or startup.has_failed or liveness.has_failed):
                for probe in (readiness, liveness) if startup.passes else (startup,):
                    probe.check()
                self._report(is_ready=startup.passes and readiness.passes)
            elif kill_at is None and self.signal("TERM"):
                failed = "startupProbe" if startup.has_failed else "livenessProbe"
                spec = self._spec if self.is_deleted else self._spec | self._container[failed]
                kill_at = time.monotonic() + spec["terminationGracePeriodSeconds"]
            time.sleep(_TURN_S)
        self.exit_codes.append(process.returncode)
        self._report(is_ready=False)

    def _get(self, port, path, timeout_s):
        return self._site.get(self.host.address, port, path, timeout_s=timeout_s)[0]

    def _report(self, *, is_ready):
        if is_ready != self.is_ready:
            now = datetime.now(UTC).isoformat(timespec="seconds")
            ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
            status = {"phase": "Running", "podIP": self.host.address, "conditions": [ready]}
            self._api("PATCH", f"pods/{self.name}/status", {"status": status})
            self.is_ready = is_ready

    def _options(self):
        yield from ("--rm", "--pull=never", f"--name={self.name}", f"--hostname={self.name}")
        yield f"--network=ns:/run/netns/{self.host.namespace}"
        yield f"--add-host={self.name}:{self.host.address}"
        if self._spec.get("shareProcessNamespace"):
            yield "--init"  # in place of the pause container
        yield "--dns=127.0.0.1"
        yield f"--volume={self._site.ledger.volume}"
        for each in self._container["env"]:
            value = each.get("value") or self._secret(**each["valueFrom"]["secretKeyRef"])
            yield f"--env={each['name']}={value}"
        if self._container.get("securityContext", {}).get("readOnlyRootFilesystem"):
            yield from ("--read-only", "--read-only-tmpfs=false")
        volumes = {each["name"]: each for each in self._spec.get("volumes", ())}
        for mount in self._container.get("volumeMounts", ()):
            volume = volumes[mount["name"]]
            if "emptyDir" in volume:
                yield f"--tmpfs={mount['mountPath']}:mode=1777"
                continue
            claim = self._site.room / f"claim-{volume['persistentVolumeClaim']['claimName']}"
            claim.mkdir(exist_ok=True)
            os.chown(claim, 0, self._spec["securityContext"]["fsGroup"])
            claim.chmod(0o2775)
            yield f"--volume={claim}:{mount['mountPath']}"

    def _secret(self, name, key):
        return base64.b64decode(self._api("GET", f"secrets/{name}")["data"][key]).decode()
