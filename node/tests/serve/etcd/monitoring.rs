//! kubeadm, Kubernetes' probes and etcd's alert rules find what they expect, also on the port for metrics.

use super::*;
use crate::certificates::Files;
use crate::common::{wait_for, wait_until};
use slotcask_etcd::wire::{AlarmMember, AlarmRequest, AlarmResponse};
use std::io::{Read, Write};

/// Returns the status and the body of a page.
pub fn fetch(address: &str, path: &str) -> (u16, String) {
    let mut stream = wait_for("the port", || std::net::TcpStream::connect(address).ok());
    write!(stream, "GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    (text[9..12].parse().unwrap(), text.split_once("\r\n\r\n").unwrap().1.to_owned())
}

/// Returns the first sample whose line begins with `start`.
fn sample(page: &str, start: &str) -> Option<f64> {
    page.lines().find(|line| line.starts_with(start))?.rsplit(' ').next()?.parse().ok()
}

#[tokio::test]
async fn both_ports_have_etcds_probes_and_metrics() {
    let plain = address();
    let servers = Servers::start(1, &["--metrics", &plain]);
    let client = servers.client(0).await;
    put(&client, "key", "value", 0).await;
    client.call::<_, PutResponse>(PUT, pair("key", "", 77)).await.unwrap_err();
    let ports = [&servers.addresses[0], &plain];
    for port in ports {
        let version: serde_json::Value = serde_json::from_str(&fetch(port, "/version").1).unwrap();
        let numbers = version["etcdserver"].as_str().unwrap().split('.');
        assert!(numbers.map(|it| it.parse::<u32>().unwrap()).ge([3, 5, 24]), "kubeadm needs this");
        wait_until("readiness", || fetch(port, "/readyz").0 == 200);
        for path in ["/livez", "/health?serializable=true", "/readyz/linearizable_read"] {
            assert_eq!(fetch(port, path).0, 200, "{path}");
        }
        assert_eq!(fetch(port, "/livez?verbose").1, "[+]serializable_read ok\nok\n");
        assert_eq!(fetch(port, "/readyz/other").0, 404);
        let page = fetch(port, "/metrics").1;
        for (start, value) in [
            ("etcd_server_has_leader ", 1.0),
            ("etcd_server_leader_changes_seen_total ", 0.0),
            ("etcd_server_proposals_failed_total ", 0.0),
            (r#"etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"}"#, 1.0),
            (r#"etcd_disk_backend_commit_duration_seconds_bucket{le="+Inf"}"#, 2.0),
            (r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Put","#, 1.0),
            (r#"grpc_server_handled_total{grpc_code="NotFound",grpc_method="Put","#, 1.0),
            (r#"grpc_server_handling_seconds_count{grpc_method="Put","#, 2.0),
        ] {
            assert_eq!(sample(&page, start), Some(value), "{start}\n{page}");
        }
        let size = sample(&page, "etcd_mvcc_db_total_size_in_bytes ").unwrap();
        assert!(sample(&page, "etcd_server_quota_backend_bytes ").unwrap() > size);
    }
    let alarm =
        AlarmRequest { action: AlarmRequest::ACTIVATE, member_id: 1, alarm: AlarmMember::CORRUPT };
    client.call::<_, AlarmResponse>("/etcdserverpb.Maintenance/Alarm", alarm).await.unwrap();
    for port in ports {
        let paths = ["/livez", "/readyz", "/readyz?exclude=data_corruption", "/health"];
        assert_eq!(paths.map(|path| fetch(port, path).0), [200, 503, 200, 503]);
    }
}

#[test]
fn a_starting_server_answers_probes_and_delays_the_handshake_of_grpc() {
    let place = Place::new();
    let locked = slotcask::Store::open(place.path("db-0")).unwrap();
    let servers = Servers::start_in(place, 1, &["--wait", "120"]);
    let port = &servers.addresses[0];
    let mut grpc = wait_for("the port", || std::net::TcpStream::connect(port).ok());
    grpc.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
    assert_eq!(["/livez", "/readyz"].map(|path| fetch(port, path).0), [200, 503]);
    let mut frame = [0; 9];
    grpc.set_nonblocking(true).unwrap();
    assert_eq!(grpc.read(&mut frame).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    locked.close().unwrap();
    wait_for("the handshake", || grpc.read(&mut frame).ok());
    assert_eq!(frame[3], 4, "the type of a SETTINGS frame");
}

#[test]
fn the_end_of_the_certificate_is_a_metric() {
    let (place, plain) = (Place::new(), address());
    let Files { certificate, key, .. } = &Files::new(&place);
    let options = ["--metrics", &plain, "--etcd-cert-file", certificate, "--etcd-key-file", key];
    let _servers = Servers::start(1, &options);
    let name = r#"slotcask_tls_certificate_expiry_timestamp_seconds{port="etcd"}"#;
    // rcgen's certificates end in the year 4096.
    assert_eq!(sample(&fetch(&plain, "/metrics").1, name), Some(67_090_118_400.0));
}

#[tokio::test]
async fn members_count_a_lost_member_and_a_new_leader() {
    let mut servers = Servers::start(3, &[]);
    let leader = servers.leader().await;
    let lost = status(&servers.client(leader).await).await.header.unwrap().member_id;
    let other = servers.addresses[(leader + 1) % 3].clone();
    servers.client((leader + 1) % 3).await;
    let read = |start: &str| sample(&fetch(&other, "/metrics").1, start).unwrap_or(0.0);
    let (changes, silence) = (
        "etcd_server_leader_changes_seen_total ",
        &format!(r#"etcd_network_peer_sent_failures_total{{To="{lost:x}"}}"#),
    );
    let before = [read(changes), read(silence)];
    servers.kill(leader);
    wait_until("the counts", || read(changes) > before[0] && read(silence) > before[1]);
    assert!(read("etcd_disk_wal_fsync_duration_seconds_count ") > 0.0);
}
