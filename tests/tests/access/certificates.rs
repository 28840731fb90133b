//! Client certificates as logins.

use doyen_tests::certificates::{Authority, CertificateFiles};
use doyen_tests::fixtures::{Fixture, TokenFile};
use reqwest::{Certificate, Client, Identity};
use std::fs;

#[tokio::test]
async fn common_name_logs_in() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new(folder.path(), "ca").unwrap();
    let tokens = TokenFile::new();
    let settings = format!(
        "{}{}doyen.tls.client-ca-file = {:?}\n\
         doyen.access {{ client-certificates = on, roles.reader = [\"jobs:read\"], users.alice = [reader] }}",
        authority.issue("server").unwrap().https_settings(),
        tokens.settings(),
        authority.ca_file()
    );
    let builder = Fixture::servers(1).trusting(authority.ca_file());
    let server = builder.settings(settings).start_first().await;
    let status = async |issued: &CertificateFiles, token: Option<&str>| {
        let pem = [&issued.certificate_file, &issued.key_file].map(|file| fs::read(file).unwrap());
        let client = Client::builder()
            .tls_certs_only(Certificate::from_pem(
                &fs::read(authority.ca_file()).unwrap(),
            ))
            .identity(Identity::from_pem(&pem.concat()).unwrap());
        let mut request = client
            .build()
            .unwrap()
            .get(server.stranger().client().url("/jobs"));
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        request
            .send()
            .await
            .ok()
            .map(|response| response.status().as_u16())
    };
    let [alice, bob] = ["alice", "bob"].map(|name| authority.issue(name).unwrap());
    assert_eq!(status(&alice, None).await, Some(200));
    assert_eq!(status(&bob, None).await, Some(403));
    let line = server.last_audited();
    assert_eq!([&line["user"], &line["login"]], ["bob", "certificate"]);
    assert_eq!(
        status(&bob, Some(&tokens.add("carol", &["jobs"]))).await,
        Some(200)
    );
    assert_eq!(status(&alice, Some("wrong")).await, Some(401));
    assert_eq!(super::support::status(&server.stranger()).await, 401);

    let foreign = Authority::new(folder.path(), "other").unwrap();
    assert_eq!(status(&foreign.issue("alice").unwrap(), None).await, None);
    assert_eq!(
        status(&authority.issue_expired("alice").unwrap(), None).await,
        None
    );
}
