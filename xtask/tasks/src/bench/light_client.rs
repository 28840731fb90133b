//! A client that adds little load to the measured machine: it serialises one request once, and
//! repeats it on its own connection.

use super::secure::ClientSecurity;
use super::stats::Times;
use anyhow::{Context, Result, bail};
use doyen_tests::load::millis;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The timeout of a response.
const ANSWER_MAX: Duration = Duration::from_secs(60);
/// The longest body that is read.
const BODY_MAX: usize = 1024 * 1024;

/// A request that always gets the same response.
#[derive(Clone, Debug)]
pub(super) struct Post {
    /// The server.
    pub(super) to: SocketAddr,
    /// The token and the TLS settings, if the server needs them.
    pub(super) secure: Option<Arc<ClientSecurity>>,
    /// Its path and query.
    pub(super) path: String,
    /// The expected status and text of the response.
    pub(super) expects: (u16, &'static str),
}

/// The measurements of all clients.
#[derive(Clone, Debug, Default)]
pub(super) struct Measurements {
    /// The latency of each response.
    pub(super) times: Times,
    /// The duration of the whole run.
    pub(super) took: Duration,
}

impl Measurements {
    /// Adds the measurements of another run.
    pub(super) fn add(&mut self, other: Self) {
        self.took += other.took;
        self.times.append(other.times);
    }

    pub(super) fn per_second(&self) -> f64 {
        let count = u32::try_from(self.times.len()).unwrap_or(u32::MAX);
        f64::from(count) / self.took.as_secs_f64()
    }
}

impl Post {
    /// Each client sends requests in sequence, while `goes_on` holds for its number of responses.
    ///
    /// # Errors
    /// A response is missing or not as expected.
    pub(super) async fn ask(
        self,
        clients: usize,
        goes_on: impl Fn(usize) -> bool + Clone + Send + 'static,
    ) -> Result<Measurements> {
        let post = Arc::new(self);
        let start = Instant::now();
        let mut asking = JoinSet::new();
        for _ in 0..clients {
            let post = Arc::clone(&post);
            let goes_on = goes_on.clone();
            asking.spawn_blocking(move || post.ask_alone(goes_on));
        }
        let mut measurements = Measurements::default();
        while let Some(times) = asking.join_next().await {
            let times = times?;
            times?.into_iter().for_each(|ms| measurements.times.add(ms));
        }
        measurements.took = start.elapsed();
        Ok(measurements)
    }

    fn ask_alone(&self, goes_on: impl Fn(usize) -> bool) -> Result<Vec<f64>> {
        let stream = TcpStream::connect(self.to)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(ANSWER_MAX))?;
        match &self.secure {
            Some(secure) => {
                let login = format!("Authorization: {}\r\n", secure.authorization);
                self.ask_on(secure.connect(stream)?, &login, goes_on)
            }
            None => self.ask_on(stream, "", goes_on),
        }
    }

    fn ask_on(
        &self,
        stream: impl Read + Write,
        headers: &str,
        goes_on: impl Fn(usize) -> bool,
    ) -> Result<Vec<f64>> {
        let mut stream = BufReader::new(stream);
        let request = format!(
            "POST {} HTTP/1.1\r\nHost: {}\r\n{headers}Content-Length: 0\r\n\r\n",
            self.path, self.to
        );
        let mut times = Vec::new();
        while goes_on(times.len()) {
            let sent = Instant::now();
            stream.get_mut().write_all(request.as_bytes())?;
            let (status, body) = answer(&mut stream)?;
            times.push(millis(sent.elapsed()));
            if status != self.expects.0 || !body.contains(self.expects.1) {
                let path = &self.path;
                bail!("POST {path} was answered {status}: {body}");
            }
        }
        Ok(times)
    }
}

/// The status and the body of a response that has a `Content-Length`.
fn answer(from: &mut impl BufRead) -> Result<(u16, String)> {
    let mut line = String::new();
    from.read_line(&mut line)?;
    let status = line.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.with_context(|| format!("`{line}` is not a status line"))?;
    let mut length = None;
    while !line.trim_end().is_empty() {
        line.clear();
        from.read_line(&mut line)?;
        if let Some((name, value)) = line.split_once(':')
            && name.eq_ignore_ascii_case("content-length")
        {
            length = value.trim().parse::<usize>().ok();
        }
    }
    let length = length.filter(|length| *length <= BODY_MAX);
    let length = length.context("a response has no Content-Length")?;
    let mut body = vec![0; length];
    from.read_exact(&mut body)?;
    Ok((status, String::from_utf8_lossy(&body).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_read_to_their_ends() {
        let mut two = &b"HTTP/1.1 202 Accepted\r\nContent-Length: 2\r\n\r\n{}HTTP/1.1 503 Service \
            Unavailable\r\nretry-after: 1\r\ncontent-length: 3\r\n\r\nno!"[..];
        assert_eq!(answer(&mut two).unwrap(), (202, "{}".to_owned()));
        assert_eq!(answer(&mut two).unwrap(), (503, "no!".to_owned()));
        for bad in ["", "nothing\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n"] {
            assert!(answer(&mut bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
