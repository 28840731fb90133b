//! The cookies of single sign-on, and the response to a browser that lacks them.

use crate::http::browser::{self, has};
use crate::http::error_code::ErrorCode;
use crate::http::reply;
use crate::http::request::ApiRequest;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::Response;
use doyen_auth::Rejection;
use doyen_auth::sign_on::SignOn;
use doyen_service::browser_logins::BrowserLogin;
use doyen_service::{Error, Service};
use std::sync::Arc;

/// A browser drops a cookie of more than 4,096 bytes. Only a login with its tokens needs several.
const PART_BYTES: usize = 3_800;
const PARTS: [&str; 3] = ["login", "login-2", "login-3"];

#[derive(Clone, Copy)]
pub(crate) struct Cookies<'a> {
    pub(crate) sign_on: &'a SignOn,
    pub(crate) service: &'a Arc<Service>,
}

impl Cookies<'_> {
    pub(crate) fn get<'a>(self, headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
        browser::cookie(headers, &self.name(name))
    }

    /// An empty value deletes it. Without `seconds` it ends with the browser.
    pub(crate) fn set(
        self,
        response: &mut Response,
        name: &str,
        value: &str,
        seconds: Option<u64>,
    ) {
        let mut attributes = "Path=/".to_owned();
        attributes.extend(self.are_secure().then_some("; Secure"));
        let seconds = if value.is_empty() { Some(0) } else { seconds };
        attributes.extend(seconds.map(|seconds| format!("; Max-Age={seconds}")));
        browser::set_cookie(response, &self.name(name), value, &attributes);
    }

    /// Whether a request relies on them.
    pub(crate) fn are_used(self, headers: &HeaderMap) -> bool {
        !headers.contains_key(AUTHORIZATION) && self.get(headers, PARTS[0]).is_some()
    }

    /// The browser's login, unless it has ended. Its token is not checked yet.
    pub(crate) async fn login(self, headers: &HeaderMap) -> Result<BrowserLogin, Rejection> {
        let unavailable = |error: Error| Rejection::Unavailable(error.to_string());
        let login = self.last_login(headers).await.map_err(unavailable)?;
        let login = login.ok_or(Rejection::Missing)?;
        let holds = login.holds(self.service).await.map_err(unavailable)?;
        holds.then_some(login).ok_or(Rejection::Expired)
    }

    /// The same, even if it has ended.
    pub(crate) async fn last_login(
        self,
        headers: &HeaderMap,
    ) -> Result<Option<BrowserLogin>, Error> {
        BrowserLogin::of_cookie(self.service, &self.login_text(headers)).await
    }

    pub(crate) fn login_text(self, headers: &HeaderMap) -> String {
        PARTS
            .iter()
            .map_while(|name| self.get(headers, name))
            .collect()
    }

    pub(crate) async fn keep(
        self,
        login: &BrowserLogin,
        user: &str,
        response: &mut Response,
    ) -> Result<(), Error> {
        let saved = login.save(self.service, self.sign_on, user, PARTS.len() * PART_BYTES);
        self.set_parts(response, &Box::pin(saved).await?);
        Ok(())
    }

    pub(crate) fn forget(self, response: &mut Response) {
        self.set_parts(response, "");
    }

    /// What a browser gets in place of a prompt for a password. Programs send no `Sec-Fetch-Site`.
    pub(super) fn ask_for_login(self, request: &ApiRequest, why: &Rejection) -> Option<Response> {
        let headers = &request.headers;
        let is_browser = headers.contains_key("sec-fetch-site") || self.are_used(headers);
        let is_settled = !matches!(why, Rejection::Unavailable(_) | Rejection::Throttled(_));
        if !is_browser || !is_settled || headers.contains_key(AUTHORIZATION) {
            return None;
        }
        if request.method != Method::GET || !has(headers, "sec-fetch-mode", "navigate") {
            return Some(login_expired());
        }
        let mut url = self.sign_on.url("/console/login");
        url.query_pairs_mut()
            .append_pair("return", request.uri.path_and_query()?.as_str());
        Some(browser::redirect(url.as_str()))
    }

    fn set_parts(self, response: &mut Response, mut text: &str) {
        for name in PARTS {
            let (part, rest) = text.split_at(text.len().min(PART_BYTES));
            self.set(response, name, part, None);
            text = rest;
        }
    }

    fn are_secure(self) -> bool {
        self.sign_on.settings.console.scheme() == "https"
    }

    /// With the prefix, no other host of the domain can set it.
    fn name(self, name: &str) -> String {
        let prefix = if self.are_secure() { "__Host-" } else { "" };
        format!("{prefix}doyen-{name}")
    }
}

pub(crate) fn login_expired() -> Response {
    ErrorCode::LoginExpired.mark(reply::text(
        StatusCode::UNAUTHORIZED,
        "Your login has expired.",
    ))
}
