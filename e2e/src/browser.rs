//! Drives Chromium on a host, through WebDriver.

use std::io::Write as _;
use std::path::Path;

use serde_json::{Value, json};

use crate::{Background, Host, TIMEOUT, run, wait};

const DRIVER: &str = "http://127.0.0.1:9515";
/// `scripts/setup test` installs it.
const AXE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../swarmd/dashboard/node_modules/axe-core/axe.min.js");

/// WebDriver's codes for keys.
pub const ENTER: &str = "\u{e007}";
pub const ESCAPE: &str = "\u{e00c}";
pub const TAB: &str = "\u{e004}";
pub const UP: &str = "\u{e013}";
const CONTROL: &str = "\u{e009}";

pub struct Browser<'a> {
    host: &'a Host,
    /// The path of the session at the driver.
    session: String,
    _driver: Background,
}

impl<'a> Browser<'a> {
    /// The host should run no tasks: Chromium aborts its requests whenever a network device appears.
    pub fn start(host: &'a Host) -> Self {
        Self::start_with_names(host, "~NOTFOUND")
    }

    /// All names resolve to `address`.
    pub fn start_with_names(host: &'a Host, address: &str) -> Self {
        // It does the same when a new host's link-local address passes duplicate address detection.
        wait("the host's addresses to settle", TIMEOUT, || {
            let link = host.sh("ip address show eth0").ok();
            if link.contains("state UP") && !link.contains("tentative") { Ok(()) } else { Err(link) }
        });

        let mut browser = Self {
            host,
            session: "/session".into(),
            _driver: host.start_program("chromedriver", &["--port=9515"]),
        };
        let profile = format!("--user-data-dir={}/chromium", host.folder().display());
        let names = format!("--host-resolver-rules=MAP * {address}, EXCLUDE 192.168.*, EXCLUDE 127.*");
        let capabilities = json!({ "capabilities": { "alwaysMatch": {
            "acceptInsecureCerts": true,
            "goog:loggingPrefs": { "browser": "SEVERE" },
            "goog:chromeOptions": { "args": [
                "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--hide-scrollbars", "--no-proxy-server",
                "--disable-component-update", names, profile,
            ] },
        } } });
        let session = wait("Chromium to start", TIMEOUT, || browser.try_call("POST", "", &capabilities));
        browser.session = format!("/session/{}", session["sessionId"].as_str().unwrap_or_default());
        browser.resize(1360, 900);
        browser
    }

    pub fn open(&self, url: &str) {
        self.call("/url", &json!({ "url": url }));
    }

    /// Runs the body of a function in the page, and waits for a promise that it returns.
    pub fn eval(&self, script: &str) -> Value {
        self.call("/execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Waits until the JavaScript expression is true.
    pub fn wait_until(&self, condition: &str) {
        let script = json!({ "script": format!("return !!({condition}) || location.href + ' ' + document.body.innerText"), "args": [] });
        wait(condition, TIMEOUT, || match self.try_call("POST", "/execute/sync", &script)? {
            Value::String(page) => Err(page),
            _ => Ok(()),
        });
    }

    /// Waits until an element that the CSS selector matches shows the text.
    pub fn wait_text(&self, selector: &str, text: &str) {
        self.wait_until(&find(selector, text));
    }

    pub fn wait_no_text(&self, selector: &str, text: &str) {
        self.wait_until(&format!("!{}", find(selector, text)));
    }

    /// Clicks with the mouse, so it fails for an element that is hidden or covered.
    pub fn click(&self, selector: &str, text: &str) {
        self.wait_text(selector, text);
        wait(&format!("a click on {text}"), TIMEOUT, || {
            let element = self.eval(&format!("return {}", find(selector, text)));
            let id = element.as_object().and_then(|it| it.values().next()?.as_str()).ok_or("it is gone")?;
            self.try_call("POST", &format!("/element/{id}/click"), &json!({}))
        });
    }

    /// Types into whatever has the focus.
    pub fn press(&self, keys: &str) {
        let actions = keys
            .chars()
            .flat_map(|key| ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key })));
        self.perform(&Vec::from_iter(actions));
    }

    /// Presses a key while Ctrl is held.
    pub fn press_with_control(&self, key: &str) {
        let steps = [("keyDown", CONTROL), ("keyDown", key), ("keyUp", key), ("keyUp", CONTROL)];
        self.perform(&steps.map(|(kind, key)| json!({ "type": kind, "value": key })));
    }

    /// Puts the text into the clipboard, and presses Ctrl+V.
    pub fn paste(&self, text: &str) {
        self.call(
            "/permissions",
            &json!({ "descriptor": { "name": "clipboard-write" }, "state": "granted" }),
        );
        self.eval(&format!("return navigator.clipboard.writeText({})", json!(text)));
        self.press_with_control("v");
    }

    /// Chooses a file in the page's file field.
    pub fn choose_file(&self, file: &Path) {
        let field = self.eval("return document.querySelector('input[type=file]')");
        let id = field.as_object().and_then(|it| it.values().next()?.as_str()).unwrap_or_default();
        self.call(&format!("/element/{id}/value"), &json!({ "text": file }));
    }

    pub fn resize(&self, width: u32, height: u32) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call(
            "/goog/cdp/execute",
            &json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": size }),
        );
    }

    /// Sets the system's preference: `light` or `dark`.
    pub fn prefer(&self, scheme: &str) {
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.call("/goog/cdp/execute", &json!({ "cmd": "Emulation.setEmulatedMedia", "params": media }));
    }

    /// `zone` is a name such as `Asia/Tokyo`.
    pub fn set_time_zone(&self, zone: &str) {
        let command = json!({ "cmd": "Emulation.setTimezoneOverride", "params": { "timezoneId": zone } });
        self.call("/goog/cdp/execute", &command);
    }

    pub fn save_downloads_in(&self, folder: &Path) {
        let behavior = json!({ "behavior": "allow", "downloadPath": folder });
        self.call("/goog/cdp/execute", &json!({ "cmd": "Browser.setDownloadBehavior", "params": behavior }));
    }

    /// Asserts that axe-core finds nothing, and that the page does not scroll sideways.
    pub fn assert_accessible(&self) {
        if self.eval("return !window.axe") == true {
            self.eval(&std::fs::read_to_string(AXE).unwrap_or_else(|error| panic!("{AXE}: {error}")));
        }
        let findings = self.eval(
            "return axe.run({ resultTypes: ['violations'], preload: false }).then(({ violations }) => violations
                .map(({ id, nodes }) => `${location}: ${id}: ${nodes[0].html}: ${nodes[0].failureSummary}`)
                .concat(document.documentElement.scrollWidth > innerWidth ? [`${location} is too wide`] : []))",
        );
        assert_eq!(findings, json!([]));
    }

    /// Exceptions and violations of the content security policy count, failed requests do not.
    pub fn assert_no_errors(&self) {
        let log = self.call("/se/log", &json!({ "type": "browser" }));
        let errors =
            Vec::from_iter(log.as_array().into_iter().flatten().filter(|entry| entry["source"] != "network"));
        assert!(errors.is_empty(), "{errors:#?}");
    }

    pub fn save_screenshot(&self, file: &Path) {
        self.wait_until("document.getAnimations().length == 0");
        let url = format!("{DRIVER}{}/screenshot", self.session);
        self.host
            .sh(&format!("curl -sS --noproxy '*' {url} | jq -r .value | base64 -d > {}", file.display()))
            .ok();
    }

    fn perform(&self, keys: &[Value]) {
        self.call("/actions", &json!({ "actions": [{ "type": "key", "id": "keys", "actions": keys }] }));
    }

    fn call(&self, path: &str, body: &Value) -> Value {
        self.try_call("POST", path, body).unwrap_or_else(|error| panic!("WebDriver {path}: {error}"))
    }

    fn try_call(&self, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        let mut file = tempfile::NamedTempFile::new().map_err(|error| error.to_string())?;
        file.write_all(body.to_string().as_bytes()).map_err(|error| error.to_string())?;
        let (data, url) = (format!("@{}", file.path().display()), format!("{DRIVER}{}{path}", self.session));
        let output = self
            .host
            .in_netns(|| run("curl", &["-sS", "--noproxy", "*", "-X", method, "--json", &data, &url]));
        let mut answer: Value = serde_json::from_str(&output.stdout).map_err(|_| output.stderr)?;
        if answer["value"]["error"].is_null() {
            Ok(answer["value"].take())
        } else {
            Err(answer["value"]["message"].to_string())
        }
    }
}

impl Drop for Browser<'_> {
    fn drop(&mut self) {
        // The lab kills what is left.
        let _ = self.try_call("DELETE", "", &json!({}));
    }
}

fn find(selector: &str, text: &str) -> String {
    format!(
        "[...document.querySelectorAll({})].find(it => it.textContent.includes({}))",
        json!(selector),
        json!(text)
    )
}
