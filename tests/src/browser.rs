//! Headless Chromium by WebDriver (W3C), for looking at pages as a person does.

use crate::fixtures::SOON;
use crate::http::{Call, Client};
use crate::running::{self, ChildProcess, Fault};
use crate::{ports, wait};
use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Where Debian puts the browser.
pub const CHROMIUM: &str = "/usr/bin/chromium";
/// Where Debian puts its driver.
pub const CHROMEDRIVER: &str = "/usr/bin/chromedriver";
/// A driver answers soon after its start, even on a busy machine.
const START: Duration = Duration::from_secs(30);
/// The browser makes no background requests, and needs neither a sandbox nor a graphics card.
const FLAGS: [&str; 10] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--window-size=1500,900",
];

/// Whether browser and driver are installed.
#[must_use]
pub fn is_installed() -> bool {
    [CHROMIUM, CHROMEDRIVER]
        .iter()
        .all(|program| Path::new(program).is_file())
}

/// One browser with one window. Driver and browser are ended by their own pids when it is dropped.
#[derive(Debug)]
pub struct Browser {
    client: Client,
    session: String,
    /// The browser's own process, while it runs.
    pid: Option<u32>,
    driver: ChildProcess,
}

impl Drop for Browser {
    /// A failed test has not closed the browser, and killing the driver would leave it running.
    fn drop(&mut self) {
        if let Some(pid) = self.pid.take() {
            // It has ended already: there is nothing left to do.
            let _ = running::send(pid, Fault::Kill);
        }
    }
}

impl Browser {
    /// Starts a driver on a free port, and a browser with an empty profile in `folder`.
    ///
    /// # Errors
    /// They do not start; the error has the driver's output.
    pub async fn start(folder: &Path) -> Result<Self> {
        let port = ports::free(1)?[0];
        let mut command = Command::new(CHROMEDRIVER);
        // The browser leaves files there when it is killed.
        command.arg(format!("--port={port}")).env("TMPDIR", folder);
        let driver = ChildProcess::start(command, folder, "chromedriver")?;
        let client = Client::new((Ipv4Addr::LOCALHOST, port).into());
        wait::until("chromedriver is ready", START, async || {
            let reply = client.call(Call::get("/status")).await?;
            let ready = reply.json()["value"]["ready"] == json!(true);
            ensure!(ready, reply.brief());
            Ok(())
        })
        .await?;
        let mut flags: Vec<String> = FLAGS.iter().map(|flag| (*flag).to_owned()).collect();
        let profile = folder.join("profile");
        flags.push(format!("--user-data-dir={}", profile.display()));
        let wanted = json!({ "capabilities": { "alwaysMatch": {
            "browserName": "chrome",
            "goog:chromeOptions": { "binary": CHROMIUM, "args": flags },
            "goog:loggingPrefs": { "browser": "ALL", "performance": "ALL" },
        }}});
        let mut browser = Self {
            client,
            session: String::new(),
            pid: None,
            driver,
        };
        let session = browser.ask("/session", &wanted).await?;
        let pid = session["capabilities"]["goog:processID"].as_u64();
        browser.pid = pid.and_then(|pid| u32::try_from(pid).ok());
        let id = session["sessionId"].as_str();
        browser.session = id.context("chromedriver gave no session")?.to_owned();
        Ok(browser)
    }

    async fn ask(&self, path: &str, body: &Value) -> Result<Value> {
        let call = Call::post(path, body.to_string()).header("content-type", "application/json");
        let reply = self.client.call(call).await?;
        let mut answer = reply.json();
        if reply.status == 200 {
            return Ok(answer["value"].take());
        }
        let said = self.driver.stderr();
        bail!("chromedriver: {}\n{said}", reply.brief())
    }

    async fn post(&self, verb: &str, body: &Value) -> Result<Value> {
        self.ask(&format!("/session/{}/{verb}", self.session), body)
            .await
    }

    /// Opens a page and waits until it is loaded.
    ///
    /// # Errors
    /// It cannot be loaded.
    pub async fn open(&self, url: &str) -> Result<()> {
        self.post("url", &json!({ "url": url })).await.map(drop)
    }

    /// What this JavaScript expression gives in the page.
    ///
    /// # Errors
    /// It throws.
    pub async fn eval(&self, expression: &str) -> Result<Value> {
        let body = json!({ "script": format!("return ({expression});"), "args": [] });
        self.post("execute/sync", &body).await
    }

    /// Presses keys, one after the other, on what has the focus.
    ///
    /// # Errors
    /// The driver refuses.
    pub async fn press(&self, keys: &str) -> Result<()> {
        let strokes = keys.chars().flat_map(|key| {
            ["keyDown", "keyUp"].map(|stroke| json!({ "type": stroke, "value": key.to_string() }))
        });
        let actions: Vec<_> = strokes.collect();
        let body = json!({ "actions": [{ "type": "key", "id": "keyboard", "actions": actions }] });
        self.post("actions", &body).await.map(drop)
    }

    /// Clicks the element that this CSS selector finds.
    ///
    /// # Errors
    /// There is none, or it cannot be clicked.
    pub async fn click(&self, selector: &str) -> Result<()> {
        self.post_to_element(selector, "click", &json!({})).await
    }

    /// Types text into a field, or chooses the file at this path.
    ///
    /// # Errors
    /// There is no such field.
    pub async fn fill(&self, selector: &str, text: &str) -> Result<()> {
        self.post_to_element(selector, "value", &json!({ "text": text }))
            .await
    }

    /// Clicks an element that the page may replace meanwhile, and accepts the dialog that it opens.
    ///
    /// # Errors
    /// There is no such element, or it opens no dialog.
    pub async fn click_and_confirm(&self, selector: &str) -> Result<()> {
        let click = async || self.click(selector).await;
        wait::until(selector, SOON, click).await?;
        self.post("alert/accept", &json!({})).await.map(drop)
    }

    /// Waits until this JavaScript expression is true in the page.
    ///
    /// # Errors
    /// It is not in time; the error has the page's text.
    pub async fn wait_for(&self, expression: &str) -> Result<()> {
        let probe = format!("Boolean({expression}) || document.body.innerText");
        wait::until(expression, SOON, async || match self.eval(&probe).await {
            Ok(Value::Bool(true)) => Ok(()),
            Ok(text) => Err(text.to_string()),
            Err(error) => Err(format!("{error:#}")),
        })
        .await
    }

    /// Waits until the element that this CSS selector finds contains this text.
    ///
    /// # Errors
    /// It does not in time.
    pub async fn wait_for_text(&self, selector: &str, text: &str) -> Result<()> {
        let selector = json!(selector);
        let text = json!(text);
        let probe = format!("document.querySelector({selector})?.textContent.includes({text})");
        self.wait_for(&probe).await
    }

    /// Sends a command of the Chrome DevTools Protocol.
    ///
    /// # Errors
    /// The browser refuses.
    pub async fn devtools(&self, command: &str, params: &Value) -> Result<Value> {
        let body = json!({ "cmd": command, "params": params });
        self.post("goog/cdp/execute", &body).await
    }

    async fn post_to_element(&self, selector: &str, verb: &str, params: &Value) -> Result<()> {
        let body = json!({ "using": "css selector", "value": selector });
        let found = self.post("element", &body).await?;
        let id = found
            .as_object()
            .and_then(|found| found.values().next()?.as_str());
        let id = id.with_context(|| format!("no element id for {selector}"))?;
        self.post(&format!("element/{id}/{verb}"), params)
            .await
            .map(drop)
    }

    /// The lines of a log since it was last asked for: `browser` is the console, `performance` has
    /// the requests.
    ///
    /// # Errors
    /// The driver refuses.
    pub async fn log(&self, kind: &str) -> Result<Vec<String>> {
        let lines = self.post("se/log", &json!({ "type": kind })).await?;
        let lines = lines.as_array().cloned().unwrap_or_default();
        let text = |line: &Value| line["message"].as_str().unwrap_or_default().to_owned();
        Ok(lines.iter().map(text).collect())
    }

    /// The browser's pid, if the driver has reported it.
    #[must_use]
    pub const fn pid(&self) -> Option<u32> {
        self.pid
    }

    /// Closes the browser; its driver ends when this is dropped.
    ///
    /// # Errors
    /// The driver refuses.
    pub async fn close(mut self) -> Result<()> {
        let call = Call::delete(format!("/session/{}", self.session));
        self.client.call(call).await?.expect(&[200])?;
        // It is gone, and its pid may be somebody else's.
        self.pid = None;
        Ok(())
    }
}
