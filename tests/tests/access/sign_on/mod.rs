//! Single sign-on without a browser, with the book's recipes.

mod certified;
mod checks;
mod cookies;
mod provider;
mod renewal;

use super::support::{assert_nowhere, status};
use doyen_tests::fixtures::{Fixture, SOON};
use doyen_tests::http::Reply;
use doyen_tests::services::openid::{Provider, UserAgent, Vendor};
use doyen_tests::wait;
use futures_util::future::join_all;

const COOKIE_BYTES_MAX: usize = 400;

/// Server 0 has the console's address.
struct SignOnServers {
    server: Fixture,
}

impl SignOnServers {
    fn prepare(servers: usize) -> Self {
        let server = Fixture::servers(servers)
            .login("admin")
            .settings("doyen.engine = process")
            .settings("doyen.access.roles.analysts = [jobs, contexts, cluster]")
            .prepare();
        Self { server }
    }

    /// One server, with further settings in `doyen.access`.
    async fn start(vendor: Vendor, settings: &str) -> (Self, Provider) {
        let mut site = Self::prepare(1);
        let provider = Provider::start(vendor, &site.url(0, "")).await;
        site.configure(
            0,
            &format!("{}doyen.access {{ {settings} }}", provider.settings()),
        );
        site.start_servers(&[0]).await;
        (site, provider)
    }

    fn configure(&self, index: usize, settings: &str) {
        let console = format!("doyen.console-url = {:?}\n", self.url(0, ""));
        self.server.configure(index, &(console + settings));
    }

    /// Starts these, and waits for all.
    async fn start_servers(&mut self, indices: &[usize]) {
        let cluster = &mut self.server;
        for index in indices {
            cluster.start_server(*index).unwrap();
        }
        let all = Vec::from_iter(0..cluster.len());
        cluster.wait_up(&all).await.unwrap();
    }

    fn url(&self, index: usize, path: &str) -> String {
        self.server.api(index).client().url(path)
    }

    /// A new browser, and its response to `GET /jobs` or the refusal of its login.
    async fn try_login(&self) -> (UserAgent, Reply) {
        let mut agent = UserAgent::default();
        let reply = agent
            .open(&self.url(0, "/console/login?return=/jobs"))
            .await;
        (agent, reply)
    }

    async fn log_in(&self) -> UserAgent {
        let (agent, reply) = self.try_login().await;
        reply.expect(&[200]).unwrap();
        agent
    }

    async fn assert_refused(&self, words: &str) {
        let (_, reply) = self.try_login().await;
        assert!(
            reply.status == 403 && reply.text().contains(words),
            "{words}: {}",
            reply.brief()
        );
    }

    async fn status(&self, index: usize, agent: &UserAgent) -> u16 {
        agent.clone().open(&self.url(index, "/jobs")).await.status
    }

    async fn renew(&self, index: usize, agent: &mut UserAgent) -> u16 {
        agent
            .post(&self.url(index, "/console/login/renew"), "")
            .await
            .status
    }

    async fn api_status(&self, token: &str) -> u16 {
        status(&self.server.bearer(token)).await
    }

    async fn wait_for_log(&self, words: &str) {
        let logged = wait::until(words, SOON, async || {
            let logs = self.server.logs(1_000);
            logs.contains(words).then_some(()).ok_or(logs)
        });
        logged.await.unwrap();
    }
}

#[tokio::test]
async fn every_recipe_works() {
    let version_1 =
        "oidc { audience = \"api://API_ID\", console.parameters.resource = \"api://API_ID\" }";
    // The last column is what the API answers to the access token and to the ID token.
    let cases = [
        (Vendor::Entra, "", "alice", [200, 401]),
        (Vendor::EntraV1, version_1, "alice", [200, 401]),
        (Vendor::Okta, "", "alice", [401, 401]),
        (Vendor::Google, "", "alice@example.org", [401, 401]),
        (Vendor::Auth0, "", "1234", [200, 401]),
        (Vendor::Cognito, "", "alice", [200, 401]),
    ];
    join_all(cases.map(async |(vendor, settings, user, expected)| {
        let (site, provider) = SignOnServers::start(vendor, settings).await;
        provider.set_groups(200);
        let mut agent = site.log_in().await;
        assert_eq!(site.server.last_audited()["user"], user);
        let tokens =
            ["access_token", "id_token", "refresh_token"].map(|name| provider.issued(name));
        for (token, expected) in tokens.iter().zip(expected) {
            assert_eq!(site.api_status(token).await, expected, "{vendor:?}");
        }
        provider.set_groups(40);
        for _ in 0..2 {
            assert!(agent.cookies().len() < COOKIE_BYTES_MAX, "{vendor:?}");
            assert_eq!(site.renew(0, &mut agent).await, 200, "{vendor:?}");
        }
        let callback = site.url(0, "/console/login/callback?code=used&state=used");
        assert_eq!(agent.open(&callback).await.status, 200);
        assert_eq!(UserAgent::default().open(&callback).await.status, 403);
        let copy = agent.clone();
        let page = agent.log_out(&site.url(0, "")).await.text();
        assert!(page.contains("Logged out"), "{vendor:?}: {page}");
        assert_eq!(provider.has_session(), vendor == Vendor::Google);
        assert_eq!(page.contains("still be logged in"), provider.has_session());
        assert_eq!(site.status(0, &copy).await, 401);
        assert_eq!(
            agent.log_out(&site.url(0, "")).await.status,
            200,
            "another tab"
        );
        assert_nowhere(
            &site.server,
            &tokens.each_ref().map(|token| &token[..token.len().min(80)]),
        );
    }))
    .await;
}
