//! Single sign-on with a real Keycloak, behind HAProxy.

use super::{SCRIPT, Visitor};
use doyen_tests::api::Api;
use doyen_tests::fixtures::{Fixture, SOON, create_spark_context};
use doyen_tests::http::{Call, Client};
use doyen_tests::needs::Need;
use doyen_tests::services::haproxy::HaProxy;
use doyen_tests::services::keycloak::Keycloak;
use doyen_tests::{ports, wait};
use serde_json::{Value, json};
use std::net::SocketAddr;

const SECRET: &str = "hunter3";

/// Tokens expire within the test, and a refresh token works once.
fn realm(console: &str) -> Value {
    json!({
        "realm": "jobs", "enabled": true, "accessTokenLifespan": 5, "revokeRefreshToken": true,
        "roles": {"realm": [{"name": "analysts"}]},
        "users": [{
            "username": "alice", "enabled": true, "firstName": "a", "lastName": "a",
            "email": "alice@example.org", "realmRoles": ["analysts"],
            "credentials": [{"type": "password", "value": "hunter2"}],
        }],
        "clients": [{
            "clientId": "doyen", "secret": SECRET,
            "redirectUris": [format!("{console}/console/login/callback")],
            "attributes": {
                "pkce.code.challenge.method": "S256",
                "post.logout.redirect.uris": format!("{console}/console/logged-out"),
            },
            "protocolMappers": [{
                "name": "audience", "protocol": "openid-connect",
                "protocolMapper": "oidc-audience-mapper",
                "config": {"included.client.audience": "doyen", "access.token.claim": "true"},
            }],
        }],
    })
}

impl Visitor {
    async fn cookies(&self) -> String {
        let all = self
            .browser
            .devtools("Network.getCookies", &json!({}))
            .await
            .unwrap();
        let pair = |it: &Value| format!("{}={}; ", it["name"], it["value"]).replace('"', "");
        all["cookies"]
            .as_array()
            .unwrap()
            .iter()
            .map(pair)
            .collect()
    }

    async fn status_with(&self, cookies: &str, call: Call) -> u16 {
        self.api
            .call(call.header("cookie", cookies))
            .await
            .unwrap()
            .status
    }

    /// The page is kept from polling, so that the action itself meets the expired token.
    async fn act_after_expiry(&self) {
        let hide = "void Object.defineProperty(document, 'hidden', {value: true})";
        self.browser.eval(hide).await.unwrap();
        let is_refused = async || {
            let status = self
                .status_with(&self.cookies().await, Call::get("/jobs"))
                .await;
            (status == 401).then_some(()).ok_or(status)
        };
        wait::until("the token expires", SOON * 2, is_refused)
            .await
            .unwrap();
        self.click("#submit button").await;
        self.sees("#job", "FINISHED").await;
    }

    async fn fill_submission(&self) {
        self.open("/console/binaries").await;
        self.click("[data-run]").await;
        self.fill("[name=classPath]", "typed").await;
    }

    async fn log_out_with_an_open_ui(&self, admin: &Api) {
        create_spark_context(admin, "etl", &[("doyen.engine", "spark")], SOON * 3)
            .await
            .unwrap();
        let share = Call::post("/contexts/etl/grants?role=analysts&right=see", "");
        admin.call(share).await.unwrap().expect(&[200]).unwrap();
        let context = admin.get("/contexts/etl").await.unwrap().json();
        self.browser
            .open(context["sparkUiUrl"].as_str().unwrap())
            .await
            .unwrap();
        self.sees("body", "Spark Jobs").await;
        let page = self.browser.eval("location.href").await.unwrap();
        self.open("/").await;
        self.click("#logout").await;
        self.sees("#notice", "Logged out").await;
        self.browser.open(page.as_str().unwrap()).await.unwrap();
        self.sees("form", "Password").await;
        admin.delete_context("etl").await.unwrap();
    }

    async fn act_after_logout_elsewhere(&self) {
        self.fill_submission().await;
        let cookies = self.cookies().await;
        let logout = || Call::post("/console/logout", "");
        let forged = logout().header("origin", "null");
        assert_eq!(self.status_with(&cookies, forged).await, 403);
        assert_eq!(self.status_with(&cookies, logout()).await, 200);
        for call in [
            Call::get("/jobs"),
            Call::get("/jobs"),
            Call::post("/console/login/renew", ""),
        ] {
            assert_eq!(self.status_with(&cookies, call).await, 401);
        }
        self.sees("#expired:not([hidden])", "Log in again").await;
        self.click("#submit button").await;
        self.sees("#toast", "Nothing was done").await;
        let typed = self
            .browser
            .eval("document.forms.submit.classPath.value")
            .await;
        assert_eq!(typed.unwrap(), "typed");
        self.inspect("login-expired").await;
    }
}

#[needs(Heavy, Spark, Browser, HaProxy)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_across_failover_and_renewal() {
    let folder = tempfile::tempdir().unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], ports::free(1).unwrap()[0]));
    let console = format!("http://{address}");
    let keycloak = Keycloak::start(folder.path(), &realm(&console))
        .await
        .unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, format!("\u{feff}{SECRET}\r\n")).unwrap();
    let settings = format!(
        "doyen.engine = process\ndoyen.console-url = {console:?}\n\
         doyen.access.roles.analysts = [jobs, contexts, binaries]\n\
         doyen.access.oidc {{ issuer = \"{}/realms/jobs\", audience = doyen, token-type = Bearer, \
         user-claim = preferred_username, roles-claim = realm_access.roles, \
         console {{ client = doyen, secret-file = {secret:?} }} }}",
        // For the browser this is another site.
        keycloak.url.replace("127.0.0.1", "localhost")
    );
    let builder = Fixture::servers(3)
        .login("admin")
        .settings(settings)
        .python(Need::Spark.python());
    let mut cluster = super::spark_ui::start(builder).await;
    let servers = [0, 1, 2].map(|index| cluster.server(index).http_address());
    let _proxy = HaProxy::start(address, &servers, folder.path(), &mut |_| ())
        .await
        .unwrap();
    let admin = cluster.api(1);
    admin.upload_executable("script", SCRIPT).await.unwrap();
    let visitor = Visitor::of(Api::new(Client::new(address))).await;
    for (path, status) in [
        ("/jobs", 401),
        ("/console/login?return=//example.org", 400),
        ("/console/login/callback?state=a&code=b", 403),
    ] {
        assert_eq!(
            visitor.api.get(path).await.unwrap().status,
            status,
            "{path}"
        );
    }

    visitor.open("/console/binaries?name=scr").await;
    visitor.fill("#username", "alice").await;
    visitor.fill("#password", "hunter2").await;
    visitor.click("#kc-login").await;
    visitor.sees(".user", "alice").await;
    let seen = visitor
        .browser
        .eval("location.search + document.cookie")
        .await;
    assert_eq!(seen.unwrap(), "?name=scr");

    visitor.fill_submission().await;
    cluster.kill(0).await.unwrap();
    cluster.wait_up(&[1, 2]).await.unwrap();
    visitor.act_after_expiry().await;
    visitor.act_after_logout_elsewhere().await;
    let jobs = admin.get("/jobs?user=alice").await.unwrap().json();
    assert_eq!(jobs.as_array().unwrap().len(), 1, "{jobs}");

    // The provider still knows the browser.
    visitor.log_out_with_an_open_ui(&admin).await;
    let logs = cluster.logs(10_000);
    assert!(!logs.contains("hunter") && !logs.contains("eyJ"), "{logs}");
    visitor.browser.close().await.unwrap();
}
