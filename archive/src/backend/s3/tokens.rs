//! Puts the token of a role into the requests for its credentials. `object_store` would send a token file with its
//! line break, and panics if that goes into a header.

use super::variables::{bare, read_file};
use object_store::HeaderValue;
use object_store::client::HttpRequest;
use reqwest::Url;
use reqwest::header::AUTHORIZATION;

/// The token that a client's requests need.
#[derive(Debug, Clone)]
pub(super) enum Token {
    None,
    /// `object_store` has put it into the query.
    WebIdentity,
    /// The token of a container, if its agent needs one.
    Header(Option<HeaderValue>),
    /// The file with the token of a container. Its agent replaces it, so each request reads it.
    File(String),
}

/// Converts a token to a header that no log shows.
pub(super) fn header(token: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(token).ok()?;
    value.set_sensitive(true);
    Some(value)
}

impl Token {
    pub(super) fn add_to(&self, request: &mut HttpRequest, url: &Url) -> Result<(), String> {
        let value = match self {
            Self::None => return Ok(()),
            Self::WebIdentity => {
                let pairs = url.query_pairs().map(|(name, value)| (name, bare(&value).to_owned()));
                let mut clean = url.clone();
                clean.query_pairs_mut().clear().extend_pairs(pairs);
                let unfit = |_| "AWS_WEB_IDENTITY_TOKEN_FILE has no token";
                *request.uri_mut() = clean.as_str().parse().map_err(unfit)?;
                return Ok(());
            }
            Self::Header(value) => value.clone(),
            Self::File(path) => {
                const NAME: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
                let text = read_file(path).map_err(|it| format!("{NAME} cannot be read: {it}"))?;
                Some(header(bare(&text)).ok_or(format!("{NAME} must have one line of text"))?)
            }
        };
        request.headers_mut().remove(AUTHORIZATION);
        request.headers_mut().extend(value.map(|value| (AUTHORIZATION, value)));
        Ok(())
    }
}
