//! The JSON gateway, and compressed messages of gRPC.

use super::*;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use std::io::{Read, Write};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// Sends one request by HTTP/1.1 or HTTP/2.
pub async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    is_http2: bool,
    (path, headers): (&str, &[(&str, &str)]),
    body: impl Into<Bytes>,
) -> Response<Incoming> {
    let origin = if is_http2 { "http://localhost" } else { "" };
    let request = Request::post(format!("{origin}{path}")).header("host", "localhost");
    let request = headers.iter().fold(request, |request, it| request.header(it.0, it.1));
    let (request, stream) = (request.body(Full::new(body.into())).unwrap(), TokioIo::new(stream));
    if is_http2 {
        let begun = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream);
        let (mut sender, connection) = begun.await.unwrap();
        tokio::spawn(connection);
        sender.send_request(request).await.unwrap()
    } else {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        sender.send_request(request).await.unwrap()
    }
}

/// Returns the status and the body, which is a string unless it is JSON.
pub async fn read(response: Response<Incoming>) -> (u16, Value) {
    let (status, body) = (response.status().as_u16(), response.collect().await.unwrap().to_bytes());
    (
        status,
        serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into()),
    )
}

/// Makes a call, and returns the status and the body without the member's identity.
pub async fn post(address: &str, path: &str, headers: &[(&str, &str)], body: &str) -> (u16, Value) {
    let stream = TcpStream::connect(address).await.unwrap();
    let (status, mut body) = read(send(stream, false, (path, headers), bytes(body)).await).await;
    if let Some(header) = body.get_mut("header") {
        *header = header["revision"].take();
    }
    (status, body)
}

fn error(code: u8, text: &str) -> Value {
    json!({ "error": text, "code": code, "message": text })
}

#[tokio::test]
async fn calls_have_etcds_json() {
    let servers = Servers::start(1, &["--etcd-cors", "https://admin.example"]);
    let (_, address) = (servers.client(0).await, &servers.addresses[0]);
    let kv = json!({
        "key": "YQ==", "create_revision": "2", "mod_revision": "2", "version": "1", "value": "+/8=", "lease": "-7",
    });
    let txn = r#"{"compare":[{"key":"YQ==","target":"MOD","result":1,"modRevision":"1"}],
        "success":[{"requestRange":{"key":"YQ==","count_only":true}},{"request_txn":{}}],"unknown":[{}]}"#;
    let responses = json!([
        { "response_range": { "header": { "revision": "2" }, "count": "1" } },
        { "response_txn": { "header": {}, "succeeded": true } },
    ]);
    let future = "etcdserver: mvcc: required revision is a future revision";
    let calls = [
        (
            "/v3/lease/grant",
            r#"{"TTL":600,"ID":"-7"}"#,
            200,
            json!({ "header": "1", "ID": "-7", "TTL": "600" }),
        ),
        (
            "/v3beta/kv/put",
            r#"{"key":"YQ==","value":"+/\n8=","lease":-7}"#,
            200,
            json!({ "header": "2" }),
        ),
        (
            "/v3alpha/kv/range",
            r#"{"key":"YQ","limit":1.0,"revision":null}"#,
            200,
            json!({ "header": "2", "kvs": [kv], "count": "1" }),
        ),
        (
            "/v3/kv/txn",
            txn,
            200,
            json!({ "header": "2", "succeeded": true, "responses": responses }),
        ),
        ("/v3/kv/lease/leases", "", 200, json!({ "header": "2", "leases": [{ "ID": "-7" }] })),
        (
            "/v3/lock/lock",
            r#"{"name":"bA==","lease":-7}"#,
            200,
            json!({ "header": "3", "key": "bC8tNw==" }),
        ),
        ("/v3/kv/range", "{}", 400, error(3, "etcdserver: key is not provided")),
        ("/v3/kv/compaction", r#"{"revision":9}"#, 400, error(11, future)),
        ("/v3/lease/revoke", r#"{"ID":8}"#, 404, error(5, "etcdserver: requested lease not found")),
        ("/v3/election/leader", r#"{"name":"ZQ=="}"#, 500, error(2, "election: no leader")),
        ("/v3/kv/nothing", "{}", 404, error(5, "Not Found")),
    ];
    for (path, body, status, expected) in calls {
        assert_eq!(post(address, path, &[], body).await, (status, expected), "{path}");
    }
    // Any web page can send such a request to a server on its reader's machine.
    let put = async |origin| {
        post(address, "/v3/kv/put", &[("origin", origin)], r#"{"key":"Yg=="}"#).await
    };
    assert_eq!(put("https://other.example").await.0, 403);
    assert_eq!(put("https://admin.example").await, (200, json!({ "header": "4" })));
}

#[tokio::test]
async fn null_is_an_empty_request_and_bytes_may_be_an_array() {
    let servers = Servers::start(1, &[]);
    let (client, address) = (servers.client(0).await, &servers.addresses[0]);
    for path in ["/v3/cluster/member/list", "/v3/kv/range", "/v3/lease/keepalive"] {
        assert_eq!(post(address, path, &[], " null\n").await, post(address, path, &[], "{}").await);
    }
    assert_eq!(post(address, "/v3/kv/put", &[], r#"{"key":[97],"value":[0,255]}"#).await.0, 200);
    assert_eq!(get(&client, "a").await.unwrap().value[..], [0, 255]);
}

#[tokio::test]
async fn bad_bodies_are_refused_and_write_nothing() {
    let servers = Servers::start(1, &["--etcd-request-max", "1K"]);
    let (client, address) = (servers.client(0).await, &servers.addresses[0]);
    let large = |len| format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(len));
    let bodies = [
        (r#"{"key":"secret!"}"#.to_owned(), 400, "key must be a string in base64"),
        (r#"{"key":"YQ==","lease":1.5}"#.to_owned(), 400, "lease must be an integer"),
        (r#"{"key":"YQ==","lease":"9223372036854775808"}"#.to_owned(), 400, "must be an integer"),
        (r#"{"key":"YQ==","#.to_owned(), 400, "unexpected EOF"),
        (r#"{"key":"YQ==",]"#.to_owned(), 400, "invalid JSON"),
        (r#"{"key":[97,"secret"]}"#.to_owned(), 400, "or an array of bytes"),
        (r#"{"key":[256]}"#.to_owned(), 400, "or an array of bytes"),
        ("nul".to_owned(), 400, "unexpected EOF"),
        ("none".to_owned(), 400, "must be an object"),
        ("key=secret".to_owned(), 400, "must be an object"),
        (format!(r#"{{"key":"YQ==","a":{}"#, "[".repeat(100_000)), 400, "more than 100 levels"),
        (large(4000), 400, "etcdserver: request is too large"),
        (large(12 << 20), 429, "more than 1050624 bytes"),
    ];
    for (body, status, reason) in bodies {
        let found = post(address, "/v3/kv/put", &[], &body).await;
        let text = found.1["message"].as_str().unwrap_or_default();
        assert!(
            found.0 == status && text.contains(reason) && !text.contains("secret"),
            "{found:?}"
        );
    }
    for (header, reason) in
        [(("content-encoding", "gzip"), "uncompressed"), (("grpc-timeout", "5s"), "such as 5S")]
    {
        let found = post(address, "/v3/kv/put", &[header], &large(4)).await;
        assert!(found.0 == 400 && found.1["message"].to_string().contains(reason), "{found:?}");
    }
    assert_eq!(post(address, "/v3/watch", &[], &large(2 << 20)).await.0, 429);
    assert_eq!(range(&client, everything()).await.count, 0);
}

/// Returns the next message of a stream, which is one chunk and one line.
async fn next(response: &mut Response<Incoming>) -> Value {
    let frame = tokio::time::timeout(PATIENCE, response.frame()).await.unwrap();
    let chunk = frame.unwrap().unwrap().into_data().unwrap();
    assert!(chunk.ends_with(b"}\n"));
    serde_json::from_slice(&chunk).unwrap()
}

#[tokio::test]
async fn streams_and_long_responses_work_in_both_versions_of_http() {
    let mut servers = Servers::start(1, &[]);
    let (client, address) = (servers.client(0).await, servers.addresses[0].clone());
    let mut watches = Vec::new();
    for number in 0..20 {
        put(&client, &format!("long/{number}"), &"v".repeat(30_000), 0).await;
    }
    for is_http2 in [false, true] {
        let open = async |path, body: &str| {
            let stream = TcpStream::connect(&address).await.unwrap();
            send(stream, is_http2, (path, &[]), bytes(body)).await
        };
        let (_, all) =
            read(open("/v3/kv/range", r#"{"key":"bG9uZw==","range_end":"bQ=="}"#).await).await;
        let values: Vec<_> =
            all["kvs"].as_array().unwrap().iter().map(|kv| kv["value"].clone()).collect();
        assert!(values == vec![json!("dnZ2".repeat(10_000)); 20] && all["count"] == "20");

        let mut watch =
            open("/v3/watch", r#"{"create_request":{"key":"YQ==","filters":["NOPUT"]}}"#).await;
        assert_eq!(next(&mut watch).await["result"]["created"], true);
        watches.push(watch);

        let id = grant(&client, 600).await;
        let mut renewals =
            open("/v3/lease/keepalive", &format!(r#"{{"ID":{id}}} {{"ID":1}}"#)).await;
        assert_eq!(next(&mut renewals).await["result"]["TTL"], "600");
        assert_eq!(next(&mut renewals).await["result"]["TTL"], Value::Null);
        assert!(renewals.collect().await.unwrap().to_bytes().is_empty());

        let campaign = format!(r#"{{"name":"ZQ==","lease":{id},"value":"dg=="}}"#);
        assert_eq!(open("/v3/election/campaign", &campaign).await.status(), 200);
        let mut leaders = open("/v3/election/observe", r#"{"name":"ZQ=="}"#).await;
        assert_eq!(next(&mut leaders).await["result"]["kv"]["value"], "dg==");
        assert_eq!(open("/v3/lease/revoke", &format!(r#"{{"ID":{id}}}"#)).await.status(), 200);

        let (_, snapshot) = read(open("/v3/maintenance/snapshot", "").await).await;
        let last: Value =
            serde_json::from_str(snapshot.as_str().unwrap().lines().last().unwrap()).unwrap();
        assert!(last["result"]["blob"].is_string() && last["result"]["remaining_bytes"].is_null());
    }
    put(&client, "a", "", 0).await;
    post(&address, "/v3/kv/deleterange", &[], r#"{"key":"YQ=="}"#).await;
    for watch in &mut watches {
        assert_eq!(next(watch).await["result"]["events"][0]["type"], "DELETE");
    }
    let Process(child) = servers.running[0].as_mut().unwrap();
    assert!(Command::new("kill").arg(child.id().to_string()).status().unwrap().success());
    let stopped = json!({ "error": {
        "code": 14, "grpc_code": 14, "http_code": 503, "message": "etcdserver: server stopped", "http_status": "Service Unavailable",
    } });
    for watch in &mut watches {
        assert_eq!(next(watch).await, stopped);
    }
}

#[tokio::test]
async fn a_watch_takes_requests_while_it_answers_and_ends_with_its_connection() {
    let servers = Servers::start(1, &[]);
    let (_, address) = (servers.client(0).await, &servers.addresses[0]);
    let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
    let head = "POST /v3/watch HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    let steps = [
        (r#"{"create_request":{"key":"YQ=="}}{"create_req"#, r#""created":true"#),
        (r#"uest":{"key":"Yg=="}}"#, r#""watch_id":"1","created":true"#),
        (r#"{"cancel_request":{"watch_id":1}}"#, r#""canceled":true"#),
    ];
    for (chunk, expected) in steps {
        stream.write_all(format!("{:x}\r\n{chunk}\r\n", chunk.len()).as_bytes()).await.unwrap();
        let mut text = String::new();
        while !text.contains(expected) {
            let line = tokio::time::timeout(PATIENCE, stream.read_line(&mut text)).await;
            assert!(line.unwrap().unwrap() > 0, "{text}");
        }
    }
    let streams = |count| {
        let line = format!("\netcd_debugging_mvcc_watch_stream_total {count}\n");
        monitoring::fetch(address, "/metrics").1.contains(&line).then_some(())
    };
    assert!(streams(1).is_some());
    drop(stream);
    until("the end of the stream", async || streams(0)).await;
}

#[tokio::test]
async fn grpc_takes_gzip_up_to_the_limit_of_messages() {
    let servers = Servers::start(1, &[]);
    let (client, address) = (servers.client(0).await, &servers.addresses[0]);
    let call = async |path, message: Vec<u8>| {
        let mut encoder = GzEncoder::new(vec![1; 5], Compression::fast());
        encoder.write_all(&message).unwrap();
        let mut body = encoder.finish().unwrap();
        let len = body.len() as u32 - 5;
        bytes::BufMut::put_u32(&mut &mut body[1..], len);
        let headers = [
            ("content-type", "application/grpc"),
            ("grpc-encoding", "gzip"),
            ("grpc-accept-encoding", "gzip"),
        ];
        send(TcpStream::connect(address).await.unwrap(), true, (path, &headers), body).await
    };
    let value = "v".repeat(100_000);
    call(PUT, pair("a", &value, 0).encode_to_vec()).await.collect().await.unwrap();
    assert_eq!(get(&client, "a").await.unwrap().value, value);
    let body = call(RANGE, key("a").encode_to_vec()).await.collect().await.unwrap().to_bytes();
    let mut message = Vec::new();
    GzDecoder::new(&body[5..]).read_to_end(&mut message).unwrap();
    assert!(body[0] == 1 && body.len() < 10_000);
    assert_eq!(RangeResponse::decode(&message[..]).unwrap().kvs[0].value, value);
    let refused = call(PUT, pair("b", &"v".repeat(20 << 20), 0).encode_to_vec()).await;
    assert_eq!(refused.headers()["grpc-status"], "8");
}
