//! The HTTP client for S3, which follows no redirects.
//!
//! The client of `object_store` repeats a put as a get after the status 303, and takes any page with an `ETag` for the
//! confirmation. It would also send the session token to the other host.

use crate::time::span_ms;
use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientConfigKey, ClientOptions, Error};
use std::time::Duration;

/// Creates the clients for objects and for credentials.
#[derive(Debug)]
pub(super) struct WithoutRedirects;

impl HttpConnector for WithoutRedirects {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient, Error> {
        client(options)
            .map(HttpClient::new)
            .map_err(|source| Error::Generic { store: "S3", source })
    }
}

fn client(
    options: &ClientOptions,
) -> Result<reqwest::Client, Box<dyn std::error::Error + Send + Sync>> {
    let value = |key| options.get_config_value(&key).unwrap_or_default().to_ascii_lowercase();
    let is_set = |key| ["1", "true", "on", "yes", "y"].contains(&value(key).as_str());
    let time = |key| {
        let text = value(key);
        span_ms(&text)
            .map(Duration::from_millis)
            .ok_or(format!("{text:?} is no timeout such as 120s"))
    };
    let mut builder = reqwest::Client::builder()
        .redirect(reqwest::redirect::Policy::none())
        .user_agent(concat!("slotcask/", env!("CARGO_PKG_VERSION")))
        .timeout(time(ClientConfigKey::Timeout)?)
        .connect_timeout(time(ClientConfigKey::ConnectTimeout)?)
        .https_only(!is_set(ClientConfigKey::AllowHttp))
        .http1_only();
    if is_set(ClientConfigKey::NoSystemCertificates) {
        builder = builder.tls_certs_only([]);
    }
    // A compressed answer would not tell the size of its object.
    Ok(builder.no_gzip().no_brotli().no_zstd().no_deflate().build()?)
}
