//! Builds the clients of a bucket from the variables.

use super::http::Transport;
use super::tokens::{self, Token};
use super::variables::{Variables, bare, key, url};
use super::{answer, is_name, refusal, trust};
use crate::backend::warn_once;
use crate::error::{Error, Result};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::{BackoffConfig, RetryConfig};
use reqwest::{NoProxy, Proxy};
use std::time::Duration;

/// Default limit of a request. Eight objects of 8 MiB share the link.
const TIMEOUT: Duration = Duration::from_secs(120);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Variables that `object_store` applies by itself.
const PASSED: [&str; 8] = [
    "AWS_CHECKSUM_ALGORITHM",
    "AWS_DEFAULT_CONTENT_TYPE",
    "AWS_DISABLE_BULK_DELETE",
    "AWS_REQUEST_PAYER",
    "AWS_S3_EXPRESS",
    "AWS_SKIP_SIGNATURE",
    "AWS_UNSIGNED_PAYLOAD",
    "AWS_VIRTUAL_HOSTED_STYLE_REQUEST",
];

/// Amazon's endpoints of S3 do not serve STS.
const AMAZON: [&str; 3] = [".amazonaws.com", ".amazonaws.com.cn", ".aws"];
/// Part of the path at which Amazon's Kubernetes puts a token for Amazon's STS.
const OF_EKS: &str = "/eks.amazonaws.com/";

struct Setup {
    variables: Variables,
    builder: AmazonS3Builder,
}

fn unusable(error: impl std::error::Error) -> Error {
    refusal(format!("S3 cannot be used: {}", answer(&error)), "check the AWS_ variables")
}

/// Returns the client of a bucket, and one whose puts have a checksum.
pub(super) fn clients(bucket: &str, settings: &[(String, String)]) -> Result<[AmazonS3; 2]> {
    // Callers repeat requests too, and report the outage meanwhile.
    let backoff = BackoffConfig::default();
    let retry = RetryConfig { backoff, max_retries: 2, retry_timeout: Duration::from_secs(10) };
    let builder = AmazonS3Builder::new().with_bucket_name(bucket).with_retry(retry);
    let mut setup = Setup { variables: Variables::read(settings), builder };
    setup.service()?;
    let token = setup.credentials()?;
    let [for_objects, for_role] = setup.transports(token)?;
    let Setup { variables, builder } = setup;
    variables.warn_of_the_rest();
    let role = builder.clone().with_http_connector(for_role).build().map_err(unusable)?;
    let plain =
        builder.with_http_connector(for_objects).with_credentials(role.credentials().clone());
    let summing = plain.clone().with_checksum_algorithm(Checksum::SHA256);
    Ok([plain.build().map_err(unusable)?, summing.build().map_err(unusable)?])
}

impl Setup {
    fn set(&mut self, key: Key, value: Option<String>) {
        if let Some(value) = value {
            self.builder = std::mem::take(&mut self.builder).with_config(key, value);
        }
    }

    fn pass(&mut self, names: &[&str]) -> Result<()> {
        for name in names {
            let value = self.variables.text(name)?;
            self.set(key(name).expect("object_store has this option"), value);
        }
        Ok(())
    }

    /// Sets the address of the service, and the form of requests.
    fn service(&mut self) -> Result<()> {
        for (key, name) in
            [(Key::Endpoint, "AWS_ENDPOINT_URL"), (Key::S3Endpoint, "AWS_ENDPOINT_URL_S3")]
        {
            let endpoint = self.variables.endpoint(name)?;
            self.set(key, endpoint);
        }
        for name in ["AWS_DEFAULT_REGION", "AWS_REGION"] {
            let unfit = ("name of a region", "give a name such as eu-west-1");
            let region =
                self.variables.parsed(name, unfit, |it| is_name(it).then(|| it.to_owned()))?;
            self.set(Key::Region, region);
        }
        const ENCRYPTION: &str = "AWS_SERVER_SIDE_ENCRYPTION";
        self.pass(&[ENCRYPTION])?;
        match key(ENCRYPTION).and_then(|key| self.builder.get_config_value(&key)).as_deref() {
            Some("sse-c") => self.pass(&["AWS_SSE_CUSTOMER_KEY_BASE64"])?,
            Some(_) => self.pass(&["AWS_SSE_KMS_KEY_ID", "AWS_SSE_BUCKET_KEY_ENABLED"])?,
            None => {}
        }
        self.pass(&PASSED)
    }

    /// Chooses the first source of credentials that has its variables.
    fn credentials(&mut self) -> Result<Token> {
        let asks_instance = self.variables.flag("AWS_EC2_METADATA_DISABLED") == Some(false);
        let has = |name| self.variables.has(name);
        if has("AWS_ACCESS_KEY_ID") || has("AWS_SECRET_ACCESS_KEY") {
            self.keys().map(|()| Token::None)
        } else if has("AWS_WEB_IDENTITY_TOKEN_FILE") && has("AWS_ROLE_ARN") {
            self.web_identity().map(|()| Token::WebIdentity)
        } else if has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
            let path = self.variables.parsed(
                "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
                ("path of a URL", "give one that begins with a slash"),
                |it| {
                    Some(
                        url(&format!("http://host{it}"))?
                            .as_str()
                            .strip_prefix("http://host/")?
                            .to_owned(),
                    )
                },
            )?;
            self.set(Key::ContainerCredentialsRelativeUri, path.map(|path| format!("/{path}")));
            Ok(Token::None)
        } else if has("AWS_CONTAINER_CREDENTIALS_FULL_URI") {
            self.container()
        } else if asks_instance || has("AWS_METADATA_ENDPOINT") {
            let endpoint = self.variables.endpoint("AWS_METADATA_ENDPOINT")?;
            self.set(Key::MetadataEndpoint, endpoint);
            self.pass(&["AWS_IMDSV1_FALLBACK"]).map(|()| Token::None)
        } else {
            // The client would wait for the metadata service of EC2, on machines that have none too.
            Err(no_credentials())
        }
    }

    fn keys(&mut self) -> Result<()> {
        const NAMES: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
        let [Some(id), Some(secret)] = NAMES.map(|name| self.variables.verbatim(name)) else {
            return Err(no_credentials());
        };
        let [id, secret] = [&id, &secret].map(|it| it.trim_end_matches(['\r', '\n']));
        // A private service may have a password with quotes or blanks. Those of a file surround the id too.
        let secret = if bare(id) == id { secret } else { bare(secret) };
        if bare(secret) != secret {
            warn_once(format!("the quotes or blanks around {} count as part of it", NAMES[1]));
        }
        for (key, name, value) in
            [(Key::AccessKeyId, NAMES[0], bare(id)), (Key::SecretAccessKey, NAMES[1], secret)]
        {
            if value.contains(char::is_control) {
                let reason = format!("{name} has a line break or another control character");
                return Err(refusal(reason, "remove it"));
            }
            self.set(key, Some(value.to_owned()));
        }
        self.pass(&["AWS_SESSION_TOKEN"])
    }

    fn web_identity(&mut self) -> Result<()> {
        self.pass(&["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME"])?;
        let named = self.variables.endpoint("AWS_ENDPOINT_URL_STS")?;
        self.set(Key::StsEndpoint, named.or_else(|| self.private_sts()));
        Ok(())
    }

    /// Returns the common endpoint, unless it or the token is Amazon's. A private name may lead to Amazon's S3 too.
    fn private_sts(&self) -> Option<String> {
        let get = |key| self.builder.get_config_value(&key);
        let (common, file) = (get(Key::Endpoint)?, get(Key::WebIdentityTokenFile)?);
        let is_amazon =
            |host: &str| AMAZON.iter().any(|end| host.trim_end_matches('.').ends_with(end));
        if url(&common)?.domain().is_some_and(is_amazon) || file.contains(OF_EKS) {
            return None;
        }
        warn_once("the token of the role goes to AWS_ENDPOINT_URL, and not to Amazon's STS; set AWS_ENDPOINT_URL_STS to choose".to_owned());
        Some(common)
    }

    fn container(&mut self) -> Result<Token> {
        let unfit = ("URL", "give it as http://HOST:PORT/PATH");
        let agent = self.variables.parsed("AWS_CONTAINER_CREDENTIALS_FULL_URI", unfit, url)?;
        self.set(Key::ContainerCredentialsFullUri, agent.map(String::from));
        // `object_store` requires a file. The transport adds the real token.
        self.set(Key::ContainerAuthorizationTokenFile, Some("/dev/null".to_owned()));
        if let Some(file) = self.variables.text("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")? {
            return Ok(Token::File(file));
        }
        let token = self.variables.text("AWS_CONTAINER_AUTHORIZATION_TOKEN")?;
        Ok(Token::Header(token.as_deref().and_then(tokens::header)))
    }

    fn proxy(&mut self) -> Result<Option<Proxy>> {
        let Some(text) = self.variables.text("AWS_PROXY_URL")? else { return Ok(None) };
        let text = if text.contains("://") { text } else { format!("http://{text}") };
        let Some(Ok(proxy)) = url(&text).map(Proxy::all) else {
            warn_once("AWS_PROXY_URL has no effect: give it as http://HOST:PORT".to_owned());
            return Ok(None);
        };
        let excluded = self.variables.text("AWS_PROXY_EXCLUDES")?;
        Ok(Some(
            proxy
                .no_proxy(excluded.as_deref().map_or_else(NoProxy::from_env, NoProxy::from_string)),
        ))
    }

    /// Returns the transports for objects and for credentials.
    fn transports(&mut self, token: Token) -> Result<[Transport; 2]> {
        let get = |key| self.builder.get_config_value(&key);
        let asks_sts = matches!(token, Token::WebIdentity);
        let mut endpoints = vec![get(Key::S3Endpoint).or_else(|| get(Key::Endpoint))];
        endpoints.extend(asks_sts.then(|| get(Key::StsEndpoint)));
        let plain = endpoints.iter().flatten().filter(|it| it.starts_with("http:")).count();
        if self.variables.flag("AWS_ALLOW_HTTP") == Some(false) && plain > 0 {
            return Err(refusal("AWS_ALLOW_HTTP forbids the endpoint", "give one with https://"));
        }
        let tls = trust::config(&mut self.variables, plain < endpoints.len())?;
        let timeout = self.variables.timeout("AWS_TIMEOUT")?.unwrap_or(TIMEOUT);
        let connect = self.variables.timeout("AWS_CONNECT_TIMEOUT")?.unwrap_or(CONNECT_TIMEOUT);
        let transport = |proxy: Option<Proxy>, token| {
            // After a redirect, a put would become a get, and the session token would go to another host.
            let builder = reqwest::Client::builder()
                .redirect(reqwest::redirect::Policy::none())
                .user_agent(concat!("slotcask/", env!("CARGO_PKG_VERSION")))
                .timeout(timeout)
                .connect_timeout(connect)
                .tls_backend_preconfigured(tls.clone())
                .http1_only();
            let builder = proxy.into_iter().fold(builder, reqwest::ClientBuilder::proxy);
            // A compressed answer would not tell the size of its object.
            let client = builder.no_gzip().no_brotli().no_zstd().no_deflate().build();
            client.map(|client| Transport::new(client, token)).map_err(unusable)
        };
        // The other sources of credentials are local, so a proxy cannot reach them.
        let proxy = self.proxy()?;
        Ok([transport(proxy.clone(), Token::None)?, transport(proxy.filter(|_| asks_sts), token)?])
    }
}

fn no_credentials() -> Error {
    refusal(
        "there are no credentials for S3",
        "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_EC2_METADATA_DISABLED=false for the role of an EC2 instance",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the endpoint of STS; `None` is Amazon's. Builds no client, so nothing is sent.
    fn sts(endpoint: &str, file: &str, named: &str) -> Option<String> {
        let settings = [
            ("AWS_ENDPOINT_URL", endpoint),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", file),
            ("AWS_ENDPOINT_URL_STS", named),
        ];
        let variables = Variables::read(&settings.map(|it| (it.0.into(), it.1.into())));
        let mut setup = Setup { variables, builder: AmazonS3Builder::new() };
        setup.service().and_then(|()| setup.web_identity()).unwrap();
        setup.builder.get_config_value(&Key::StsEndpoint)
    }

    #[test]
    fn a_role_at_amazon_keeps_the_sts_of_amazon() {
        let (own, named) = ("https://s3.amazonaws.com.example", "https://sts.example");
        for (endpoint, file) in [
            ("", "token"),
            ("https://s3.eu-west-1.amazonaws.com", "token"),
            ("https://S3.dualstack.eu-west-1.AmazonAWS.com:443/", "token"),
            ("https://bucket.vpce-1a2b-3c4d.s3.us-east-1.vpce.amazonaws.com", "token"),
            ("https://s3.eu-west-1.amazonaws.com.", "token"),
            (own, "/var/run/secrets/eks.amazonaws.com/serviceaccount/token"),
        ] {
            assert_eq!(sts(endpoint, file, ""), None, "{endpoint}");
            assert_eq!(sts(endpoint, file, named).as_deref(), Some(named));
        }
        assert_eq!(sts(own, "token", "").as_deref(), Some(own));
    }
}
