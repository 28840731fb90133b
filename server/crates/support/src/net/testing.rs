//! A stand-in for an HTTP server.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

/// The URL of a server that answers one request.
pub fn server(answer: impl Into<String>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let answer = answer.into();
    std::thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        let lines = BufReader::new(stream.try_clone().unwrap()).lines();
        lines.map_while(Result::ok).find(String::is_empty);
        stream.write_all(answer.as_bytes()).unwrap();
    });
    format!("http://{address}/jobs.whl")
}
