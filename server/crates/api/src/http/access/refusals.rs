//! The responses to a login that has failed. The bodies of 401 begin as spark-jobserver's do.

use crate::http::error_code::ErrorCode;
use crate::http::reply::{self, Refusal};
use axum::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use doyen_auth::{Logins, Rejection};

const BASIC: &str = "Basic realm=\"Sparkjobserver Private\",charset=UTF-8";
const BEARER: &str = "Bearer realm=\"Sparkjobserver Private\"";
const BEARER_EXPIRED: &str = "Bearer realm=\"Sparkjobserver Private\", error=\"invalid_token\", \
                              error_description=\"the token has expired\"";
const UNAVAILABLE_RETRY_SECONDS: u32 = 2;

pub(super) fn rejected(rejection: Rejection, logins: &Logins) -> Response {
    let unauthorized = |text, bearer| {
        let mut response = reply::text(StatusCode::UNAUTHORIZED, text);
        let challenges = [
            logins.takes_tickets().then_some("Negotiate"),
            Some(BASIC),
            logins.takes_bearer_tokens().then_some(bearer),
        ];
        for challenge in challenges.into_iter().flatten() {
            response
                .headers_mut()
                .append(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
        response
    };
    let invalid = "The supplied authentication is invalid";
    match rejection {
        Rejection::Missing => {
            let text =
                "The resource requires authentication, which was not supplied with the request";
            Refusal::mark(unauthorized(text, BEARER), "no credentials")
        }
        Rejection::Invalid(reason) => Refusal::mark(unauthorized(invalid, BEARER), reason),
        Rejection::InvalidTicket(reason) => Refusal::mark(unauthorized(invalid, BEARER), reason),
        Rejection::Expired => {
            let text = "The supplied authentication is invalid: the token has expired";
            let response = ErrorCode::TokenExpired.mark(unauthorized(text, BEARER_EXPIRED));
            Refusal::mark(response, "the token has expired")
        }
        Rejection::Throttled(wait) => {
            let seconds = wait.as_secs() + 1;
            let text = format!("too many failed logins; try again in {seconds} s");
            let mut response = reply::error(StatusCode::TOO_MANY_REQUESTS, &text);
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
            Refusal::mark(response, "too many failed logins")
        }
        Rejection::Unavailable(reason) => {
            // The reason names internal hosts and files, and the caller is not authenticated yet.
            let text = "the login cannot be checked now; the server's log has the reason";
            Refusal::mark(
                reply::unavailable("ERROR", text, UNAVAILABLE_RETRY_SECONDS),
                reason,
            )
        }
    }
}
