//! An archive in S3, through `object_store`. Requests run on a runtime of their own, so callers may be inside another.

use crate::backend::http::WithoutRedirects;
use crate::backend::{Backend, Entry};
use crate::envelope::{OBJECT_SIZE_MAX, check_room};
use crate::error::{Error, Result};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::path::Path;
use object_store::{BackoffConfig, ObjectStore, ObjectStoreExt, RetryConfig};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::mpsc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Maximum time of a call, with all its requests and their repeats.
const CALL_TIME: Duration = Duration::from_secs(15 * 60);

/// Maximum characters of a service's answer in a message.
const ANSWER_LEN_MAX: usize = 600;

/// Variables that give the client a way to credentials, if all of one row are set.
const CREDENTIALS: [&[&str]; 5] = [
    &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
    &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
    &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
    &["AWS_METADATA_ENDPOINT"],
];

/// Variables that make the client use a proxy.
const PROXIES: [&str; 6] =
    ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "http_proxy", "https_proxy", "all_proxy"];

pub(super) struct S3 {
    url: String,
    prefix: Path,
    client: AmazonS3,
    runtime: Handle,
    /// Its drop ends the thread of the runtime.
    _stop: oneshot::Sender<()>,
}

fn refusal(reason: impl Into<String>, advice: &'static str) -> Error {
    Error::Options { reason: reason.into(), advice }
}

/// Returns the variables of the process that configure S3, with `settings` in the place of those of the same name.
fn variables(settings: &[(String, String)]) -> BTreeMap<String, String> {
    let own = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let mut all: BTreeMap<_, _> = own.filter(|(name, _)| name.starts_with("AWS_")).collect();
    // The variable for S3 alone would take precedence over an endpoint in the settings.
    if settings.iter().any(|(name, _)| name.starts_with("AWS_ENDPOINT")) {
        all.retain(|name, _| !name.starts_with("AWS_ENDPOINT"));
    }
    all.extend(settings.iter().cloned());
    all.retain(|_, value| !value.is_empty());
    all
}

fn client(bucket: &str, mut variables: BTreeMap<String, String>) -> Result<AmazonS3> {
    let asks_instance = variables.get("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it == "false");
    let has_all = |names: &&[&str]| names.iter().all(|name| variables.contains_key(*name));
    // Without keys, the client would wait for the metadata service of EC2, on machines that have none too.
    if !asks_instance && !CREDENTIALS.iter().any(has_all) {
        return Err(refusal(
            "there are no credentials for S3",
            "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_EC2_METADATA_DISABLED=false for the role of an EC2 instance",
        ));
    }
    let has_keys = has_all(&CREDENTIALS[0]);
    let (mut has_plain, mut has_tls) = (false, false);
    for (name, value) in &mut variables {
        // The client panics if it cannot put a value into a request.
        if name.starts_with("AWS_ENDPOINT") {
            let advice = "give it as https://HOST or http://HOST:PORT, without a user or password";
            *value = endpoint(value)
                .ok_or_else(|| refusal(format!("{name} is no URL of a service"), advice))?;
            has_plain |= value.starts_with("http:");
            has_tls |= value.starts_with("https:");
        } else if name.ends_with("REGION") && !is_name(value) {
            return Err(refusal(
                format!("{name} is no name of a region"),
                "give a name such as eu-west-1",
            ));
        } else if value.contains(|it: char| it.is_control()) && !name.ends_with("CERTIFICATE") {
            return Err(refusal(
                format!("{name} has a line break or another control character"),
                "remove it",
            ));
        }
    }
    variables.entry("AWS_ALLOW_HTTP".to_owned()).or_insert(has_plain.to_string());
    // On a machine without root certificates, the client would otherwise fail even if it needs none.
    let needs_none = has_keys && has_plain && !has_tls;
    variables.entry("AWS_DISABLE_SYSTEM_CERTIFICATES".to_owned()).or_insert(needs_none.to_string());
    // Eight objects of 8 MiB share the line, and the client's own limit is 30 s.
    variables.entry("AWS_TIMEOUT".to_owned()).or_insert("120s".to_owned());
    let mut builder = AmazonS3Builder::new().with_http_connector(WithoutRedirects);
    for (name, value) in variables {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    // Callers repeat requests too, and report the outage meanwhile.
    let backoff = BackoffConfig::default();
    let retry = RetryConfig { backoff, max_retries: 2, retry_timeout: Duration::from_secs(10) };
    // Fails only if the program has installed a provider already.
    #[expect(
        deprecated,
        reason = "providers with post-quantum key exchange do not build with cargo alone"
    )]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let built = builder.with_bucket_name(bucket).with_retry(retry).build();
    built.map_err(|error| {
        let reason = format!("S3 cannot be used: {}", answer(&error));
        match reason.contains("No CA certificates") {
            true => refusal(reason, "install the package ca-certificates, or set SSL_CERT_FILE"),
            false => refusal(reason, "check the AWS_ variables"),
        }
    })
}

/// Returns the URL of a service in its normal form, or `None` if `text` is none.
fn endpoint(text: &str) -> Option<String> {
    let url = reqwest::Url::parse(text).ok()?;
    let has_more =
        !url.username().is_empty() || url.password().or(url.query()).or(url.fragment()).is_some();
    let is_valid = ["http", "https"].contains(&url.scheme())
        && !has_more
        && url.domain().is_none_or(is_name)
        && text.bytes().all(|it| it.is_ascii_graphic());
    is_valid.then(|| url.as_str().trim_end_matches('/').to_owned())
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
    text.chars()
        .map(|it| if it.is_control() || it == ';' { ' ' } else { it })
        .take(ANSWER_LEN_MAX)
        .collect()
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
        let client = client(bucket, variables(settings))?;
        let (runtime, _stop) = start_runtime().map_err(|error| {
            refusal(format!("no thread for S3: {error}"), "raise the limit of threads")
        })?;
        let url = format!("s3://{}", rest.trim_end_matches('/'));
        Ok(Self { url, prefix, client, runtime, _stop })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    fn failed(&self, action: &'static str, reason: String) -> Error {
        let has = |words: &[&str]| words.iter().any(|word| reason.contains(word));
        let advice = if has(&["NoSuchBucket"]) {
            "create the bucket, or correct the URL"
        } else if has(&["AccessDenied", "InvalidAccessKeyId", "Signature", "Token", "Forbidden"]) {
            "check the credentials, and that they may put, get, list and delete objects there"
        } else if has(&["SlowDown"]) {
            "the service limits the requests: wait, or raise the interval of the archive"
        } else if PROXIES.iter().any(|name| std::env::var_os(name).is_some_and(|it| !it.is_empty()))
        {
            "check that the service runs, AWS_ENDPOINT_URL and AWS_REGION, and the proxy in HTTP_PROXY, HTTPS_PROXY or ALL_PROXY"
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
            let (client, path, bytes) = (self.client.clone(), self.path(name), bytes.to_vec());
            async move { client.put(&path, bytes.into()).await.map(drop) }
        };
        self.run("write to", objects.iter().map(put).collect())
    }

    fn get(&self, names: &[&str]) -> Vec<Result<Option<Vec<u8>>>> {
        let get = |name: &&str| {
            let (client, path) = (self.client.clone(), self.path(name));
            async move {
                let found = match client.get(&path).await {
                    Err(object_store::Error::NotFound { .. }) => return Ok(Ok(None)),
                    found => found?,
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
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut deleted = self.client.delete_stream(stream::iter(paths).boxed());
        let delete = async move {
            while let Some(result) = deleted.next().await {
                if !matches!(result, Err(object_store::Error::NotFound { .. })) {
                    result?;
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

#[cfg(test)]
mod tests {
    use super::endpoint;

    #[test]
    fn endpoints_are_normalised_or_refused() {
        for (text, normal) in [
            ("http:127.0.0.1:1", "http://127.0.0.1:1"),
            ("HTTP:/127.0.0.1:1/", "http://127.0.0.1:1"),
            ("https://[::1]:1/<a>", "https://[::1]:1/%3Ca%3E"),
        ] {
            assert_eq!(endpoint(text).as_deref(), Some(normal));
        }
        for text in ["127.0.0.1:1", "http://h/#/browser", "http://u@h", "http://h?q", "http://{h}"]
        {
            assert_eq!(endpoint(text), None, "{text}");
        }
    }
}
