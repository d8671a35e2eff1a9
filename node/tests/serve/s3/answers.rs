//! Services that are silent, slow, or answer with something else than was asked.

use super::*;
use std::time::Duration;

#[test]
fn a_listing_is_whole_or_fails() {
    let cut = |more: &str| listing("b", &format!("<IsTruncated>true</IsTruncated>{more}"));
    let first = cut("<NextContinuationToken>a+&amp;b</NextContinuationToken>");
    let list = |second: String| {
        let pages = [first.clone(), second];
        let service = Service::answering(move |head, number| match number {
            0..10 => response(200, &pages[usize::from(head.contains("token=a%2B%26b"))]),
            _ => usual(head),
        });
        service.open(&[]).unwrap().list("").map(|found| found.len())
    };
    let last = listing("a", "<IsTruncated>false</IsTruncated><NextContinuationToken/>");
    assert_eq!(list(format!("<?xml version=\"1.0\"?>\n{last}")).unwrap(), 2);
    assert_eq!(list(last.replace("ListBucketResult", "ListObjectsV2Output")).unwrap(), 2);
    let faulty = [
        cut("<NextMarker>db/b</NextMarker>"),
        cut("<NextContinuationToken/>"),
        first.clone(),
        last.replace("</ListBucketResult>", ""),
        "<Error><Code>InternalError</Code></Error>".to_owned(),
        "<ListAllMyBucketsResult/>".to_owned(),
        String::new(),
    ];
    side_by_side(faulty, |page| {
        let error = list(page.clone()).expect_err(&page).to_string();
        assert!(error.contains("ListObjectsV2"), "{page}: {error}");
    });
}

/// The status page shows such errors without a login.
#[test]
fn a_token_that_a_proxy_repeats_is_left_out() {
    let service =
        Service::answering(|_, _| response(400, &format!("bad header: {}", "FwoG/+".repeat(60))));
    let error = service.open(&[]).unwrap().list("").unwrap_err().to_string();
    assert!(error.contains("bad header") && !error.contains("FwoG"), "{error}");
}

#[test]
fn each_refusal_gets_its_own_advice() {
    let cases = [
        (403, "QuotaExceeded", "", "raise the quota"),
        (400, "XMinioAdminBucketQuotaExceeded", "Bucket quota exceeded", "raise the quota"),
        (507, "XMinioStorageFull", "no free drive space", "raise the quota"),
        (403, "AccessDenied", "storage cap exceeded", "raise the quota"),
        (403, "AccessDenied", "transaction (Class B) cap exceeded", "cap on downloads"),
        (403, "AccessDenied", "Access Denied", "check the credentials"),
        (403, "RequestTimeTooSkewed", "", "correct the clock"),
        (400, "KMS.DisabledException", "", "key in KMS"),
        (403, "AllAccessDisabled", "", "ask the provider"),
        (429, "TooManyRequests", "", "limits the requests"),
    ];
    side_by_side(cases, |(status, code, message, advice)| {
        let service = Service::answering(move |_, _| refusal(status, code, message));
        let error = PUT(&*service.open(&[]).unwrap()).unwrap_err().to_string();
        assert!(error.contains(advice), "{code}: {error}");
    });
}

#[test]
fn the_page_of_a_proxy_answers_no_request() {
    side_by_side([200, 404], |status| {
        let service =
            Service::answering(move |_, _| response(status, "<html><p>Back soon</p></html>\n"));
        side_by_side(REQUESTS, |request| {
            let result = request(&*service.open(&[]).unwrap());
            assert!(matches!(result, Err(Error::Unavailable { .. })), "{status}: {result:?}");
        });
    });
}

#[test]
fn a_missing_or_cold_object_is_no_outage() {
    let service = Service::answering(|head, _| match head.split(' ').nth(1).unwrap() {
        "/bucket/db/cold" => refusal(403, "InvalidObjectState", "not in this storage class"),
        "/bucket/db/gone" => refusal(404, "NoSuchKey", "no such key"),
        "/bucket/db/a" | "/bucket/db/unlisted" => response(404, ""),
        _ => usual(head),
    });
    let found = service.open(&[]).unwrap().get(&["cold", "gone", "unlisted", "a", "b"]);
    let [Err(cold), Ok(None), Ok(None), Err(Error::Unavailable { .. }), Ok(Some(_))] = &found[..]
    else {
        panic!("{found:?}");
    };
    assert!(cold.is_loss() && cold.to_string().contains("cold storage class"), "{cold}");
}

#[test]
fn a_request_is_repeated_if_its_answer_or_body_stalls() {
    side_by_side(REQUESTS, |request| {
        side_by_side([usize::MAX, 3], |withheld| {
            let service = Service::answering(move |head, number| {
                let mut answer = usual(head);
                answer.truncate(answer.len().saturating_sub(if number == 0 {
                    withheld
                } else {
                    0
                }));
                answer
            });
            request(&*service.open(&[("AWS_TIMEOUT", "60s")]).unwrap()).unwrap();
        });
    });
}

#[test]
fn slow_answers_and_bodies_arrive() {
    side_by_side(REQUESTS, |request| {
        // Either way, an answer takes longer than the first wait for a repeat.
        side_by_side([1, 6], |pauses| {
            let service = Service::start(None, move |head, _, out| {
                let answer = usual(head).into_bytes();
                let (most, rest) = answer.split_at(answer.len() + 1 - pauses);
                std::iter::once(most).chain(rest.chunks(1)).try_for_each(|piece| {
                    std::thread::sleep(Duration::from_secs(3) / pauses as u32);
                    out.write_all(piece)
                })
            });
            request(&*service.open(&[]).unwrap()).unwrap();
        });
    });
}

#[test]
fn puts_have_a_checksum_only_where_the_service_requires_one() {
    let has_sum = |head: &str| head.contains("x-amz-checksum-sha256: ");
    for is_locked in [true, false] {
        let service = Service::answering(move |head, _| match has_sum(head) == is_locked {
            true => usual(head),
            false => refusal(400, "InvalidRequest", "about the header x-amz-checksum-"),
        });
        let bucket = service.open(&[]).unwrap();
        PUT(&*bucket).unwrap();
        service.seen();
        PUT(&*bucket).unwrap();
        assert!(service.seen().iter().all(|head| has_sum(head) == is_locked));
    }
}

#[test]
fn a_denied_read_soon_ends_a_listing() {
    let service = Service::answering(|head, number| match head.contains("list-type=2") {
        true => response(200, &listing("lines/00000001-0000000000000001", "")),
        false if number < 14 => refusal(403, "AccessDenied", "Access Denied"),
        false => usual(head),
    });
    let message = crate::common::refusal(&mut service.command(&["archive", "list", URL]), 6);
    assert!(message.contains("AccessDenied") && message.contains("credentials"), "{message}");
}

#[test]
fn a_backup_outlasts_a_denial() {
    use std::sync::atomic::{AtomicUsize, Ordering};
    let (place, puts) = (crate::common::Place::new(), AtomicUsize::new(0));
    let (store, line) = (slotcask::Store::open(place.db()).unwrap(), std::sync::OnceLock::new());
    store.close().unwrap();
    let service = Service::answering(move |head, _| {
        if let Some(rest) = head.strip_prefix("PUT /bucket/db/") {
            line.get_or_init(|| rest.split(' ').next().unwrap().to_owned());
            if rest.contains("/done") && puts.fetch_add(1, Ordering::Relaxed) < 4 {
                return refusal(403, "AccessDenied", "Access Denied");
            }
        }
        match line.get().filter(|_| head.contains("lines")) {
            _ if !head.contains("list-type=2") => usual(head),
            Some(line) => response(200, &listing(line, "")),
            None => response(200, "<ListBucketResult></ListBucketResult>"),
        }
    });
    crate::common::refusal(&mut service.command(&["backup", &place.db(), URL]), 0);
}
