"""Keys, certificates and users, and the checks that they are in force."""

import secrets
from pathlib import Path

from checks import check, refused, soon
from harness.processes import run
from members import HOSTS, TRIAL_HOST, Cluster, Server
from wire import Etcd, Redis, b64, password_of

REDIS_USERS = {
    "admin": "~* &* +@all",
    "app": "~app:* +@all -@dangerous",
    "jobs": "~bull:* &* +@all -@dangerous +info +sentinel",
}


def create_files() -> None:
    texts = {f"{name}.secret": password_of(name) for name in ["default", "admin", "cluster"]}
    for name, text in (texts | {"db.key": secrets.token_hex(32)}).items():
        Path(name).touch(0o600)
        Path(name).write_text(text)
    request = "openssl req -x509 -nodes -days 30 -newkey ec -pkeyopt ec_paramgen_curve:P-256"
    addresses = ",".join(f"IP:{host}" for host in ["127.0.0.1", TRIAL_HOST, *HOSTS])
    leaf = f"-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName={addresses}"
    for name, rest in [("ca", "-addext keyUsage=keyCertSign"), ("server", leaf), ("kubernetes", leaf), ("nobody", leaf)]:
        run(*f"{request} -subj /CN={name} -keyout {name}.key -out {name}.pem {rest}".split())


def add_users(cluster: Cluster) -> None:
    def set_user(name: str, *rules: str) -> None:
        soon(f"the user {name}", lambda: cluster.admin(cluster.leader()).ask("ACL", "SETUSER", name, *rules))

    def change(route: str, **request: object) -> None:
        Etcd(cluster.leader().host, None).call(f"auth/{route}", **request)

    for name, rules in REDIS_USERS.items():
        set_user(name, "on", f">{password_of(name)}", *rules.split())
    cluster.has_users = True
    set_user("default", "off")

    for name in ["root", "app"]:
        change("role/add", name=name)
        change("user/add", name=name, password=password_of(name))
        change("user/grant", user=name, role=name)
    change("role/grant", name="app", perm={"permType": "READWRITE", "key": b64("/app/"), "range_end": b64("/app0")})
    # kube-apiserver logs in by its certificate. It compacts, which needs the role root.
    change("user/add", name="kubernetes", options={"no_password": True})
    change("user/grant", user="kubernetes", role="root")
    change("enable")


def check_protection(cluster: Cluster, server: Server) -> None:
    host = server.host
    for reason, call in [
        ("WRONGPASS", lambda: Redis(host, "default")),
        ("NOPERM", lambda: Redis(host, "app").ask("GET", "bull:jobs:id")),
        ("permission denied", lambda: Etcd(host, "app").below("/registry/namespaces")),
        ("permission denied", lambda: Etcd(host, None).below("/app")),
    ]:
        soon(f"'{reason}' from {server.name}", lambda: refused(reason, call))
    check(soon("the status", lambda: cluster.verb("status", server.address))["encrypted"], f"{server.name} is not encrypted")


def check_unreadable(directory: Path) -> None:
    for file in filter(Path.is_file, directory.rglob("*")):
        content = file.read_bytes()
        check(not any(key in content for key in [b"app:ledger", b"/registry/", b"bull:jobs"]), f"{file} shows a key")
