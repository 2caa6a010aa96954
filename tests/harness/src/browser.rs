//! Drives headless Chromium through WebDriver, in the network of a host.
#![allow(clippy::missing_errors_doc, reason = "every call fails if the browser refuses it")]

use std::{
    fs,
    path::{Path, PathBuf},
};

use base64::prelude::*;
use serde_json::{Value, json};

use crate::{HarnessError, Host, Process, Result, Run as _, Timeout, until};

/// It resolves no names, so it cannot call its makers.
const FLAGS: [&str; 8] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--hide-scrollbars",
    "--no-proxy-server",
    "--disable-background-networking",
    "--disable-component-update",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
];

/// A browser that reaches only the loopback interface of its host. Dropping it ends the programs.
#[derive(Debug)]
pub struct Browser<'a> {
    host: &'a Host,
    directory: PathBuf,
    session: String,
    _driver: Process,
}

fn fail(call: &str, output: impl ToString) -> HarnessError {
    HarnessError::Command {
        line: format!("WebDriver {call}"),
        status: "an error".to_owned(),
        output: output.to_string(),
    }
}

impl<'a> Browser<'a> {
    /// Starts a browser that keeps its files in an existing directory.
    pub fn start(host: &'a Host, directory: &Path) -> Result<Self> {
        let mut command = host.command("chromedriver");
        command.arg("--port=9515").env("HOME", directory);
        let driver = Process::start(&mut command, &directory.join("driver.log"))?;
        let mut browser =
            Self { host, directory: directory.to_owned(), session: String::new(), _driver: driver };

        let wishes = json!({"acceptInsecureCerts": true, "goog:chromeOptions": {"args": FLAGS}});
        let created = until(Timeout::LONG, "Chromium", || {
            browser
                .post("", json!({"capabilities": {"alwaysMatch": wishes}}))
                .map_err(|error| error.to_string())
        })?;
        browser.session = format!("/{}", created["sessionId"].as_str().unwrap_or_default());
        Ok(browser)
    }

    fn request(&self, path: &str, flags: &[&str]) -> Result<Value> {
        let url = format!("127.0.0.1:9515/session{}{path}", self.session);
        let text = self
            .host
            .command("curl")
            .args(["-sSm", "90", "--noproxy", "*", &url])
            .args(flags)
            .text()?;
        let value = text.parse::<Value>().map_err(|error| fail(path, error))?["value"].take();
        if value["error"].is_null() { Ok(value) } else { Err(fail(path, &value["message"])) }
    }

    /// Sends a command of WebDriver.
    pub fn post(&self, path: &str, body: Value) -> Result<Value> {
        let file = self.directory.join("request.json");
        fs::write(&file, body.to_string()).map_err(HarnessError::file("write", &file))?;
        self.request(path, &["--json", &format!("@{}", file.display())])
    }

    /// Sends a command of the DevTools protocol.
    pub fn call_devtools(&self, command: &str, parameters: Value) -> Result<Value> {
        self.post("/goog/cdp/execute", json!({"cmd": command, "params": parameters}))
    }

    /// Returns the value of a JavaScript expression.
    pub fn evaluate(&self, expression: &str) -> Result<Value> {
        let call = json!({"expression": expression, "returnByValue": true, "awaitPromise": true});
        let mut outcome = self.call_devtools("Runtime.evaluate", call)?;
        if outcome["exceptionDetails"].is_null() {
            Ok(outcome["result"]["value"].take())
        } else {
            Err(fail("evaluate", outcome))
        }
    }

    /// Opens a URL, which may be relative.
    pub fn open(&self, url: &str) -> Result<()> {
        let url = self.evaluate(&format!("new URL({url:?}, location).href"))?;
        self.post("/url", json!({"url": url})).map(drop)
    }

    /// Focuses an element, replaces its text, and presses Enter.
    pub fn enter(&self, selector: &str, text: &str) -> Result<()> {
        // Ctrl-A selects the previous text.
        self.press(selector, &format!("\u{e009}a\u{e000}{text}\u{e007}"))
    }

    /// Focuses an element, and presses keys with the codes of WebDriver.
    pub fn press(&self, selector: &str, keys: &str) -> Result<()> {
        let find = json!({"using": "css selector", "value": selector});
        let found = until(Timeout::NORMAL, selector, || {
            self.post("/element", find.clone()).map_err(|_| self.read_text())
        })?;
        let id = found.as_object().and_then(|fields| fields.values().next()?.as_str());
        self.post(&format!("/element/{}/value", id.unwrap_or_default()), json!({"text": keys}))
            .map(drop)
    }

    fn read_text(&self) -> String {
        let text = self.evaluate(r"document.body.innerText.replace(/\s+/g, ' ')");
        text.unwrap_or_default().as_str().unwrap_or_default().to_owned()
    }

    /// Waits until the page has a text, without reloading it.
    pub fn wait_for(&self, expected: &str) -> Result<()> {
        until(Timeout::LONG, expected, || {
            let text = self.read_text();
            if text.contains(expected) { Ok(()) } else { Err(text) }
        })
    }

    /// Waits until the page has an element.
    pub fn wait_for_element(&self, selector: &str) -> Result<()> {
        let probe = format!("document.querySelector({selector:?}).id");
        until(Timeout::LONG, selector, || {
            self.evaluate(&probe).map(drop).map_err(|_| self.read_text())
        })
    }

    /// Sets the size of the screen, and its colour scheme: `light` or `dark`.
    pub fn set_screen(&self, width: u32, height: u32, scheme: &str) -> Result<()> {
        let size =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.call_devtools("Emulation.setDeviceMetricsOverride", size)?;
        let media = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        self.call_devtools("Emulation.setEmulatedMedia", media).map(drop)
    }

    /// Saves the screen as a PNG file.
    pub fn photograph(&self, path: &Path) -> Result<()> {
        let picture = self.call_devtools("Page.captureScreenshot", json!({}))?;
        let bytes = BASE64_STANDARD.decode(picture["data"].as_str().unwrap_or_default());
        fs::write(path, bytes.map_err(|error| fail("screenshot", error))?)
            .map_err(HarnessError::file("write", path))
    }
}

impl Drop for Browser<'_> {
    fn drop(&mut self) {
        let _ = self.request("", &["-X", "DELETE"]);
    }
}
