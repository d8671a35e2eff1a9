//! Sends the requests of `object_store`, repeats those that get no answer, and checks the answers.
//!
//! Every request is idempotent. The wait before a repeat grows with the size of the request and with the time of
//! recent answers, and doubles at each repeat. Repeats end once the wait exceeds the timeout of the client.

use super::answers;
use super::tokens::Token;
use crate::envelope::check_room;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The shortest wait before a repeat.
const WAIT_MIN: Duration = Duration::from_secs(2);
/// Bytes that add a second to the wait.
const BYTES_PER_SECOND: f64 = (128 << 10) as f64;
/// A request up to this size stays open beside its repeats. Copies of a larger one would compete for the link.
const SMALL_LEN: usize = 16 << 10;
/// Part of the slowness that remains after a quick answer.
const DECAY: f64 = 0.875;
/// Maximum bytes of an answer that is read here. Only an object may be larger.
const BODY_LEN_MAX: usize = 64 << 20;

/// The HTTP client for objects, or for credentials.
#[derive(Debug, Clone)]
pub(super) struct Transport {
    client: reqwest::Client,
    token: Token,
    /// Factor of the waits, for small and for large requests.
    slowness: Arc<Mutex<[f64; 2]>>,
}

fn wait_for(len: usize) -> Duration {
    WAIT_MIN + Duration::from_secs_f64(len as f64 / BYTES_PER_SECOND)
}

fn failure(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> HttpError {
    // `object_store` retries after an error of this kind.
    HttpError::new_boxed(HttpErrorKind::Interrupted, reason.into())
}

impl Transport {
    pub(super) fn new(client: reqwest::Client, token: Token) -> Self {
        Self { client, token, slowness: Arc::new(Mutex::new([1.0; 2])) }
    }

    /// Returns the first answer to the request or its repeats, with an unread body.
    async fn send(&self, request: &HttpRequest) -> Result<HttpResponse, HttpError> {
        let len = request.body().content_length();
        let is_large = len > SMALL_LEN;
        let mut wait = wait_for(len).mul_f64(self.slowness.lock()[usize::from(is_large)]);
        let mut attempts = FuturesUnordered::new();
        let (response, time) = loop {
            let (began, attempt) = (Instant::now(), self.client.call(request.clone()));
            attempts.push(async move { (attempt.await, began.elapsed()) });
            if let Ok(Some(first)) = timeout(wait, attempts.next()).await {
                break first;
            }
            if is_large {
                attempts.clear();
            }
            wait *= 2;
        };
        // After a large request has timed out, the next one gets the link without abandoned copies before it.
        if response.is_ok() || is_large {
            let slowness = &mut self.slowness.lock()[usize::from(is_large)];
            *slowness =
                (2.0 * time.div_duration_f64(wait_for(len))).max(*slowness * DECAY).max(1.0);
        }
        response
    }
}

/// Reads a body of about `len` bytes. Returns `None` if it stalls.
async fn read(
    body: HttpResponseBody,
    len: usize,
    patience: u32,
) -> Result<Option<Vec<u8>>, HttpError> {
    let (mut pieces, mut bytes) = (body.bytes_stream(), Vec::new());
    bytes.try_reserve_exact(len.min(BODY_LEN_MAX)).map_err(failure)?;
    while let Ok(piece) = timeout(wait_for(bytes.len()) * patience, pieces.next()).await {
        let Some(piece) = piece.transpose().map_err(failure)? else { return Ok(Some(bytes)) };
        if bytes.len() + piece.len() > BODY_LEN_MAX {
            return Err(failure("the answer has more than 64 MiB"));
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(None)
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let url = reqwest::Url::parse(&request.uri().to_string()).map_err(failure)?;
        self.token.add_to(&mut request, &url).map_err(failure)?;
        let parameter = |name| url.query_pairs().find(|it| it.0 == name).map(|it| it.1);
        let mut patience = 1;
        let (head, body) = loop {
            let (head, body) = self.send(&request).await?.into_parts();
            let len = head.headers.get(reqwest::header::CONTENT_LENGTH);
            let len: usize = len.and_then(|it| it.to_str().ok()?.parse().ok()).unwrap_or(0);
            let is_object =
                head.status.is_success() && request.method().is_safe() && url.query().is_none();
            // The caller decides whether it reads such an object.
            if is_object && (len > BODY_LEN_MAX || check_room(len as u64).is_err()) {
                return Ok(HttpResponse::from_parts(head, body));
            }
            match read(body, len, patience).await? {
                Some(body) => break (head, body),
                None => patience *= 2,
            }
        };
        if head.status.is_success() {
            answers::refuse_web_page(&body).map_err(failure)?;
            if parameter("list-type").is_some() {
                let token = parameter("continuation-token");
                answers::check_listing(&body, token.as_deref()).map_err(failure)?;
            }
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
