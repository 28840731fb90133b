//! Single sign-on with the real `oidc-provider`.

use super::{COOKIE_BYTES_MAX, SignOnServers};
use doyen_tests::fixtures::SOON;
use doyen_tests::services::openid::certified;
use doyen_tests::wait;

/// The quoted text that follows `start`.
fn quoted<'a>(page: &'a str, start: &str) -> &'a str {
    let (_, rest) = page.split_once(start).expect(page);
    rest.split('"').nth(1).unwrap()
}

async fn log_in_fail_over_and_log_out(settings: &str) {
    let mut site = SignOnServers::prepare(3);
    let folder = tempfile::tempdir().unwrap();
    let (issuer, _provider) = certified::start(folder.path(), &site.url(0, ""))
        .await
        .unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, certified::SECRET).unwrap();
    let settings = format!(
        "doyen.access.oidc {{ issuer = {issuer:?}, audience = \"urn:doyen\", roles-claim = groups\n\
         token-type = \"at+jwt\", console {{ client = doyen, secret-file = {secret:?}, {settings}\n\
         scopes = \"openid profile offline_access api\", parameters {{ prompt = consent, max_age = 600 }} }} }}"
    );
    (0..3).for_each(|index| site.configure(index, &settings));
    site.start_servers(&[0, 1, 2]).await;
    let lines = site.doctor().await;
    assert!(
        lines.contains("is not refused") && !lines.contains("Remedy"),
        "{lines}"
    );

    let (mut agent, mut page) = site.try_login().await;
    for form in ["prompt=login&login=alice&password=a", "prompt=consent"] {
        page = agent.post(quoted(&page.text(), "action="), form).await;
    }
    assert_eq!(page.text().trim(), "[]");
    let small = wait::until("a small cookie", SOON, async || {
        assert_eq!(site.renew(0, &mut agent).await, 200);
        let bytes = agent.cookies().split(';').map(str::len).max().unwrap();
        (bytes < COOKIE_BYTES_MAX).then_some(()).ok_or(bytes)
    });
    small.await.unwrap();

    site.server.kill(0).await.unwrap();
    site.server.wait_up(&[1, 2]).await.unwrap();
    for index in [1, 2] {
        assert_eq!(site.status(index, &agent).await, 200);
        assert_eq!(site.renew(index, &mut agent).await, 200);
    }
    site.start_servers(&[0]).await;

    let copy = agent.clone();
    let page = agent.log_out(&site.url(1, "")).await.text();
    let form = format!("logout=yes&xsrf={}", quoted(&page, "\"xsrf\" value="));
    let page = agent.post(quoted(&page, "action="), &form).await.text();
    assert!(page.contains("Logged out"), "{page}");
    assert_eq!(site.status(2, &copy).await, 401);
    let page = agent.open(&site.url(0, "/console/login")).await.text();
    assert!(page.contains("name=\"password\""), "{page}");
}

#[needs(Heavy, OidcProvider)]
#[tokio::test]
async fn login_survives_a_failover() {
    tokio::join!(
        log_in_fail_over_and_log_out("claims-from = userinfo"),
        log_in_fail_over_and_log_out("parameters.resource = \"urn:doyen\""),
    );
}
