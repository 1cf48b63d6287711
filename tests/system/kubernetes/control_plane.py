"""A Kubernetes control plane on loopback addresses: etcd, the API server, the controllers and the
scheduler. There are no machines in it; `kubelet.py` stands in for them."""

import http.client
import json
import os
import shutil
import ssl
import subprocess
from pathlib import Path

from harness import wait_for

HOST = "127.26.0.1"
PORT = 26443
ETCD_CLIENT, ETCD_PEER = 26379, 26380
TOKEN = "test-administrator"
PROGRAMS = ["kubernetes-server=1.34", "kubernetes-client=1.34", "etcd", "kubernetes-helm",
            "bubblewrap"]


class Refused(Exception):
    """The API server refused a request."""

    def __init__(self, code, message):
        super().__init__(f"{code}: {message}")
        self.code = code


def programs():
    """The folder with the programs, which are installed once."""
    folder = Path.home() / ".cache/ottla/kubernetes-1.34"
    if not (folder / "complete").exists():
        shutil.rmtree(folder, ignore_errors=True)
        subprocess.run(["micromamba", "create", "-y", "-q", "-p", folder, "-c", "conda-forge",
                        *PROGRAMS], check=True, stdout=subprocess.DEVNULL)
        (folder / "complete").touch()
    return folder / "bin"


class ControlPlane:
    def __init__(self, directory, own):
        """`own` starts a process that ends with this one."""
        self.directory = directory
        self.bin = programs()
        self.kubeconfig = directory / "kubeconfig"
        self.make_keys()
        self.start(own)

    def file(self, name):
        return str(self.directory / name)

    def make_keys(self):
        def openssl(*arguments):
            subprocess.run(["openssl", *arguments], check=True, capture_output=True,
                           cwd=self.directory)
        openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                "-keyout", "ca.key", "-out", "ca.crt", "-subj", "/CN=test", "-days", "30",
                "-addext", "basicConstraints=critical,CA:TRUE",
                "-addext", "keyUsage=critical,keyCertSign")
        openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                "-keyout", "server.key", "-out", "server.csr", "-subj", "/CN=api")
        Path(self.file("server.ext")).write_text(f"subjectAltName=IP:{HOST}\n")
        openssl("x509", "-req", "-in", "server.csr", "-CA", "ca.crt", "-CAkey", "ca.key",
                "-CAcreateserial", "-out", "server.crt", "-days", "30", "-extfile", "server.ext")
        openssl("genrsa", "-out", "accounts.key", "2048")
        Path(self.file("tokens.csv")).write_text(f"{TOKEN},tester,1,system:masters\n")
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {
                "server": f"https://{HOST}:{PORT}",
                "certificate-authority": self.file("ca.crt"),
            }}],
            "users": [{"name": "test", "user": {"token": TOKEN}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        }))

    def start(self, own):
        etcd = f"http://{HOST}:{ETCD_CLIENT}"
        peer = f"http://{HOST}:{ETCD_PEER}"
        own("etcd", [self.bin / "etcd", "--data-dir", self.file("etcd"), "--unsafe-no-fsync",
                     "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
                     "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                     "--initial-cluster", f"default={peer}"])
        own("apiserver", [
            self.bin / "kube-apiserver", f"--etcd-servers={etcd}", f"--bind-address={HOST}",
            f"--secure-port={PORT}", f"--tls-cert-file={self.file('server.crt')}",
            f"--tls-private-key-file={self.file('server.key')}",
            f"--client-ca-file={self.file('ca.crt')}",
            f"--token-auth-file={self.file('tokens.csv')}", "--authorization-mode=RBAC",
            f"--service-account-signing-key-file={self.file('accounts.key')}",
            f"--service-account-key-file={self.file('accounts.key')}",
            "--service-account-issuer=https://kubernetes.default.svc",
            "--service-cluster-ip-range=10.96.0.0/24,fd00:10:96::/112",
            "--endpoint-reconciler-type=none",
            "--enable-priority-and-fairness=false"])
        self.wait("the API server", lambda: self.get("/readyz", parse=False) == "ok")
        own("controllers", [
            self.bin / "kube-controller-manager", f"--kubeconfig={self.kubeconfig}",
            "--leader-elect=false", "--secure-port=0",
            # Nobody renews the leases of the nodes.
            "--controllers=*,-node-lifecycle-controller",
            f"--service-account-private-key-file={self.file('accounts.key')}",
            f"--root-ca-file={self.file('ca.crt')}"])
        own("scheduler", [self.bin / "kube-scheduler", f"--kubeconfig={self.kubeconfig}",
                          "--leader-elect=false", "--secure-port=0"])
        self.wait("the default account", lambda: self.get(
            "/api/v1/namespaces/default/serviceaccounts/default"))

    @staticmethod
    def wait(what, condition, within=60):
        errors = []

        def holds():
            try:
                return condition()
            except (OSError, Refused) as refused:
                errors.append(refused)
                return False

        wait_for(what, holds, within, detail=lambda: errors[-1:])

    def get(self, path, parse=True):
        return self.call("GET", path, parse=parse)

    def call(self, method, path, body=None, kind="application/json", parse=True):
        context = ssl.create_default_context(cafile=self.file("ca.crt"))
        connection = http.client.HTTPSConnection(HOST, PORT, context=context, timeout=20)
        try:
            headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        finally:
            connection.close()
        if response.status >= 300:
            raise Refused(response.status, text[:1000])
        return json.loads(text) if parse else text

    def patch(self, path, body):
        return self.call("PATCH", path, body, "application/merge-patch+json")

    def kubectl(self, *arguments, text=None, check=True):
        """What kubectl prints."""
        environment = {**os.environ, "KUBECONFIG": str(self.kubeconfig)}
        done = subprocess.run([self.bin / "kubectl", *map(str, arguments)], input=text, text=True,
                              capture_output=True, env=environment)
        if check and done.returncode != 0:
            raise RuntimeError(f"kubectl {' '.join(map(str, arguments))}: {done.stderr.strip()}")
        return done.stdout if check else done
