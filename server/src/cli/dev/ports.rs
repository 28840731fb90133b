//! The ports of `doyen dev`. Only that of HTTP is the user's choice; the others avoid what is in use,
//! as the server does itself for Spark's UI.

use doyen_support::exit::Failure;
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, TcpListener};

pub(super) const HTTP: u16 = 8090;
const CONNECT: u16 = 15002;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Ports {
    pub(super) http: u16,
    pub(super) cluster: u16,
    pub(super) connect: u16,
}

impl Ports {
    /// Prefers the usual port of Connect beside that of HTTP, and then the ports of the last start.
    pub(super) fn choose(http: u16, last: Option<Self>) -> Result<Self, Failure> {
        // All stay open until the end, so that they differ.
        let mut open = vec![bind(http).map_err(|error| refusal(http, &error))?];
        let mut free = |usual: Option<u16>, last: Option<u16>| {
            let mut preferred = usual.filter(|_| http == HTTP).into_iter().chain(last);
            let listener = preferred.find_map(|port| bind(port).ok());
            let found = listener.map_or_else(|| bind(0), Ok).and_then(|listener| {
                let port = listener.local_addr()?.port();
                open.push(listener);
                Ok(port)
            });
            found.map_err(|error| Failure::failed(format!("no port of 127.0.0.1 is free: {error}")))
        };
        Ok(Self {
            http,
            connect: free(Some(CONNECT), last.map(|it| it.connect))?,
            // Not the usual one, which the servers of a site on this host may be dialling.
            cluster: free(None, last.map(|it| it.cluster))?,
        })
    }
}

fn bind(port: u16) -> io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))
}

fn refusal(port: u16, error: &io::Error) -> Failure {
    let problem = match error.kind() {
        ErrorKind::AddrInUse => format!("the port {port} is in use"),
        _ => format!("cannot listen on 127.0.0.1:{port}: {error}"),
    };
    let free = (9000..9100).find(|port| bind(*port).is_ok());
    let free = free.map_or_else(|| "N".to_owned(), |port| port.to_string());
    Failure::failed(format!(
        "{problem}; choose another, as in `doyen dev --port {free}`"
    ))
}
