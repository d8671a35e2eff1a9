//! Recognizes answers that have the status 200, but are no success. `object_store` takes any XML for a whole listing,
//! and any page with an `ETag` for the confirmation of a put.

use quick_xml::events::Event;

/// The fields of a listing that lead to its next page.
#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    is_truncated: Option<String>,
    next_continuation_token: Option<String>,
}

/// Refuses HTML, such as the maintenance page of a proxy.
pub(super) fn refuse_web_page(body: &[u8]) -> Result<(), &'static str> {
    let text = body.trim_ascii();
    // An object may end with any value of the store, but its header has a zero byte.
    let is_html = text.last_chunk::<7>().is_some_and(|end| end.eq_ignore_ascii_case(b"</html>"))
        && !text.contains(&0);
    if is_html { Err("the answer is a web page") } else { Ok(()) }
}

/// Checks that `body` is the last page of a listing, or names the next one. `sent` is the token of the request.
///
/// # Errors
/// The fault of the answer.
pub fn check_listing(body: &[u8], sent: Option<&str>) -> Result<(), &'static str> {
    const FOREIGN: &str = "the answer is no listing of ListObjectsV2";
    let page: Page = quick_xml::de::from_reader(body).map_err(|_| FOREIGN)?;
    let is_truncated = match page.is_truncated.map(|it| it.trim().to_ascii_lowercase()).as_deref() {
        Some("true" | "1") => true,
        Some("false" | "0") => false,
        None if has_root_of_listing(body) => false,
        _ => return Err(FOREIGN),
    };
    match page.next_continuation_token.as_deref().filter(|token| !token.is_empty()) {
        None if is_truncated => Err("the listing is cut, and has no token of ListObjectsV2"),
        Some(next) if Some(next) == sent => Err("the listing repeats its token of ListObjectsV2"),
        _ => Ok(()),
    }
}

fn has_root_of_listing(body: &[u8]) -> bool {
    let mut reader = quick_xml::Reader::from_reader(body);
    loop {
        match reader.read_event() {
            Ok(Event::Start(root) | Event::Empty(root)) => {
                return root.local_name().as_ref() == "ListBucketResult";
            }
            Ok(Event::Eof) | Err(_) => return false,
            Ok(_) => {}
        }
    }
}
