//! A web server on loopback that records requests and responds as a test specifies.

use doyen_tests::certificates::CertificateFiles;
use doyen_tests::fixtures::SOON;
use doyen_tests::wait;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// Path and query.
    pub(crate) target: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }
}

pub(crate) enum Response {
    Status(u16),
    File(Vec<u8>),
    Redirect(String),
    /// Nothing, until the client gives up.
    Silence,
    /// 200, and a body without end.
    Endless,
}

/// Gets a request, and how many for its target came before.
type Respond = dyn Fn(&Request, usize) -> Response + Send + Sync;
type Requests = Mutex<Vec<Request>>;

pub(crate) struct WebServer {
    pub(crate) port: u16,
    scheme: &'static str,
    requests: Arc<Requests>,
    _task: JoinSet<()>,
}

impl WebServer {
    /// With a certificate it speaks HTTPS.
    pub(crate) async fn start(
        certificate: Option<&CertificateFiles>,
        respond: impl Fn(&Request, usize) -> Response + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let tls = certificate.map(acceptor);
        let requests = Arc::<Requests>::default();
        let respond: Arc<Respond> = Arc::new(respond);
        let recorded = Arc::clone(&requests);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let tls = tls.clone();
                let respond = respond.clone();
                let recorded = recorded.clone();
                connections.spawn(async move {
                    match tls {
                        Some(tls) => serve(tls.accept(stream).await?, &*respond, &recorded).await,
                        None => serve(stream, &*respond, &recorded).await,
                    }
                });
            }
        });
        Self {
            port,
            scheme: certificate.map_or("http", |_| "https"),
            requests,
            _task: task,
        }
    }

    pub(crate) fn url(&self, target: &str) -> String {
        format!("{}://127.0.0.1:{}{target}", self.scheme, self.port)
    }

    pub(crate) fn requests(&self, target: &str) -> Vec<Request> {
        let mut requests = self.requests.lock().unwrap().clone();
        requests.retain(|request| request.target == target);
        requests
    }

    /// Waits for the first request to this target.
    pub(crate) async fn first(&self, target: &str) -> Request {
        let first = async || {
            self.requests(target)
                .into_iter()
                .next()
                .ok_or(String::new())
        };
        wait::until(target, SOON, first).await.unwrap()
    }
}

fn acceptor(issued: &CertificateFiles) -> TlsAcceptor {
    let chain = CertificateDer::pem_file_iter(&issued.certificate_file).unwrap();
    let key = PrivateKeyDer::from_pem_file(&issued.key_file).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain.map(Result::unwrap).collect(), key);
    Arc::new(config.unwrap()).into()
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    respond: &Respond,
    requests: &Requests,
) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut lines = (&mut stream).lines();
    let first = lines.next_line().await?.unwrap_or_default();
    let mut request = Request {
        target: first.split(' ').nth(1).unwrap_or_default().to_owned(),
        headers: BTreeMap::new(),
        body: Vec::new(),
    };
    while let Some((name, value)) = lines
        .next_line()
        .await?
        .unwrap_or_default()
        .split_once(": ")
    {
        request.headers.insert(name.to_lowercase(), value.into());
    }
    let length = request.headers.get("content-length");
    request.body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut request.body).await?;
    let response = {
        let mut requests = requests.lock().unwrap();
        let earlier = requests.iter().filter(|old| old.target == request.target);
        let response = respond(&request, earlier.count());
        requests.push(request);
        response
    };
    let (status, header, body) = match response {
        Response::Status(status) => (status, String::new(), Vec::new()),
        Response::File(content) => (200, String::new(), content),
        Response::Redirect(to) => (307, format!("location: {to}\r\n"), Vec::new()),
        Response::Silence => return stream.read_u8().await.map(drop),
        Response::Endless => {
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
            loop {
                stream.write_all(&[b'x'; 4096]).await?;
            }
        }
    };
    let length = body.len();
    let head = format!("HTTP/1.1 {status} -\r\n{header}content-length: {length}\r\n\r\n");
    stream
        .write_all(&[head.into_bytes(), body].concat())
        .await?;
    stream.shutdown().await
}
