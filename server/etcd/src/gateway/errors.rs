//! The bodies and HTTP statuses of errors, as etcd 3.5 has them. They also have the keys that clients of etcd 3.6 read.

use crate::http::Page;
use hyper::StatusCode;
use serde_json::Value;
use tonic::{Code, Status};

const fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// The answer to a call that has failed before any stream began.
pub(crate) fn refusal(status: &Status) -> Page {
    let (text, code) = (Value::from(status.message()), status.code() as i32);
    let text = format!(r#"{{"error":{text},"code":{code},"message":{text}}}"#);
    Page::json(http_status(status.code()), text)
}

/// The last item of a stream that has failed. Its HTTP status applies if it is also the first.
pub(super) fn end_of_stream(status: &Status) -> Page {
    let (text, code) = (Value::from(status.message()), status.code() as i32);
    let http = http_status(status.code());
    let (number, name) = (http.as_u16(), http.canonical_reason().unwrap_or_default());
    let error = format!(
        r#"{{"code":{code},"grpc_code":{code},"http_code":{number},"message":{text},"http_status":"{name}"}}"#
    );
    Page::json(http, format!("{{\"error\":{error}}}\n"))
}
