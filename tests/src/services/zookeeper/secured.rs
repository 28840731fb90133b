//! The configuration of a server with TLS and SASL logins.

use super::super::jars::Jar;
use anyhow::{Result, bail};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The only user that it knows, as `user:password`.
pub const LOGIN: &str = "doyen:se:cret";
/// The password of the file that holds its key.
const STORE_PASSWORD: &str = "changeit";
/// The certificate of the only client that it takes, and its key, which opens nothing else.
const CLIENT: [(&str, &str); 2] = [
    ("client.pem", include_str!("client.pem")),
    ("client-key.pem", include_str!("client-key.pem")),
];

/// Its TLS needs Netty, with which ZooKeeper 3.9.5 was built.
pub(super) const NETTY: [Jar; 8] = [
    Jar {
        path: "io/netty/netty-buffer/4.1.130.Final/netty-buffer-4.1.130.Final.jar",
        sha256: "00a522b67ea35cb7b4dd9cf27f85c6c58f5e306785aa045302e5f6b2d4944a87",
    },
    Jar {
        path: "io/netty/netty-codec/4.1.130.Final/netty-codec-4.1.130.Final.jar",
        sha256: "52636bc29bd62120b97bbe5d1d21eab9b1cb2bef8efbb54d2221c5f3fa08d8cd",
    },
    Jar {
        path: "io/netty/netty-common/4.1.130.Final/netty-common-4.1.130.Final.jar",
        sha256: "53921f28dd5a352b1bed0e1cbcc54d013dc60ffebeae9b2b1e53eabef317e581",
    },
    Jar {
        path: "io/netty/netty-handler/4.1.130.Final/netty-handler-4.1.130.Final.jar",
        sha256: "98c78ec187ca30a4b9775bf6f632f5c9929db6bf06a60e6971f945813880ca0f",
    },
    Jar {
        path: "io/netty/netty-resolver/4.1.130.Final/netty-resolver-4.1.130.Final.jar",
        sha256: "48c5b218a89d184e1b601d46433957f515fcefdb4464182b1348bce4f5a18f35",
    },
    Jar {
        path: "io/netty/netty-transport/4.1.130.Final/netty-transport-4.1.130.Final.jar",
        sha256: "1bf573266d271f856705a9984d25449c56a1d73c02a16af12033ceccfe555dbb",
    },
    Jar {
        path: "io/netty/netty-transport-classes-epoll/4.1.130.Final/netty-transport-classes-epoll-4.1.130.Final.jar",
        sha256: "1c352508d70aca1ccc3068daac907ad1e9d8dc68b07148d57426730bf0d0c8b6",
    },
    Jar {
        path: "io/netty/netty-transport-native-unix-common/4.1.130.Final/netty-transport-native-unix-common-4.1.130.Final.jar",
        sha256: "cf5efc4168597d7cd14695b469418cac2a1134533f9a0c82ef0538d796fd39e1",
    },
];

/// How clients reach it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsEndpoint {
    /// Where it takes TLS.
    pub address: SocketAddr,
    /// Its certificate, which it made for itself; PEM.
    pub certificate: PathBuf,
    /// The certificate that a client has to show, and its key; PEM.
    pub client: (PathBuf, PathBuf),
}

/// Creates key, certificate and user in the server's folder, and returns the lines of its
/// configuration.
pub(super) fn prepare(
    java: &Path,
    folder: &Path,
    address: SocketAddr,
) -> Result<(TlsEndpoint, String)> {
    let store = folder.join("key.p12");
    let host = format!("san=ip:{},dns:zookeeper.test", address.ip());
    let made = [
        "-genkeypair",
        "-keyalg",
        "EC",
        "-dname",
        "CN=zookeeper",
        "-ext",
        &host,
    ];
    keytool(java, &store, &made)?;
    let certificate = folder.join("certificate.pem");
    fs::write(
        &certificate,
        keytool(java, &store, &["-exportcert", "-rfc"])?,
    )?;
    let client = CLIENT.map(|(name, text)| (folder.join(name), text));
    for (file, text) in &client {
        fs::write(file, text)?;
    }
    let [(shown, _), (key, _)] = client;
    let trusted = folder.join("trusted.p12");
    let shown_to = shown.to_string_lossy().into_owned();
    let import = ["-importcert", "-noprompt", "-file", &shown_to];
    keytool(java, &trusted, &import)?;
    let (user, password) = LOGIN.split_once(':').unwrap_or_default();
    let login = format!(
        "Server {{ org.apache.zookeeper.server.auth.DigestLoginModule required \
         user_{user}=\"{password}\"; }};\n"
    );
    fs::write(users(folder), login)?;
    let lines = format!(
        "secureClientPort={}\nsecureClientPortAddress={}\nssl.keyStore.location={}\n\
         ssl.keyStore.password={STORE_PASSWORD}\nssl.clientAuth=need\n\
         ssl.trustStore.location={}\nssl.trustStore.password={STORE_PASSWORD}\n\
         serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
         authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n",
        address.port(),
        address.ip(),
        store.display(),
        trusted.display(),
    );
    Ok((
        TlsEndpoint {
            address,
            certificate,
            client: (shown, key),
        },
        lines,
    ))
}

/// The file with the server's users.
pub(super) fn users(folder: &Path) -> PathBuf {
    folder.join("users.conf")
}

/// Every Java has `keytool` beside `java`.
fn keytool(java: &Path, store: &Path, arguments: &[&str]) -> Result<Vec<u8>> {
    let output = Command::new(java.with_file_name("keytool"))
        .args(arguments)
        .args([
            "-alias",
            "zookeeper",
            "-storetype",
            "PKCS12",
            "-storepass",
            STORE_PASSWORD,
        ])
        .arg("-keystore")
        .arg(store)
        .output()?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stdout);
        bail!("keytool {}: {said}", arguments[0]);
    }
    Ok(output.stdout)
}
