//! Several sockets for etcd's API, compaction by time, and a member's new address.

use super::gateway::{post, read, send};
use super::*;
use crate::certificates::Files;
use crate::common::{assert_fails, run};
use serde_json::json;
use slotcask_etcd::wire::{Member, MemberListRequest, MemberUpdateRequest, MembersResponse};
use std::os::unix::fs::PermissionsExt;
use tokio::net::UnixStream;

#[tokio::test]
async fn plain_tls_and_unix_sockets_serve_one_store() {
    let (place, plain, secure) = (Place::new(), address(), address());
    let (files, path) = (Files::new(&place), place.path("etcd.sock"));
    let list = format!("http://{plain},https://{secure},unix://{}", path.display());
    let mut command = slotcask(&["serve", &place.db(), "--listen", "none", "--etcd", &list]);
    command.args(["--etcd-cert-file", &files.certificate, "--etcd-key-file", &files.key]);
    command.args(["--etcd-advertise", "https://a:1,http://b:2", "--log-filter", "error"]);
    let mut server = Process::of(&mut command);
    put(&connect(&plain).await, "a", "b", 0).await;
    let unix = async || UnixStream::connect(&path).await.unwrap();
    let client = Client::over(unix().await, "http://localhost").await.unwrap();
    assert_eq!(get(&client, "a").await.unwrap().value, "b");
    let (_, list) =
        read(send(unix().await, false, ("/v3/cluster/member/list", &[]), "").await).await;
    assert_eq!(list["members"][0]["clientURLs"], json!(["https://a:1", "http://b:2"]));
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    let copy = place.path("copy").display().to_string();
    run(&["etcd", "import", &secure, &copy], 6);
    run(&["etcd", "import", &secure, &copy, "--ca-cert", &files.ca], 0);
    assert!(Command::new("kill").arg(server.0.id().to_string()).status().unwrap().success());
    assert!(until("the end", async || server.0.try_wait().unwrap()).await.success());
    assert!(!path.exists());
}

#[test]
fn a_certificate_for_one_address_does_not_open_another() {
    let (place, taken) = (Place::new(), address());
    // The port is already in use, so none of these servers ever listens.
    let _taken = TcpListener::bind(&taken).unwrap();
    let Files { ca, certificate, key, .. } = &Files::new(&place);
    let tls =
        ["--etcd-cert-file", certificate, "--etcd-key-file", key, "--etcd-trusted-ca-file", ca];
    let open = taken.replace("127.0.0.1", "0.0.0.0");
    for (list, options, expected) in [
        (format!("https://{taken},http://{open}"), &tls[..], "can be reached from other machines"),
        (format!("https://{taken}"), &[], "need a certificate"),
        (format!("ftp://{taken}"), &[], "an IP address and port"),
    ] {
        let mut command = slotcask(&["serve", &place.db(), "--wait", "0", "--etcd", &list]);
        assert_fails(command.args(options), 2, &[expected]);
    }
}

#[tokio::test]
async fn old_revisions_are_compacted_by_time() {
    let servers = Servers::start(1, &["--etcd-keep-time", "200ms"]);
    let (client, address) = (servers.client(0).await, &servers.addresses[0]);
    put(&client, "a", "old", 0).await;
    put(&client, "a", "new", 0).await;
    let old = async || post(address, "/v3/kv/range", &[], r#"{"key":"YQ==","revision":2}"#).await;
    let (_, error) =
        until("a compaction", async || Some(old().await).filter(|it| it.0 != 200)).await;
    assert_eq!(error["message"], "etcdserver: mvcc: required revision has been compacted");
    assert_eq!(range(&client, RangeRequest { revision: 3, ..key("a") }).await.kvs[0].value, "new");
}

#[tokio::test]
async fn a_member_is_updated_once_its_successor_runs() {
    let mut servers = Servers::start(3, &["--cluster-heartbeat", "500ms"]);
    let leader = servers.leader().await;
    let (client, old, new) = (servers.client(leader).await, (leader + 1) % 3, address());
    put(&client, "a", "b", 0).await;
    let list = client.call("/etcdserverpb.Cluster/MemberList", MemberListRequest::default());
    let MembersResponse { members, .. } = list.await.unwrap();
    let id = members.iter().find(|member| member.name == servers.members[old]).unwrap().id;
    let update = async |id, address: &str| {
        let request = MemberUpdateRequest { id, peer_urls: vec![format!("https://{address}")] };
        let done = client.call("/etcdserverpb.Cluster/MemberUpdate", request).await;
        let voters = |it: MembersResponse| it.members.into_iter().filter(|it| !it.is_learner);
        let names =
            |it| voters(it).map(|it: Member| it.name).collect::<std::collections::BTreeSet<_>>();
        done.map(names).map_err(|error| error.message().to_owned())
    };
    assert_eq!(
        update(id, &servers.members[old]).await,
        Ok(servers.members.iter().cloned().collect())
    );
    assert!(update(id ^ 1, &new).await.unwrap_err().contains("member not found"));
    assert!(update(id, &servers.members[leader]).await.unwrap_err().contains("already exists"));
    assert!(update(id, &new).await.unwrap_err().contains("start it first"));
    servers.kill(old);
    std::fs::remove_dir_all(servers.place.path(&format!("db-{old}"))).unwrap();
    let mut command =
        slotcask(&["serve", "--listen", "none", "--log-filter", "error", "--advertise", &new]);
    command.args(["--cluster", &servers.members[leader], "--etcd", &servers.addresses[old]]);
    command.arg("--cluster-secret-file").arg(servers.place.path("secret"));
    let _successor = Process::of(command.arg(servers.place.path("new")));
    servers.members[old].clone_from(&new);
    let voters = until("the update", async || update(id, &new).await.ok()).await;
    assert_eq!(voters, servers.members.iter().cloned().collect());
    assert_eq!(get(&servers.client(old).await, "a").await.unwrap().value, "b");
}
