//! A `--url` that does not lead to the REST API gets one line that says so.

use super::support::User;
use doyen_tests::fixtures::{cluster_with, stop_clean};
use doyen_tests::ports;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::net::TcpListener;

const PAGE: &str = "<!doctype html>\n<style>p { color: red }</style>\n<p>Welcome</p>";
/// One for each way in which a command sends a request or reads a response.
const COMMANDS: [&str; 9] = [
    "jobs",
    "members --json",
    "logs some-job",
    "kill some-job",
    "binaries delete echo",
    "data download file -o -",
    "contexts create etl",
    "sql --context etl select",
    "run app.py",
];

/// The URL of a server that gives one response to every request.
async fn foreign(status: &str, header: &str, body: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let length = body.len();
    let response = format!(
        "HTTP/1.1 {status}\r\n{header}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.read_u8().await;
            let _ = stream.write_all(response.as_bytes()).await;
            let _ = copy(&mut stream, &mut sink()).await;
        }
    });
    url
}

/// The URL of a server of another protocol, which greets only a client that begins with this byte.
/// An HTTP client sees just a closed connection, as when a reset overtakes its upload.
async fn resetting(first: u8, greeting: &'static [u8]) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut start = [0; 9];
            if stream.read_exact(&mut start).await.is_ok()
                && start[0] == first
                && !start.contains(&b'/')
            {
                let _ = stream.write_all(greeting).await;
            }
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_services_get_one_line() {
    let ports = ports::free(2).unwrap();
    let ui = ports[0];
    let connect = ports[1];
    let settings = format!("doyen.spark-ui.port = {ui}\ndoyen.connect.port = {connect}");
    let cluster = cluster_with(1, &settings).await;
    let rest = cluster.url(0);
    let members = cluster.server(0).address();
    let html = "Content-Type: text/html";
    let json = "Content-Type: application/json";
    for (url, words) in [
        (format!("http://127.0.0.1:{ui}"), "a web page"),
        (
            format!("http://127.0.0.1:{connect}"),
            "does not speak plain HTTP",
        ),
        (resetting(b'D', b"\0\0\0\x04\0\0\0\0\0").await, "plain HTTP"),
        (
            resetting(0x16, b"\x15\x03\x03\0\x02\x02\x32").await,
            "plain HTTP",
        ),
        (
            resetting(b'D', b"SSH-2.0-OpenSSH_9.6\r\n").await,
            "plain HTTP",
        ),
        (format!("http://{members}"), "is a server's cluster port"),
        (format!("https://{members}"), "is a server's cluster port"),
        (rest.replace("http:", "https:"), "use http://"),
        (format!("{rest}/console"), "--url"),
        (format!("{rest}/api"), "--url"),
        (foreign("200 OK", html, PAGE).await, "a web page"),
        (foreign("404 Not Found", html, PAGE).await, "a web page"),
        (foreign("403 Forbidden", html, PAGE).await, "a web page"),
        (
            foreign("302 Found", "Location: /login?state=1", "").await,
            "a redirect to /login ",
        ),
        (
            foreign("404 Not Found", json, "{\n\"error\": 1\n}").await,
            "--url",
        ),
    ] {
        let user = User::new(std::slice::from_ref(&url));
        user.write("app.py", "pass\n");
        for command in COMMANDS {
            let ended = user.run(command).await;
            let said = &ended.stderr;
            let is_clear = said.lines().count() == 1 && said.contains(words) && !said.contains('<');
            let has_failed = ended.code != Some(0) && ended.stdout.is_empty();
            assert!(is_clear && has_failed, "{command} at {url}: {ended:?}");
        }
    }
    // A proxy whose servers restart is as silent as a cluster port, and is worth another attempt.
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let user = User::new(&[format!("http://{}", proxy.local_addr().unwrap())]);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = proxy.accept().await {
            let _ = stream.read_u8().await;
        }
    });
    let ended = user.run("jobs --retry-for 1s").await;
    ended.fails(69, "as a cluster port does");
    ended.fails(69, "retrying");
    stop_clean(cluster, &[]).await;
}
