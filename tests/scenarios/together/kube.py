"""kube-apiserver, a client that creates and deletes its objects, and one that watches them."""

import json
from pathlib import Path

from checks import check, guards, soon
from client import Client
from harness.processes import run, spawn
from ledgers import SLOTS, Ledger
from members import HOSTS
from wire import ETCD, Etcd, Https, password_of

MAPS = "/api/v1/namespaces/default/configmaps"


def connect() -> Https:
    connection = Https("127.0.0.1", 6443)
    connection.headers["Authorization"] = f"Bearer {password_of('kubernetes')}"
    return connection


def start_api_server() -> None:
    """The process must outlive all faults."""
    Path("tokens.csv").write_text(f"{password_of('kubernetes')},admin,1,system:masters\n")
    run("openssl", "genrsa", "-out", "accounts.key", 2048)
    options = f"""--etcd-servers={','.join(f'https://{host}:{ETCD}' for host in HOSTS)} --etcd-compaction-interval=15s
        --etcd-cafile=ca.pem --etcd-certfile=kubernetes.pem --etcd-keyfile=kubernetes.key
        --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --tls-cert-file=server.pem --tls-private-key-file=server.key
        --service-account-issuer=https://127.0.0.1:6443 --service-account-key-file=accounts.key
        --service-account-signing-key-file=accounts.key --service-cluster-ip-range=10.0.0.0/24 --authorization-mode=RBAC
        --token-auth-file=tokens.csv --disable-admission-plugins=ServiceAccount --endpoint-reconciler-type=none"""
    process = spawn("apiserver", "kube-apiserver", *options.split())
    guards.append(lambda: check(process.poll() is None, "kube-apiserver has ended"))
    soon("kube-apiserver", lambda: all(connect().request("GET", path)[0] == 200 for path in ["/readyz", "/api/v1/namespaces/default"]))


class Objects(Ledger[Https]):
    """Write N creates the ConfigMap N, and deletes the ConfigMap N - SLOTS."""

    def __init__(self) -> None:
        super().__init__("Kubernetes objects", 0.25)

    def connect(self) -> Https:
        return connect()

    def write(self, connection: Https, number: int) -> None:
        def change(method: str, path: str, body: object, if_done: int) -> None:
            status, text = connection.request(method, path, body)
            if status == if_done:
                check(number in self.repeated, f"the first attempt of write {number} got {text}")
            elif status >= 300:
                raise OSError(text)

        change("POST", MAPS, {"metadata": {"name": str(number)}, "data": {"text": f"<{number}>"}}, 409)
        if number > SLOTS:
            change("DELETE", f"{MAPS}/{number - SLOTS}", None, 404)

    def audit(self, host: str, since: float, until: float | None) -> None:
        found = {int(key.rsplit("/", 1)[1]): value for key, value in Etcd(host, "root").below("/registry/configmaps/default").items()}
        count = max(found, default=0)
        self.check_count(count, since, until)
        for number in range(count, max(0, count - SLOTS), -1):
            check(f"<{number}>" in found.get(number, ""), f"the ConfigMap {number} of {count} is lost")
        # An attempt of unknown outcome may create its object even after the deletion.
        revived = {number for number in found if number < count - SLOTS} - self.repeated
        check(not revived, f"the deleted ConfigMaps {revived} are back")


class Watcher(Client[Https]):
    """Must see each creation once and in order. Like an informer, it lists again when its version has expired."""

    def __init__(self, objects: Objects) -> None:
        super().__init__("Kubernetes watcher", 0.01)
        self.objects, self.version, self.last = objects, "", 0

    def connect(self) -> Https:
        return connect()

    def get(self, connection: Https, query: str) -> str:
        status, text = connection.request("GET", MAPS + query)
        if status != 200:
            raise OSError(text)
        return text

    def step(self, connection: Https) -> None:
        if not self.version:
            least, listed = len(self.objects.answered), json.loads(self.get(connection, ""))
            self.version = listed["metadata"]["resourceVersion"]
            self.last = max((int(it["metadata"]["name"]) for it in listed["items"]), default=0)
            check(self.last >= least, f"a list ends with the ConfigMap {self.last}, after {least} was acknowledged")
        lines = self.get(connection, f"?watch=true&timeoutSeconds=1&resourceVersion={self.version}").splitlines()
        if not lines:
            raise OSError("no event for a second")
        for event in map(json.loads, lines):
            if event["type"] == "ERROR":
                self.version = ""
                raise OSError(event["object"]["message"])
            self.version, number = event["object"]["metadata"]["resourceVersion"], int(event["object"]["metadata"]["name"])
            is_late = number <= self.last - SLOTS and number in self.objects.repeated
            if event["type"] == "ADDED" and not is_late:
                check(number == self.last + 1, f"the watch shows the ConfigMap {number} after {self.last}")
                self.last = number
