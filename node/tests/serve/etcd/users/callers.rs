//! Makes any call by gRPC or through the gateway, and returns its first response as JSON.

use super::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, json};
use slotcask_etcd::wire::schema::{Described, Field, Fields, Kind};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub address: &'a str,
    pub client: &'a Client,
    pub token: Option<&'a str>,
    pub is_json: bool,
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let len = bytes.iter().position(|byte| *byte < 128).unwrap() + 1;
    let digits = bytes.split_off(..len).unwrap();
    digits.iter().rev().fold(0, |number, digit| number << 7 | u64::from(digit & 127))
}

fn field_of(fields: Fields, tag: u32) -> Option<&'static Field> {
    fields.iter().find_map(|field| match field.kind {
        Kind::OneOf(fields) => field_of(fields(), tag),
        _ => (field.tag == tag).then_some(field),
    })
}

/// Converts a message without repeated numbers to JSON.
fn to_json(mut bytes: &[u8], fields: Fields) -> Value {
    let mut object = Map::new();
    while !bytes.is_empty() {
        let (head, number) = (varint(&mut bytes), varint(&mut bytes));
        let content = bytes.split_off(..if head & 7 == 2 { number as usize } else { 0 }).unwrap();
        let field = field_of(fields, (head >> 3) as u32).unwrap();
        let value = match field.kind {
            Kind::Bool => json!(number != 0),
            Kind::I64 => json!(number.cast_signed().to_string()),
            Kind::U64 => json!(number.to_string()),
            Kind::String => json!(str::from_utf8(content).unwrap()),
            Kind::Bytes => json!(STANDARD.encode(content)),
            Kind::Message(fields) => to_json(content, fields()),
            Kind::Enum(names) if number < names.len() as u64 => json!(names[number as usize]),
            _ => json!(number),
        };
        match object.entry(field.name).or_insert(json!([])) {
            Value::Array(items) if field.is_repeated => items.push(value),
            only => *only = value,
        }
    }
    object.into()
}

/// The text of the error in a response, or the reason why its watcher was refused.
pub fn error_of(response: &Value) -> Option<&str> {
    let places = ["/message", "/error/message", "/cancel_reason", "/result/cancel_reason"];
    places.into_iter().find_map(|place| response.pointer(place)?.as_str())
}

impl Caller<'_> {
    pub async fn call<A, B>(&self, path: &'static str, request: A) -> Value
    where
        A: Message + Default + Described + 'static,
        B: Message + Default + Described + 'static,
    {
        let answer = async {
            if self.is_json {
                return self.post(path, &to_json(&request.encode_to_vec(), A::fields())).await;
            }
            let client =
                self.token.map_or(self.client.clone(), |it| self.client.with_token(it).unwrap());
            let first = async {
                // etcd may end a stream without an answer once the client has closed its side.
                if [WATCH, KEEP_ALIVE].contains(&path) {
                    let (_requests, mut responses) = client.stream(path, request).await?;
                    return responses.message().await;
                }
                client.responses::<A, B>(path, request).await?.message().await
            };
            match first.await {
                Ok(response) => to_json(&response.unwrap().encode_to_vec(), B::fields()),
                Err(error) => json!({ "code": error.code() as i32, "message": error.message() }),
            }
        };
        tokio::time::timeout(PATIENCE, answer).await.expect(path)
    }

    async fn post(&self, path: &str, body: &Value) -> Value {
        let route = slotcask_etcd::methods().find(|method| method.0 == path).unwrap().1[0];
        let token = self.token.map(|it| format!("authorization: {it}\r\n")).unwrap_or_default();
        let (body, mut received) = (body.to_string(), Vec::new());
        let head = format!("POST /v3/{route} HTTP/1.0\r\n{token}content-length: {}", body.len());
        let mut stream = tokio::net::TcpStream::connect(self.address).await.unwrap();
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
        loop {
            let has_ended = stream.read_buf(&mut received).await.unwrap() == 0;
            let text = String::from_utf8_lossy(&received);
            let (head, body) = text.split_once("\r\n\r\n").unwrap_or_default();
            if let Some(Ok(mut first)) =
                serde_json::Deserializer::from_str(body).into_iter::<Value>().next()
            {
                first["HTTP"] = json!(head.split(' ').nth(1));
                return first;
            }
            assert!(!has_ended, "{path}: {text}");
        }
    }
}
