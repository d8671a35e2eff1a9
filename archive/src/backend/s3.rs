//! An archive in S3, through `object_store`. Requests run on a runtime of their own, so callers may be inside another.

mod answers;
mod http;
mod setup;
mod tokens;
mod trust;
mod variables;

pub use answers::check_listing;

use crate::backend::spelling::odd_part;
use crate::backend::{Backend, Entry, warn_once};
use crate::envelope::{OBJECT_SIZE_MAX, check_room};
use crate::error::{Error, Result};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutPayload};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Maximum time of a call, with all its requests and their repeats.
const CALL_TIME: Duration = Duration::from_secs(15 * 60);

/// Maximum characters of a service's answer in a message.
const ANSWER_LEN_MAX: usize = 600;
const WORD_LEN_MAX: usize = 200;

/// Variables that make the client use a proxy.
const PROXIES: [&str; 7] = [
    "AWS_PROXY_URL",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "http_proxy",
    "https_proxy",
    "all_proxy",
];

pub(super) struct S3 {
    url: String,
    prefix: Path,
    client: AmazonS3,
    /// The client whose puts have a checksum. Object Lock requires one, and some services refuse it.
    summing: AmazonS3,
    needs_checksum: Arc<AtomicBool>,
    runtime: Handle,
    /// Its drop ends the thread of the runtime.
    _stop: oneshot::Sender<()>,
}

fn refusal(reason: impl Into<String>, advice: &'static str) -> Error {
    Error::Options { reason: reason.into(), advice }
}

/// Starts a runtime on a thread that ends when the sender is dropped. A runtime with workers of its own would panic if
/// it got no thread.
fn start_runtime() -> std::io::Result<(Handle, oneshot::Sender<()>)> {
    let ((stop, stopped), (sender, started)) = (oneshot::channel(), mpsc::channel());
    std::thread::Builder::new().name("slotcask-s3".to_owned()).spawn(move || {
        match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Err(error) => drop(sender.send(Err(error))),
            Ok(runtime) => {
                drop(sender.send(Ok(runtime.handle().clone())));
                let _ = runtime.block_on(stopped);
                runtime.shutdown_background();
            }
        }
    })?;
    Ok((started.recv_timeout(CALL_TIME).map_err(std::io::Error::other)??, stop))
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
}

/// The text of an error with its causes, on one line.
fn answer(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for cause in
        std::iter::successors(error.source(), |error| error.source()).map(ToString::to_string)
    {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    // The other fields of S3's answer repeat the request, with its session token.
    let field =
        |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0.to_owned());
    let text = match (field("Code"), field("Message")) {
        (Some(code), Some(message)) => format!("{code}: {message}"),
        _ => text,
    };
    // So may a proxy's answer in another form. Tokens are long words.
    let words =
        text.split_whitespace().map(|word| if word.len() > WORD_LEN_MAX { ".." } else { word });
    Vec::from_iter(words)
        .join(" ")
        .chars()
        .map(|it| if it.is_control() || it == ';' { ' ' } else { it })
        .take(ANSWER_LEN_MAX)
        .collect()
}

fn asks_for_checksum(error: &object_store::Error) -> bool {
    let text = answer(error).to_ascii_lowercase();
    ["checksum", "md5", "object lock"].iter().any(|word| text.contains(word))
}

fn has_code(error: &object_store::Error, code: &str) -> bool {
    error.to_string().contains(&format!("<Code>{code}<"))
}

/// Returns `error`, unless it means that there is no such object. A proxy that has lost its service answers 404 too.
async fn check_absent(
    client: &AmazonS3,
    path: &Path,
    error: object_store::Error,
) -> object_store::Result<()> {
    if !matches!(error, object_store::Error::NotFound { .. }) {
        return Err(error);
    }
    if has_code(&error, "NoSuchKey") {
        return Ok(());
    }
    let listed = client.list_with_delimiter(path.parent().as_ref()).await?;
    if listed.objects.iter().any(|it| it.location == *path) { Err(error) } else { Ok(()) }
}

impl S3 {
    /// Opens `s3://{rest}`.
    pub(super) fn open(rest: &str, settings: &[(String, String)]) -> Result<Self> {
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        // The text may hold a password, so the message does not repeat it.
        let prefix =
            Path::parse(prefix).ok().filter(|_| is_name(bucket) && !prefix.contains(['?', '#']));
        let prefix = prefix.ok_or_else(|| {
            refusal(
                "the URL is not of the form s3://bucket/prefix",
                "leave out empty parts, `.`, `..`, `?` and `#`. Credentials and the endpoint belong in AWS_ variables",
            )
        })?;
        if let Some(fault) = rest.split('/').find_map(odd_part) {
            warn_once(format!("the URL in S3 {fault}; a restore needs the same spelling"));
        }
        let [client, summing] = setup::clients(bucket, settings)?;
        let (runtime, _stop) = start_runtime().map_err(|error| {
            refusal(format!("no thread for S3: {error}"), "raise the limit of threads")
        })?;
        let url = format!("s3://{}", rest.trim_end_matches('/'));
        Ok(Self { url, prefix, client, summing, needs_checksum: Arc::default(), runtime, _stop })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    fn failed(&self, action: &'static str, reason: String) -> Error {
        let has = |words: &[&str]| words.iter().any(|word| reason.contains(word));
        let advice = if has(&["NoSuchBucket"]) {
            "create the bucket, or correct the URL"
        } else if has(&[
            "QuotaExceeded",
            "StorageFull",
            "Insufficient Storage",
            "InsufficientStorage",
            "storage cap exceeded",
        ]) {
            "raise the quota or free some space there, or keep the archive for a shorter time. `slotcask archive prune --keep TIME --now` makes room at once"
        } else if has(&["cap exceeded"]) {
            "raise the account's cap on downloads or requests"
        } else if has(&["RequestTimeTooSkewed"]) {
            "correct the clock of this machine, or that of the service"
        } else if has(&["KMS."]) {
            "check the bucket's key in KMS, and that the credentials may use it"
        } else if has(&["AccountProblem", "AllAccessDisabled", "UserSuspended"]) {
            "ask the provider why the account or the bucket is disabled"
        } else if has(&["invalid peer certificate"]) {
            "check the names and dates in the certificate of the service, and that AWS_CA_BUNDLE or SSL_CERT_FILE has it or its authority"
        } else if has(&["_TOKEN_FILE", "token file"]) {
            "check the file with the token of the role"
        } else if has(&["ListObjectsV2", "web page"]) {
            "check that AWS_ENDPOINT_URL names a service with ListObjectsV2, and any proxy in front of it"
        } else if has(&["AccessDenied", "InvalidAccessKeyId", "Signature", "Token", "Forbidden"]) {
            "check the credentials, and that they may put, get, list and delete objects there"
        } else if has(&["SlowDown", "TooManyRequests", "Too Many Requests", "RequestLimitExceeded"])
        {
            "the service limits the requests: wait, or raise the interval of the archive"
        } else if PROXIES.iter().any(|name| std::env::var_os(name).is_some_and(|it| !it.is_empty()))
        {
            "check that the service runs, AWS_ENDPOINT_URL and AWS_REGION, and the proxy in AWS_PROXY_URL, HTTP_PROXY, HTTPS_PROXY or ALL_PROXY"
        } else if has(&["timed out"]) {
            "check that the service runs, and AWS_ENDPOINT_URL. On a slow link, raise AWS_TIMEOUT"
        } else {
            "check that the service runs, and AWS_ENDPOINT_URL and AWS_REGION"
        };
        Error::Unavailable { action, url: self.url.clone(), reason, advice }
    }

    /// Runs requests at once, and returns their results in order.
    fn run<T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        action: &'static str,
        requests: Vec<F>,
    ) -> Vec<Result<T>> {
        let (count, (sender, results)) = (requests.len(), mpsc::channel());
        // The send fails only after the caller has given up.
        let task = self.runtime.spawn(async move { drop(sender.send(join_all(requests).await)) });
        let Ok(results) = results.recv_timeout(CALL_TIME) else {
            task.abort();
            return (0..count)
                .map(|_| Err(self.failed(action, "there was no answer".to_owned())))
                .collect();
        };
        results
            .into_iter()
            .map(|it| it.map_err(|error| self.failed(action, answer(&error))))
            .collect()
    }
}

impl Backend for S3 {
    fn url(&self) -> &str {
        &self.url
    }

    fn put(&self, objects: &[(&str, &[u8])]) -> Vec<Result<()>> {
        let put = |(name, bytes): &(&str, &[u8])| {
            let (path, bytes) = (self.path(name), PutPayload::from(bytes.to_vec()));
            let (client, summing) = (self.client.clone(), self.summing.clone());
            let needs_checksum = Arc::clone(&self.needs_checksum);
            async move {
                if !needs_checksum.load(Ordering::Relaxed) {
                    match client.put(&path, bytes.clone()).await {
                        Err(error) if asks_for_checksum(&error) => {}
                        result => return result.map(drop),
                    }
                }
                summing.put(&path, bytes).await?;
                needs_checksum.store(true, Ordering::Relaxed);
                Ok(())
            }
        };
        self.run("write to", objects.iter().map(put).collect())
    }

    fn get(&self, names: &[&str]) -> Vec<Result<Option<Vec<u8>>>> {
        let get = |name: &&str| {
            let (client, path) = (self.client.clone(), self.path(name));
            let object = format!("{}/{name}", self.url);
            async move {
                let found = match client.get(&path).await {
                    Err(error) if has_code(&error, "InvalidObjectState") => {
                        let reason = "InvalidObjectState: retrieve it from its cold storage class"
                            .to_owned();
                        return Ok(Err(Error::Damaged { object, reason, before: None }));
                    }
                    Err(error) => {
                        return check_absent(&client, &path, error).await.map(|()| Ok(None));
                    }
                    Ok(found) => found,
                };
                // The caller finds that an empty object is damaged.
                if found.meta.size > OBJECT_SIZE_MAX {
                    return Ok(Ok(Some(Vec::new())));
                }
                Ok(match check_room(found.meta.size) {
                    Ok(()) => Ok(Some(found.bytes().await?.into())),
                    Err(error) => Err(error.into()),
                })
            }
        };
        self.run("read", names.iter().map(get).collect()).into_iter().map(|it| it?).collect()
    }

    fn list(&self, dir: &str) -> Result<Vec<Entry>> {
        let (client, path) = (self.client.clone(), self.path(dir));
        let list = async move {
            let listed = client.list_with_delimiter(Some(&path)).await?;
            let dirs = listed.common_prefixes.into_iter().map(|dir| (dir, None));
            let all = dirs.chain(listed.objects.into_iter().map(|it| (it.location, Some(it.size))));
            // Some tools put an object with the name of the directory itself.
            let below = all.filter(|(found, _)| *found != path);
            Ok(below
                .filter_map(|(it, size)| Some(Entry { name: it.filename()?.to_owned(), size }))
                .collect())
        };
        self.run("list", vec![list]).remove(0)
    }

    fn delete(&self, names: &[&str]) -> Result<()> {
        let paths: Vec<_> = names.iter().map(|name| self.path(name)).collect();
        let client = self.client.clone();
        let mut deleted = client.delete_stream(stream::iter(paths.clone()).map(Ok).boxed());
        let delete = async move {
            for path in paths {
                if let Some(Err(error)) = deleted.next().await {
                    check_absent(&client, &path, error).await?;
                }
            }
            Ok(())
        };
        self.run("delete from", vec![delete]).remove(0)
    }
}

impl fmt::Debug for S3 {
    /// Omits the client, which holds the credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3").field("url", &self.url).finish_non_exhaustive()
    }
}
