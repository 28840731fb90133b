//! What OpenSSL makes of the authority and the certificates of `doyen init`.

use super::doyen;
use doyen_support::hex::hex;
use doyen_tests::fixtures::{Fixture, SOON};
use doyen_tests::running::run;
use doyen_tests::wait;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};
use sha2::{Digest, Sha256};
use std::fs;
use std::path::Path;
use std::process::Command;

fn openssl(folder: &Path, line: &str) -> anyhow::Result<String> {
    let mut command = Command::new("openssl");
    run(command.args(line.split_whitespace()).current_dir(folder))
}

/// Whether a client that trusts the site's authority accepts a certificate of its key for this name.
fn can_sign(site: &Path, name: &str) -> bool {
    let sign = format!(
        "req -x509 -key ca.key -CA common/ca.crt -CAkey ca.key -subj /O=any -out any.crt \
         -addext basicConstraints=CA:FALSE -addext subjectAltName={name}"
    );
    openssl(site, &sign).unwrap();
    let verified = openssl(site, "verify -CAfile common/ca.crt any.crt");
    let verified = verified.map_err(|error| format!("{error:#}"));
    let is_excluded = |error: &String| error.contains("permitted subtree violation");
    assert!(
        verified.as_ref().err().is_none_or(is_excluded),
        "{verified:?}"
    );
    verified.is_ok()
}

#[needs(OpenSsl)]
#[test]
fn signs_only_its_own_names() {
    for (flags, permitted, refused) in [
        (
            "a.example.org",
            "DNS:b.example.org",
            "DNS:bank.example IP:10.0.0.1 IP:fd00::1",
        ),
        ("a", "DNS:bank.example", "IP:10.0.0.1"),
        (
            "10.0.0.11 --public-name fd00::1 --network 10.7.1.1/16,192.0.2.1",
            "IP:10.0.0.14 IP:fd00::2 IP:10.7.200.1 IP:192.0.2.1",
            "IP:10.0.1.1 IP:192.0.2.2 IP:fd00:1::1 DNS:bank.example",
        ),
    ] {
        let folder = tempfile::tempdir().unwrap();
        doyen(folder.path(), &format!("init --hosts {flags}"), 0);
        for (names, expected) in [(permitted, true), (refused, false)] {
            for name in names.split(' ') {
                assert_eq!(
                    can_sign(&folder.path().join("site"), name),
                    expected,
                    "{flags}: {name}"
                );
            }
        }
    }
}

/// The authority of release 0.5.0 has a key of P-384.
fn write_released_authority(site: &Path) {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
    let name = format!(
        "Doyen CA {}",
        hex(&Sha256::digest(key.public_key_raw())[..6])
    );
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let certificate = params.self_signed(&key).unwrap();
    fs::write(site.join("common/ca.crt"), certificate.pem()).unwrap();
    fs::write(site.join("ca.key"), key.serialize_pem()).unwrap();
}

/// Such a client connects also after an older site has renewed its certificates.
#[needs(OpenSsl)]
#[tokio::test]
async fn tls_1_2_with_p_256() {
    let mut cluster = Fixture::servers(1).prepare();
    doyen(cluster.path(), "init --hosts 127.0.0.1 --dir new", 0);
    let site = cluster.path().join("new");
    let own = site.join("hosts/127.0.0.1/host");

    let [certificate, key] = ["crt", "key"].map(|ending| own.with_extension(ending));
    let tls = format!("doyen.tls {{ certificate-file = {certificate:?}, key-file = {key:?} }}");
    cluster.configure(0, &tls);
    cluster.start_server(0).unwrap();
    let connect = format!(
        "s_client -tls1_2 -groups X25519:P-256 -verify_return_error -CAfile common/ca.crt -connect {}",
        cluster.server(0).http_address()
    );
    let connects = async || openssl(&site, &connect);
    wait::until("a handshake", SOON, connects).await.unwrap();
    write_released_authority(&site);
    doyen(&site, "init renew --dir .", 0);
    wait::until("a handshake", SOON, connects).await.unwrap();
}
