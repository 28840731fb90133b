//! Tokens and TLS for the servers of a benchmark.

use anyhow::Result;
use doyen_tests::certificates::Authority;
use doyen_tests::cluster::Options;
use doyen_tests::running::run;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use tempfile::TempDir;

/// What clients need to call such a server.
#[derive(Debug)]
pub(super) struct ClientSecurity {
    /// The value of the `Authorization` header.
    pub(super) authorization: String,
    tls: Arc<ClientConfig>,
    _folder: TempDir,
}

impl ClientSecurity {
    pub(super) fn turn_on(servers: &mut Options) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let tokens = folder.path().join("tokens");
        let authorization = create_token(&servers.program, &tokens, "bench")?;
        let authority = Authority::new(folder.path(), "ca")?;
        servers.extra += &authority.issue("server")?.https_settings();
        servers.extra += &format!("doyen.token-file = {tokens:?}\n");
        servers.ca_file = Some(authority.ca_file().to_owned());
        servers.authorization = Some(authorization.clone());

        let mut roots = RootCertStore::empty();
        let root = CertificateDer::from_pem_file(authority.ca_file())?;
        roots.add(root)?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let tls = tls?.with_root_certificates(roots);
        Ok(Self {
            authorization,
            tls: Arc::new(tls.with_no_client_auth()),
            _folder: folder,
        })
    }

    pub(super) fn connect(
        &self,
        stream: TcpStream,
    ) -> Result<StreamOwned<ClientConnection, TcpStream>> {
        let name = stream.peer_addr()?.ip().into();
        let connection = ClientConnection::new(Arc::clone(&self.tls), name)?;
        Ok(StreamOwned::new(connection, stream))
    }
}

/// Adds a token to a file, and returns the `Authorization` header. The token lacks `all-users`, so
/// that the server checks owners as it does for ordinary users.
pub(super) fn create_token(program: &Path, file: &Path, user: &str) -> Result<String> {
    let mut create = Command::new(program);
    create.args(["token", "create", user, "--file"]).arg(file);
    create.args(["-p", "binaries,contexts,jobs,cluster:read"]);
    Ok(format!("Bearer {}", run(&mut create)?.trim()))
}
