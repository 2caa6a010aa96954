//! Drives headless Chromium through WebDriver.

use std::{env, fs, path::PathBuf};

use base64::prelude::*;
use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Process, Run as _, Timeout, until};
use serde_json::{Value, json};

use super::start_script;

pub(super) struct Browser<'a> {
    fleet: &'a Fleet,
    session: String,
    _driver: Process,
}

impl<'a> Browser<'a> {
    pub(super) fn start(fleet: &'a Fleet) -> Outcome<Self> {
        let mut browser = Self {
            fleet,
            session: String::new(),
            _driver: start_script(fleet, "driver", "HOME=$PWD exec chromedriver --port=9515")?,
        };
        // It resolves no names, so it cannot call its makers.
        let flags = [
            "--headless",
            "--no-sandbox",
            "--disable-gpu",
            "--hide-scrollbars",
            "--no-proxy-server",
            "--disable-background-networking",
            "--disable-component-update",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        ];
        let wishes = json!({"capabilities": {"alwaysMatch": {"acceptInsecureCerts": true, "goog:chromeOptions": {"args": flags}}}});
        let created = until(Timeout::LONG, "Chromium", || {
            browser.post("", wishes.clone()).map_err(|error| error.to_string())
        })?;
        browser.session = format!("/{}", crate::restores::text(&created, "sessionId"));
        Ok(browser)
    }

    fn request(&self, path: &str, flags: &[&str]) -> Outcome<Value> {
        let mut curl = self.fleet.cluster().rig().host(0).command("curl");
        let value = curl
            .args([
                "-sSm",
                "90",
                "--noproxy",
                "*",
                &format!("127.0.0.1:9515/session{}{path}", self.session),
            ])
            .args(flags)
            .text()?
            .parse::<Value>()?["value"]
            .take();
        if value["error"].is_null() { Ok(value) } else { Err(value["message"].to_string().into()) }
    }

    pub(super) fn post(&self, path: &str, body: Value) -> Outcome<Value> {
        let file = self.fleet.scratch()?.join("request.json");
        fs::write(&file, body.to_string())?;
        self.request(path, &["--json", &format!("@{}", file.display())])
    }

    pub(super) fn call_devtools(&self, command: &str, parameters: Value) -> Outcome<Value> {
        self.post("/goog/cdp/execute", json!({"cmd": command, "params": parameters}))
    }

    pub(super) fn evaluate(&self, expression: &str) -> Outcome<Value> {
        let mut outcome = self.call_devtools(
            "Runtime.evaluate",
            json!({"expression": expression, "returnByValue": true, "awaitPromise": true}),
        )?;
        if outcome["exceptionDetails"].is_null() {
            Ok(outcome["result"]["value"].take())
        } else {
            Err(outcome.to_string().into())
        }
    }

    pub(super) fn open(&self, url: &str) -> Outcome {
        self.post(
            "/url",
            json!({"url": self.evaluate(&format!("new URL({url:?}, location).href"))?}),
        )
        .map(drop)
    }

    /// Focuses an element, types a text into it, and presses Enter.
    pub(super) fn enter(&self, selector: &str, text: &str) -> Outcome {
        let find = json!({"using": "css selector", "value": selector});
        let found = until(Timeout::NORMAL, selector, || {
            self.post("/element", find.clone())
                .map_err(|_| format!("{:?}", self.evaluate("document.body.innerText")))
        })?;
        let id = found
            .as_object()
            .and_then(|fields| fields.values().next()?.as_str())
            .ok_or("no element")?;
        // Ctrl-A selects the previous text.
        self.post(
            &format!("/element/{id}/value"),
            json!({"text": format!("\u{e009}a\u{e000}{text}\u{e007}")}),
        )
        .map(drop)
    }

    /// Waits until the page has a text, without reloading it.
    pub(super) fn wait_for(&self, expected: &str) -> Outcome {
        Ok(until(Timeout::LONG, expected, || {
            let page = self
                .evaluate(r"document.body.innerText.replace(/\s+/g, ' ')")
                .map_err(|error| error.to_string())?;
            page.as_str().filter(|page| page.contains(expected)).map(drop).ok_or(page.to_string())
        })?)
    }

    /// Checks the page on a phone and a desktop, in light and dark. `JACO_AXE` names axe-core's script, and `JACO_SCREENSHOTS` a directory.
    pub(super) fn inspect(&self, name: &str) -> Outcome<Vec<String>> {
        let axe = env::var_os("JACO_AXE")
            .map(|path| self.evaluate(&(fs::read_to_string(path)? + ";0")))
            .transpose()?;
        let mut findings = Vec::new();
        for (width, scheme) in [(360, "light"), (360, "dark"), (1440, "dark"), (1440, "light")] {
            self.call_devtools(
                "Emulation.setDeviceMetricsOverride",
                json!({"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false}),
            )?;
            self.call_devtools(
                "Emulation.setEmulatedMedia",
                json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
            )?;
            let view = format!("{name}-{width}-{scheme}");
            let mut found =
                vec![self.evaluate(
                    "document.documentElement.scrollWidth > innerWidth ? 'too wide' : ''",
                )?];
            if axe.is_some() {
                found.push(self.evaluate("axe.run({resultTypes: ['violations']}).then(all => all.violations.map(v => v.id + ' ' + v.nodes[0].html).join())")?);
            }
            findings.extend(
                found.iter().filter(|text| **text != "").map(|text| format!("{view}: {text}")),
            );
            env::var_os("JACO_SCREENSHOTS")
                .map(|directory| self.photograph(PathBuf::from(directory).join(view + ".png")))
                .transpose()?;
        }
        Ok(findings)
    }

    pub(super) fn photograph(&self, path: PathBuf) -> Outcome {
        let clip = self.evaluate("({x: 0, y: 0, scale: 1, width: innerWidth, height: Math.min(document.documentElement.scrollHeight, 2000)})")?;
        let picture = self.call_devtools(
            "Page.captureScreenshot",
            json!({"clip": clip, "captureBeyondViewport": true}),
        )?;
        Ok(fs::write(path, BASE64_STANDARD.decode(crate::restores::text(&picture, "data"))?)?)
    }
}

impl Drop for Browser<'_> {
    fn drop(&mut self) {
        let _ = self.request("", &["-X", "DELETE"]);
    }
}
