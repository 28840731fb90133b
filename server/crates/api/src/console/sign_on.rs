//! The routes of single sign-on: login, its callback, renewal and logout.

use super::notice;
use crate::http::access::cookies::{Cookies, login_expired};
use crate::http::access::{Access, Connection};
use crate::http::browser::redirect;
use crate::http::reply::{self, Failure, Outcome, Refusal};
use crate::http::request::ApiRequest;
use axum::http::StatusCode;
use axum::response::Response;
use doyen_auth::Rejection;
use doyen_auth::audit::{self, Entry};
use doyen_auth::seal::Sealed;
use doyen_auth::sign_on::{CALLBACK_PATH, Challenge, LOGGED_OUT_PATH, describe_error};
use doyen_service::Error;
use doyen_service::browser_logins::BrowserLogin;
use futures_util::future::{BoxFuture, ready};
use maud::html;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use url::Url;

/// The time that a user has at the provider.
const PENDING_SECONDS: u64 = 1_800;
/// One cookie for each tab that is logging in. More cookies would exceed what a proxy accepts.
const PENDING: [&str; 4] = ["pending-1", "pending-2", "pending-3", "pending-4"];
const RETURN_BYTES_MAX: usize = 600;

type Handler = fn(Flow<'_>) -> BoxFuture<'_, Outcome>;

/// The method, the path and the handler of each route. None needs a permission.
#[rustfmt::skip]
pub(crate) const ROUTES: [(&str, &str, Handler); 5] = [
    ("GET", "/console/login", |flow| Box::pin(flow.begin())),
    ("GET", CALLBACK_PATH, |flow| Box::pin(flow.finish())),
    ("POST", "/console/login/renew", |flow| Box::pin(flow.renew())),
    ("POST", "/console/logout", |flow| Box::pin(flow.log_out())),
    ("GET", LOGGED_OUT_PATH, |flow| Box::pin(ready(Ok(flow.logged_out())))),
];

/// A login that has begun, in a cookie of the browser that began it.
#[derive(Serialize, Deserialize)]
struct PendingLogin {
    challenge: Challenge,
    target: String,
}

impl Sealed for PendingLogin {
    const PURPOSE: &str = "pending-login";
}

pub(crate) struct Flow<'a> {
    access: &'a Access,
    cookies: Cookies<'a>,
    request: &'a mut ApiRequest,
    connection: &'a Connection,
}

/// `None` for another route, and without single sign-on.
pub(crate) async fn route(
    access: &Access,
    request: &mut ApiRequest,
    connection: &Connection,
) -> Option<Outcome> {
    let cookies = access.cookies()?;
    let (.., handler) = ROUTES
        .into_iter()
        .find(|(method, path, _)| request.method == *method && request.uri.path() == *path)?;
    let flow = Flow {
        access,
        cookies,
        request,
        connection,
    };
    Some(handler(flow).await)
}

impl Flow<'_> {
    async fn begin(mut self) -> Outcome {
        let Cookies { sign_on, service } = self.cookies;
        let wanted = self.request.query.get("return").unwrap_or("/");
        let foreign =
            || Error::Invalid("A login returns only to a page of this console.".to_owned());
        let target: String = own_page(&sign_on.settings.console, wanted)
            .ok_or_else(foreign)?
            .into();
        if let Ok(login) = self.renewed().await {
            let mut response = redirect(&target);
            self.keep(&login, &mut response).await?;
            return Ok(response);
        }
        let (url, challenge) = sign_on.begin().await.map_err(|why| self.failure(&why))?;
        // Tabs that open together do not see each other's cookies, so each starts at a random one.
        let first = challenge.state.bytes().map(usize::from).sum::<usize>() % PENDING.len();
        let mut names = PENDING.into_iter().cycle().skip(first).take(PENDING.len());
        let free = names.find(|name| self.cookies.get(&self.request.headers, name).is_none());
        let sealed = service
            .seal()
            .await?
            .close(&PendingLogin { challenge, target });
        let mut response = redirect(url.as_str());
        let name = free.unwrap_or(PENDING[first]);
        self.cookies
            .set(&mut response, name, &sealed, Some(PENDING_SECONDS));
        Ok(response)
    }

    async fn finish(mut self) -> Outcome {
        let Cookies { sign_on, service } = self.cookies;
        let seal = service.seal().await?;
        let query = &self.request.query;
        let pending = PENDING.into_iter().find_map(|name| {
            let pending: PendingLogin =
                seal.open(self.cookies.get(&self.request.headers, name)?)?;
            (query.get("state") == Some(&pending.challenge.state)).then_some((name, pending))
        });
        // The browser's history leads here again.
        if pending.is_none() {
            match self.cookies.login(&self.request.headers).await {
                Ok(_) => return Ok(redirect(sign_on.settings.console.as_str())),
                Err(why @ Rejection::Unavailable(_)) => return Err(self.failure(&why)),
                Err(_) => {}
            }
        }
        let stale =
            || refused("it was not begun in this browser, was already used, or took too long");
        let (name, pending) = pending.ok_or_else(stale)?;
        let Some(code) = query.get("code") else {
            let error = query.get("error").unwrap_or("no code");
            let reason = describe_error(error, query.get("error_description"));
            self.access.warn_refused(&reason);
            return Err(refused(&reason));
        };
        let tokens = sign_on
            .finish(pending.challenge, code, query.get("iss"))
            .await;
        let tokens = tokens.map_err(|why| self.failure(&why))?;
        let login = BrowserLogin::new(tokens, sign_on.settings.lifetime);
        self.identify(&login)
            .await
            .map_err(|why| self.failure(&why))?;
        // A logout would not reach the login that this one replaces.
        if let Ok(earlier) = self.cookies.login(&self.request.headers).await {
            let ended = earlier.log_out(service).await;
            ended.map_err(|error| self.failure(&Rejection::Unavailable(error.to_string())))?;
        }
        let mut response = redirect(&pending.target);
        self.cookies.set(&mut response, name, "", None);
        self.keep(&login, &mut response).await?;
        let status = response.status().as_u16();
        let entry = Entry::of_get(
            &self.request.caller,
            CALLBACK_PATH,
            status,
            audit::Outcome::Ok,
        );
        self.access
            .record(entry, &self.request.headers, self.connection)
            .await;
        Ok(response)
    }

    async fn renew(mut self) -> Outcome {
        let login = match self.renewed().await {
            Ok(login) => login,
            Err(why @ Rejection::Unavailable(_)) => return Err(self.failure(&why)),
            Err(_) => return Err(login_expired().into()),
        };
        let mut response = reply::success(StatusCode::OK, None);
        self.keep(&login, &mut response).await?;
        Ok(response)
    }

    async fn renewed(&mut self) -> Result<BrowserLogin, Rejection> {
        let login = self.cookies.login(&self.request.headers).await?;
        let renewed = match login.renew(Arc::clone(self.cookies.service)).await {
            Ok(login) => self.identify(&login).await.map(|()| login),
            Err(why) => Err(why),
        };
        if let Err(why @ Rejection::Invalid(_)) = &renewed {
            self.access.warn_refused(&why.to_string());
        }
        renewed
    }

    /// The browser forgets its login in any case.
    async fn log_out(mut self) -> Outcome {
        let mut response = match self.end_login().await {
            Ok(next) => reply::success(StatusCode::OK, Some(next.as_str())),
            Err(why) => {
                self.access.warn_unavailable(&why.to_string());
                let cookie = self.cookies.login_text(&self.request.headers);
                self.cookies.service.log_out_later(cookie);
                reply::of_error(Error::unavailable(
                    "This browser has forgotten its login, but the store or the provider does not \
                     respond. Log out at the provider too.",
                ))
            }
        };
        self.cookies.forget(&mut response);
        Ok(response)
    }

    fn logged_out(&self) -> Response {
        let content = html! {
            h1 { "Logged out" }
            @if self.request.query.get("provider") == Some("open") {
                p { "You may still be logged in at the provider. On a shared computer, log out there too." }
            }
            p { a id="login" href="/console/login" { "Log in again" } }
        };
        notice::page(StatusCode::OK, &content)
    }

    /// Returns the address that the browser opens next.
    async fn end_login(&mut self) -> anyhow::Result<Url> {
        let Cookies { sign_on, service } = self.cookies;
        let login = self.cookies.last_login(&self.request.headers).await?;
        if let Some(login) = &login {
            login.log_out(service).await?;
            // For the audit log. A login whose token has expired is logged out too.
            let _ = self.identify(login).await;
        }
        let tokens = login.as_ref().map(|login| &login.tokens);
        // Another tab has logged out already. Without an ID token, Okta would show an error.
        let url = match self.cookies.are_used(&self.request.headers) {
            true => sign_on.logout_url(tokens).await?,
            false => None,
        };
        Ok(url.unwrap_or_else(|| {
            let mut url = sign_on.url(LOGGED_OUT_PATH);
            url.set_query(Some("provider=open"));
            url
        }))
    }

    /// Stores the login in the response's cookies. Call [`Self::identify`] first.
    async fn keep(&self, login: &BrowserLogin, response: &mut Response) -> Result<(), Failure> {
        let user = self.request.caller.name().unwrap_or_default();
        match self.cookies.keep(login, user, response).await {
            Ok(()) => Ok(()),
            Err(error @ Error::Invalid(_)) => Err(error.into()),
            Err(error) => Err(self.failure(&Rejection::Unavailable(error.to_string()))),
        }
    }

    async fn identify(&mut self, login: &BrowserLogin) -> Result<(), Rejection> {
        self.request.caller.identity = Some(self.access.identity_of(login).await?);
        Ok(())
    }

    fn failure(&self, why: &Rejection) -> Failure {
        let Rejection::Unavailable(reason) = why else {
            self.access.warn_refused(&why.to_string());
            return refused(&why.to_string());
        };
        self.access.warn_unavailable(reason);
        let text = "Single sign-on is not available now; the server's log has the reason.";
        // Unlike 503, this makes neither a proxy nor the page send a used code again.
        Refusal::mark(reply::text(StatusCode::BAD_GATEWAY, text), reason.clone()).into()
    }
}

fn refused(why: &str) -> Failure {
    let response = reply::text(
        StatusCode::FORBIDDEN,
        &format!("The login has failed: {why}."),
    );
    Refusal::mark(response, why.to_owned()).into()
}

/// It is parsed as a browser does it. An address that is too long for a cookie becomes the overview.
fn own_page(console: &Url, wanted: &str) -> Option<Url> {
    let url = console
        .join(wanted)
        .ok()
        .filter(|url| url.as_str().starts_with(console.as_str()))?;
    Some(if url.as_str().len() > RETURN_BYTES_MAX {
        console.clone()
    } else {
        url
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_return_to_other_sites() {
        let console = Url::parse("https://a.example").unwrap();
        for foreign in [
            "//b.example",
            "/\\b.example",
            "/\t/b.example",
            "https://a.example.b.example/",
            "https://a.example@b.example/",
            "https://a.example:8091/",
            "blob:https://a.example/",
            "javascript:1",
        ] {
            assert_eq!(own_page(&console, foreign), None, "{foreign}");
        }
        let own = own_page(&console, "/.//b?c=d").unwrap();
        assert_eq!(own.as_str(), "https://a.example//b?c=d");
    }
}
