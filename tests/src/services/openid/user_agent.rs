//! As much of a browser as a single sign-on needs: redirects and cookies, over plain HTTP on loopback.

use crate::http::{Call, Client, Reply};
use reqwest::Url;
use std::collections::BTreeMap;

/// One jar for all ports and paths. Its methods panic if a request gets no response.
#[derive(Clone, Debug, Default)]
pub struct UserAgent {
    jar: BTreeMap<String, String>,
}

impl UserAgent {
    /// The header `Cookie`.
    #[must_use]
    pub fn cookies(&self) -> String {
        let pairs = self
            .jar
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        pairs.collect::<Vec<_>>().join("; ")
    }

    /// Gets a page, and follows redirects.
    pub async fn open(&mut self, url: &str) -> Reply {
        self.follow(url, Call::get("")).await
    }

    /// Sends a form, and follows redirects.
    pub async fn post(&mut self, url: &str, form: &str) -> Reply {
        let call = Call::post("", form.to_owned());
        self.follow(
            url,
            call.header("content-type", "application/x-www-form-urlencoded"),
        )
        .await
    }

    /// Does what the console's button does.
    pub async fn log_out(&mut self, console: &str) -> Reply {
        let reply = self.post(&format!("{console}/console/logout"), "").await;
        self.open(&reply.expect(&[200]).unwrap().result()).await
    }

    async fn follow(&mut self, url: &str, mut call: Call) -> Reply {
        let mut url = Url::parse(url).unwrap();
        for _ in 0..20 {
            assert_eq!(url.host_str(), Some("127.0.0.1"), "{url}");
            call.path = url.path().to_owned();
            call.path
                .extend(url.query().map(|query| format!("?{query}")));
            let client = Client::new(([127, 0, 0, 1], url.port().unwrap()).into());
            let reply = client
                .call(call.header("cookie", self.cookies()))
                .await
                .unwrap();
            for line in reply.headers.get_all("set-cookie") {
                let pair = line.to_str().unwrap().split(';').next().unwrap();
                match pair.split_once('=').unwrap() {
                    (name, "") => self.jar.remove(name),
                    (name, value) => self.jar.insert(name.to_owned(), value.to_owned()),
                };
            }
            let Some(next) = reply.headers.get("location") else {
                return reply;
            };
            url = url.join(next.to_str().unwrap()).unwrap();
            call = Call::get("");
        }
        panic!("too many redirects, the last to {url}");
    }
}
