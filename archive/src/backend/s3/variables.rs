//! Reads the `AWS_*` variables. Each use takes its variable out, so those that remain have no effect, and get a warning.

use super::{is_name, refusal};
use crate::backend::warn_once;
use crate::error::Result;
use crate::time::span_ms;
use object_store::aws::AmazonS3ConfigKey;
use reqwest::Url;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::Duration;

/// Maximum bytes of a file that a variable names.
const FILE_LEN_MAX: u64 = 16 << 20;

/// Beginnings of the variables that Amazon's platforms set for every program.
const OF_PLATFORMS: [&str; 4] =
    ["AWS_BATCH_", "AWS_EXECUTION_ENV", "AWS_LAMBDA_", "AWS_STS_REGIONAL_ENDPOINTS"];

/// The name and the value of each variable, by its [`meaning`].
pub(super) struct Variables(BTreeMap<String, (String, String)>);

/// Returns the option of `object_store` with this name.
pub(super) fn key(name: &str) -> Option<AmazonS3ConfigKey> {
    name.to_ascii_lowercase().parse().ok()
}

/// Returns one text for all names of a variable, such as `AWS_ENDPOINT` and `AWS_ENDPOINT_URL`.
fn meaning(name: &str) -> String {
    key(name).map_or_else(|| name.to_owned(), |key| format!("{key:?}"))
}

/// Removes the byte order mark, blanks, line breaks and quotes that files leave around a value.
pub(super) fn bare(text: &str) -> &str {
    let text = text.trim_start_matches('\u{feff}').trim();
    let inside = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(text)
}

#[expect(clippy::disallowed_methods, reason = "no simulation has S3 or its files")]
pub(super) fn read_file(path: &str) -> io::Result<String> {
    let mut bytes = Vec::new();
    if std::fs::File::open(path)?.take(FILE_LEN_MAX).read_to_end(&mut bytes)? as u64 == FILE_LEN_MAX
    {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the URL in `text`, if `object_store` can put it into a request. It panics otherwise.
pub(super) fn url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let is_valid = ["http", "https"].contains(&url.scheme())
        && url.domain().is_none_or(is_name)
        && text.bytes().all(|it| it.is_ascii_graphic());
    is_valid.then_some(url)
}

/// Returns the URL of a service in its normal form, or `None` if `text` is none.
fn endpoint(text: &str) -> Option<String> {
    let url = url(text)?;
    let has_more =
        !url.username().is_empty() || url.password().or(url.query()).or(url.fragment()).is_some();
    (!has_more).then(|| url.as_str().trim_end_matches('/').to_owned())
}

impl Variables {
    /// Returns the variables of the process, with `settings` in the place of those of the same meaning.
    pub(super) fn read(settings: &[(String, String)]) -> Self {
        let text = |it: std::ffi::OsString| it.to_string_lossy().into_owned();
        let own = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        let mut own: BTreeMap<_, _> = own.filter(|(name, _)| name.starts_with("AWS_")).collect();
        // The variable for S3 alone would take precedence over an endpoint in the settings.
        if settings.iter().any(|(name, _)| key(name) == Some(AmazonS3ConfigKey::Endpoint)) {
            own.retain(|name, _| !name.starts_with("AWS_ENDPOINT"));
        }
        let settings: BTreeMap<_, _> = settings.iter().cloned().collect();
        own.retain(|name, _| !settings.contains_key(name));
        let mut all = BTreeMap::new();
        for (name, value) in own.into_iter().chain(settings) {
            if !bare(&value).is_empty() {
                all.insert(meaning(&name), (name, value));
            } else if name.starts_with("AWS_ENDPOINT") {
                warn_once(format!("{} is empty, and has no effect", name.escape_debug()));
            }
        }
        Self(all)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(&meaning(name))
    }

    /// Takes a value with its quotes and blanks.
    pub(super) fn verbatim(&mut self, name: &str) -> Option<String> {
        self.0.remove(&meaning(name)).map(|(_, value)| value)
    }

    /// Takes a value, and refuses it with `advice` unless `parse` accepts it. The error omits the value, which may be
    /// secret.
    pub(super) fn parsed<T>(
        &mut self,
        name: &str,
        (kind, advice): (&str, &'static str),
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        let Some((name, value)) = self.0.remove(&meaning(name)) else { return Ok(None) };
        parse(bare(&value)).map(Some).ok_or_else(|| refusal(format!("{name} is no {kind}"), advice))
    }

    pub(super) fn text(&mut self, name: &str) -> Result<Option<String>> {
        let unfit = ("line of text", "remove the line break or other control character");
        self.parsed(name, unfit, |it| (!it.contains(char::is_control)).then(|| it.to_owned()))
    }

    pub(super) fn endpoint(&mut self, name: &str) -> Result<Option<String>> {
        let advice = "give it as https://HOST or http://HOST:PORT, without a user or password";
        self.parsed(name, ("URL of a service", advice), endpoint)
    }

    pub(super) fn timeout(&mut self, name: &str) -> Result<Option<Duration>> {
        self.parsed(name, ("timeout", "give a time such as 120s"), |text| {
            span_ms(&text.to_ascii_lowercase()).filter(|ms| *ms > 0).map(Duration::from_millis)
        })
    }

    pub(super) fn flag(&mut self, name: &str) -> Option<bool> {
        match bare(&self.verbatim(name)?).to_ascii_lowercase().as_str() {
            "1" | "true" | "on" | "yes" | "y" => Some(true),
            "0" | "false" | "off" | "no" | "n" => Some(false),
            _ => {
                warn_once(format!("{name} has no effect: set it to true or false"));
                None
            }
        }
    }

    pub(super) fn warn_of_the_rest(self) {
        for (name, _) in self.0.into_values() {
            if !OF_PLATFORMS.iter().any(|start| name.starts_with(start)) {
                warn_once(format!(
                    "{} has no effect: slotcask does not know it, or does not use it with the other AWS_ variables",
                    name.escape_debug()
                ));
            }
        }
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
