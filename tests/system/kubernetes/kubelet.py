"""Stands in for the kubelets of a few machines, the provisioner of volumes, and the network.

Each pod that is bound to one of its nodes becomes a real process, in a file system of its own
(bubblewrap), with a loopback address as the pod's IP. All of them share a hosts file, which has the
names that Kubernetes' DNS would know."""

import base64
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time
import traceback

from kubernetes.control_plane import HOST, PORT, Refused

PROVISIONER = "ottla.io/test"
ZONE = "topology.kubernetes.io/zone"


def now():
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


def name_of(thing):
    return thing["metadata"]["name"]


def key_of(thing):
    return f"{thing['metadata'].get('namespace')}/{name_of(thing)}"


class Container:
    """The process of a pod's only container, with its volumes."""

    def __init__(self, kubelet, pod, address):
        self.kubelet, self.pod, self.address = kubelet, pod, address
        self.uid = pod["metadata"]["uid"]
        self.spec = pod["spec"]["containers"][0]
        self.directory = kubelet.directory / "pods" / f"{name_of(pod)}-{self.uid[:8]}"
        self.directory.mkdir(parents=True)
        self.log = self.directory / "log"
        self.token = None
        self.process = self.child = self.status_pipe = None
        self.restarts = 0
        self.ended = 0.0
        self.last = None
        self.is_ready, self.ready_since = False, now()
        self.probed = 0.0
        self.stopping = None
        self.reported = None

    def environment(self):
        values = {"KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": str(PORT)}
        for entry in self.spec.get("env", []):
            source = entry.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
            value = self.field(source).decode() if source else entry.get("value", "")
            values[entry["name"]] = re.sub(r"\$\((\w+)\)", lambda it: values[it[1]], value)
        return values

    def files_of(self, volume):
        """The files of a volume, or the directory that it is."""
        namespace = self.pod["metadata"]["namespace"]
        path = f"/api/v1/namespaces/{namespace}"
        if "secret" in volume:
            # The name has another key in a projected volume.
            name = volume["secret"].get("secretName") or volume["secret"]["name"]
            secret = self.kubelet.get(f"{path}/secrets/{name}")
            return {key: base64.b64decode(value) for key, value in secret["data"].items()}
        if "configMap" in volume:
            found = self.kubelet.get(f"{path}/configmaps/{volume['configMap']['name']}")
            return {key: self.with_address(value) for key, value in found["data"].items()}
        if "downwardAPI" in volume:
            items = volume["downwardAPI"]["items"]
            return {item["path"]: self.field(item["fieldRef"]["fieldPath"]) for item in items}
        if "serviceAccountToken" in volume:
            if self.token is None:
                account = self.pod["spec"]["serviceAccountName"]
                request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
                           "spec": {"expirationSeconds": 3600}}
                self.token = self.kubelet.plane.call(
                    "POST", f"{path}/serviceaccounts/{account}/token", request)["status"]["token"]
            return {"token": self.token.encode()}
        if "projected" in volume:
            files = {}
            for source in volume["projected"]["sources"]:
                files.update(self.files_of(source))
            return files
        if "persistentVolumeClaim" in volume:
            claim = volume["persistentVolumeClaim"]["claimName"]
            claim = self.kubelet.get(f"{path}/persistentvolumeclaims/{claim}")
            return self.kubelet.volume(claim["spec"]["volumeName"])
        own = self.directory / volume["name"]
        own.mkdir(exist_ok=True)
        return own

    def field(self, path):
        """A field of the pod."""
        metadata = self.pod["metadata"]
        if path.startswith("metadata.annotations['"):
            return self.with_address(metadata["annotations"][path.split("'")[1]])
        fields = {"metadata.name": name_of(self.pod), "metadata.namespace": metadata["namespace"]}
        return fields[path].encode()

    def with_address(self, text):
        """All pods share this machine's ports, so that each listens only at its own address."""
        if "[node]" in text:
            text = text.replace('listen = "0.0.0.0:', f'listen = "{self.address}:')
            text += (f'\n[listen]\nclient = "{self.address}:9092"\n'
                     f'internal = "{self.address}:9093"\n')
        return text.encode()

    def mounts(self):
        volumes = {volume["name"]: volume for volume in self.pod["spec"].get("volumes", [])}
        environment = self.environment()
        for mount in self.spec.get("volumeMounts", []):
            files = self.files_of(volumes[mount["name"]])
            if isinstance(files, dict):
                source = self.directory / mount["name"]
                write_atomically(source, files)
            else:
                source = files
            if "subPathExpr" in mount:
                # It does not follow the volume.
                name = re.sub(r"\$\((\w+)\)", lambda it: environment[it[1]],
                              mount["subPathExpr"])
                source = self.directory / f"{mount['name']}-{name}"
                if not source.exists():
                    source.write_bytes(files[name])
            kind = "--ro-bind" if isinstance(files, dict) else "--bind"
            yield [kind, str(source), mount["mountPath"]]

    def refresh(self):
        """New content of volumes, as a kubelet writes it."""
        for volume in self.pod["spec"].get("volumes", []):
            source = self.directory / volume["name"]
            if {"secret", "configMap", "projected"} & volume.keys() and source.exists():
                write_atomically(source, self.files_of(volume))

    def command(self, arguments):
        binary = self.kubelet.images.get(self.spec["image"])
        if binary is None:
            raise LookupError(f"there is no image {self.spec['image']}")
        command = [self.kubelet.bwrap, "--die-with-parent", "--clearenv"]
        for folder in ["/usr", "/lib", "/lib64", "/bin", "/etc/ssl/certs"]:
            command += ["--ro-bind", folder, folder]
        command += ["--dev", "/dev", "--proc", "/proc", "--tmpfs", "/tmp",
                    "--ro-bind", str(self.kubelet.hosts), "/etc/hosts",
                    "--ro-bind", str(self.kubelet.resolver), "/etc/resolv.conf",
                    "--ro-bind", str(binary), "/" + binary.name]
        for mount in self.mounts():
            command += mount
        for name, value in self.environment().items():
            command += ["--setenv", name, value]
        return [*command, *arguments]

    def start(self):
        binary = self.kubelet.images.get(self.spec["image"])
        arguments = self.spec.get("command", [f"/{binary.name}" if binary else ""])
        values = self.environment()
        more = [re.sub(r"\$\((\w+)\)", lambda it: values.get(it[1], it[0]), argument)
                for argument in self.spec.get("args", [])]
        command = self.command([*arguments, *more])
        reading, writing = os.pipe()
        command[1:1] = ["--json-status-fd", str(writing)]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, pass_fds=[writing],
                                            stdin=subprocess.DEVNULL, start_new_session=True)
        os.close(writing)
        # It stays open: otherwise bwrap ends with SIGPIPE instead of the program's exit code.
        self.status_pipe = os.fdopen(reading)
        line = self.status_pipe.readline()
        self.child = json.loads(line)["child-pid"] if line else self.process.pid

    def signal(self, number):
        if self.process and self.process.poll() is None:
            try:
                os.kill(self.child, number)
            except ProcessLookupError:
                pass

    def probe(self):
        probe = self.spec.get("readinessProbe", {}).get("exec")
        pause = 5 if self.is_ready else 0.5
        if time.monotonic() - self.probed < pause:
            return self.is_ready
        self.probed = time.monotonic()
        if not probe:
            return True
        done = subprocess.run(self.probe_command(probe["command"]), capture_output=True, timeout=20)
        return done.returncode == 0

    def probe_command(self, arguments):
        return self.command(arguments)

    def look(self):
        """Starts, probes or stops the process. Returns whether the pod is gone."""
        is_running = self.process and self.process.poll() is None
        if "deletionTimestamp" in self.pod["metadata"]:
            if not is_running:
                return True
            if self.stopping is None:
                self.stopping = time.monotonic()
                self.signal(signal.SIGTERM)
            grace = self.pod["metadata"].get("deletionGracePeriodSeconds", 30)
            if time.monotonic() - self.stopping > grace:
                self.signal(signal.SIGKILL)
            self.set_ready(self.is_ready and self.probe())
            return False
        if not is_running:
            self.set_ready(False)
            if self.process:
                self.note_end()
            if time.monotonic() - self.ended > 1 and not self.is_done():
                self.start()
            return False
        self.set_ready(self.probe())
        return False

    def is_done(self):
        return self.last and self.pod["spec"]["restartPolicy"] == "Never"

    def note_end(self):
        self.ended = time.monotonic()
        self.restarts += 1
        self.status_pipe.close()
        code, self.process = self.process.returncode, None
        text = self.log.read_text(errors="replace")[-1500:] if code else ""
        self.last = {"terminated": {"exitCode": code, "reason": "Error" if code else "Completed",
                                    "message": text, "finishedAt": now()}}

    def set_ready(self, is_ready):
        if is_ready != self.is_ready:
            self.is_ready, self.ready_since = is_ready, now()

    def status(self, trouble=None):
        if self.process and self.process.poll() is None:
            state = {"running": {"startedAt": None}}
        elif self.is_done():
            state = self.last
        else:
            reason = "ErrImagePull" if trouble else "CrashLoopBackOff"
            state = {"waiting": {"reason": reason, "message": trouble}}
        container = {"name": self.spec["name"], "image": self.spec["image"], "imageID": "",
                     "ready": self.is_ready, "restartCount": self.restarts, "state": state,
                     "lastState": self.last or {}}
        ready = "True" if self.is_ready else "False"
        phase = "Running" if self.process or self.last else "Pending"
        if self.is_done():
            phase = "Failed" if self.last["terminated"]["exitCode"] else "Succeeded"
        return {"phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}],
                "containerStatuses": [container],
                "conditions": [
                    {"type": kind, "status": ready, "lastTransitionTime": self.ready_since}
                    for kind in ("Ready", "ContainersReady")
                ] + [{"type": "PodScheduled", "status": "True", "lastTransitionTime": None}]}


def write_atomically(folder, files):
    """Writes files as a kubelet does: links that point to a folder, which is replaced at once."""
    folder.mkdir(exist_ok=True)
    current = folder / "..data"
    known = current.iterdir() if current.exists() else []
    if files and {path.name: path.read_bytes() for path in known} == files:
        return
    content = folder / f"..{time.monotonic_ns()}"
    content.mkdir()
    for name, data in files.items():
        (content / name).write_bytes(data)
        (content / name).chmod(0o440)
    link = folder / "..new"
    link.symlink_to(content.name)
    before = current.resolve() if current.exists() else None
    link.replace(current)
    for name in files:
        if not (folder / name).is_symlink():
            (folder / name).symlink_to(f"..data/{name}")
    if before:
        shutil.rmtree(before)


class Kubelet(threading.Thread):
    """Looks at everything a few times in a second."""

    def __init__(self, plane, directory, nodes, images):
        """`nodes` has the zone of each node, `images` the program of each image."""
        super().__init__(daemon=True)
        self.plane, self.directory, self.nodes, self.images = plane, directory, nodes, images
        self.get = plane.get
        self.bwrap = str(plane.bin / "bwrap")
        self.hosts, self.resolver = directory / "hosts", directory / "resolv.conf"
        self.hosts.write_text("127.0.0.1 localhost\n")
        # Nobody answers there: what the hosts file does not know does not exist.
        self.resolver.write_text(f"nameserver {HOST}\noptions timeout:1 attempts:1\n")
        self.containers = {}
        self.addresses = 0
        # Names outside of Kubernetes: that of each node of Ottla, by its id.
        self.extra_hosts = {}
        # What volumes have at first, by the name of their claim.
        self.restored = {}
        # Folders with the content of Secrets, for programs that run outside of pods.
        self.exported = {}
        self.ends = threading.Event()
        self.lock = threading.RLock()
        for name, zone in nodes.items():
            self.register(name, zone)
        plane.call("POST", "/apis/storage.k8s.io/v1/storageclasses", {
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
            "metadata": {"name": "standard", "annotations": {
                "storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": PROVISIONER, "volumeBindingMode": "WaitForFirstConsumer",
            "allowVolumeExpansion": True})

    def register(self, name, zone):
        labels = {ZONE: zone, "kubernetes.io/hostname": name}
        self.plane.call("POST", "/api/v1/nodes", {
            "apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}})
        size = {"cpu": "64", "memory": "256Gi", "pods": "100", "ephemeral-storage": "1Ti"}
        self.plane.patch(f"/api/v1/nodes/{name}/status", {"status": {
            "capacity": size, "allocatable": size,
            "conditions": [{"type": "Ready", "status": "True", "reason": "Test",
                            "lastHeartbeatTime": now(), "lastTransitionTime": now()}]}})
        # The taint that keeps pods away from a node that has not reported yet.
        self.plane.patch(f"/api/v1/nodes/{name}", {"spec": {"taints": None}})

    def volume(self, name):
        path = self.directory / "volumes" / name
        path.mkdir(parents=True, exist_ok=True)
        return path

    def run(self):
        while not self.ends.is_set():
            try:
                self.look()
            except (OSError, Refused, TimeoutError):
                # An object changed or went in the meantime, or the API server ends.
                if os.environ.get("OTTLA_TEST_VERBOSE"):
                    traceback.print_exc()
            time.sleep(0.15)

    def export(self, namespace, secret):
        """A folder that follows a Secret."""
        folder = self.directory / "secrets" / f"{namespace}-{secret}"
        folder.parent.mkdir(exist_ok=True)
        self.exported[folder] = f"/api/v1/namespaces/{namespace}/secrets/{secret}"
        self.refresh_exported()
        return folder

    def refresh_exported(self):
        # The kubelet's thread and the test's thread write the same folders.
        with self.lock:
            for folder, path in list(self.exported.items()):
                try:
                    data = self.get(path)["data"]
                except Refused:
                    # It is gone, with its cluster.
                    continue
                write_atomically(folder, {key: base64.b64decode(it) for key, it in data.items()})

    def look(self):
        self.provision()
        self.refresh_exported()
        pods = {pod["metadata"]["uid"]: pod for pod in self.get("/api/v1/pods")["items"]
                if pod["spec"].get("nodeName") in self.nodes}
        with self.lock:
            for uid, pod in pods.items():
                if uid not in self.containers:
                    self.addresses += 1
                    address = f"127.26.{1 + self.addresses // 250}.{1 + self.addresses % 250}"
                    self.containers[uid] = Container(self, pod, address)
                self.containers[uid].pod = pod
            self.name_hosts(pods.values())
            for uid, container in list(self.containers.items()):
                if uid not in pods:
                    container.signal(signal.SIGKILL)
                    del self.containers[uid]
                else:
                    self.look_at(uid, container)

    def look_at(self, uid, container):
        trouble = None
        path = "/api/v1/namespaces/{namespace}/pods/{name}".format(**container.pod["metadata"])
        try:
            if container.look():
                self.plane.call("DELETE", path, {"gracePeriodSeconds": 0,
                                                 "preconditions": {"uid": uid}})
                del self.containers[uid]
                return
            container.refresh()
        except (LookupError, Refused) as error:
            trouble = str(error)
        status = container.status(trouble)
        if status != container.reported:
            self.plane.patch(f"{path}/status", {"status": status})
            container.reported = status

    def name_hosts(self, pods):
        lines = ["127.0.0.1 localhost"]
        ready = []
        for pod in pods:
            container = self.containers[pod["metadata"]["uid"]]
            spec, metadata = pod["spec"], pod["metadata"]
            if "subdomain" in spec:
                short = f"{spec['hostname']}.{spec['subdomain']}"
                name = f"{short}.{metadata['namespace']}.svc"
                lines.append(f"{container.address} {name} {name}.cluster.local {short}")
            if container.is_ready:
                ready.append((pod, container.address))
            node = metadata.get("labels", {}).get("ottla.io/node")
            if node in self.extra_hosts:
                lines.append(f"{container.address} {self.extra_hosts[node]}")
        for service in self.get("/api/v1/services")["items"]:
            selector = service["spec"].get("selector")
            for pod, address in ready:
                labels = pod["metadata"].get("labels", {}).items()
                if selector and selector.items() <= labels:
                    name = f"{name_of(service)}.{service['metadata']['namespace']}"
                    lines.append(f"{address} {name} {name}.svc")
                    break
        text = "\n".join(lines) + "\n"
        before = self.hosts.read_text()
        if text != before.rstrip("\n") + "\n":
            # The same file, because it is mounted, and never an empty one.
            with self.hosts.open("r+b", buffering=0) as file:
                file.write(text.ljust(len(before), "\n").encode())

    def provision(self):
        """Makes volumes for claims, and lets them grow."""
        for claim in self.get("/api/v1/persistentvolumeclaims")["items"]:
            metadata, spec = claim["metadata"], claim["spec"]
            size = spec["resources"]["requests"]["storage"]
            path = "/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}".format(**metadata)
            volume = f"volume-{metadata['uid'][:8]}"
            node = metadata.get("annotations", {}).get("volume.kubernetes.io/selected-node")
            if not spec.get("volumeName"):
                if node:
                    self.make_volume(volume, claim, size, node)
            elif claim["status"].get("capacity", {}).get("storage") not in (None, size):
                grown = {"capacity": {"storage": size}}
                self.plane.patch(f"/api/v1/persistentvolumes/{volume}", {"spec": grown})
                self.plane.patch(f"{path}/status", {"status": grown})

    def make_volume(self, name, claim, size, node):
        restored = self.restored.pop(name_of(claim), None)
        if restored:
            shutil.copytree(restored, self.volume(name), dirs_exist_ok=True)
        zone = {"key": ZONE, "operator": "In", "values": [self.nodes[node]]}
        reference = {"kind": "PersistentVolumeClaim", "apiVersion": "v1",
                     "namespace": claim["metadata"]["namespace"], "name": name_of(claim),
                     "uid": claim["metadata"]["uid"]}
        try:
            self.plane.call("POST", "/api/v1/persistentvolumes", {
                "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
                "spec": {"capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"],
                         "storageClassName": "standard", "claimRef": reference,
                         "persistentVolumeReclaimPolicy": "Retain",
                         "hostPath": {"path": str(self.volume(name))},
                         "nodeAffinity": {"required": {"nodeSelectorTerms": [
                             {"matchExpressions": [zone]}]}}}})
        except Refused as refused:
            if refused.code != 409:
                raise

    def inside(self, *command):
        """A command that runs where the names of pods and services are known."""
        return [self.bwrap, "--die-with-parent", "--dev-bind", "/", "/",
                "--ro-bind", str(self.hosts), "/etc/hosts",
                "--ro-bind", str(self.resolver), "/etc/resolv.conf", *map(str, command)]

    def inside_pod(self, name, *command):
        """A command that runs as `kubectl exec` runs it in this pod."""
        with self.lock:
            container = next(it for it in self.containers.values() if name_of(it.pod) == name)
            return container.command(list(command))

    def kill(self, label, value):
        """Kills the process of the pod with this label, as if it had crashed."""
        with self.lock:
            for container in self.containers.values():
                if container.pod["metadata"].get("labels", {}).get(label) == value:
                    container.signal(signal.SIGKILL)
                    return True
        return False

    def stop(self):
        self.ends.set()
        self.join(timeout=30)
        for container in self.containers.values():
            container.signal(signal.SIGKILL)
