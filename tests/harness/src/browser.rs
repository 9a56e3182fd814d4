//! A headless Chromium, driven through its debugging protocol: zero-terminated JSON messages over
//! two pipes.

use super::binaries::scratch;
use super::tool::Group;
use super::wait::{DEADLINE, eventually, has_command, is_root, skip};
use rustix::fs::{CWD, FileType, Mode, mknodat};
use serde_json::{Value, json};
use std::fs::{File, OpenOptions};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use tempfile::TempDir;

/// Flags that keep Chromium from connecting to anything but the page.
const FLAGS: [&str; 9] = [
    "--headless",
    "--remote-debugging-pipe",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--hide-scrollbars",
];

/// A browser that shows a page.
#[derive(Debug)]
pub struct Browser {
    orders: File,
    /// The pipe of Chromium's replies. It is kept open, so that `drop` can end the thread that
    /// reads it.
    answers: File,
    messages: Receiver<Value>,
    number: u64,
    session: Option<String>,
    _process: Group,
    _home: TempDir,
}

impl Browser {
    /// Opens `url`. If Chromium is not installed, reports the test as skipped and returns `None`.
    pub fn open(url: &str) -> Option<Self> {
        if !has_command("chromium") {
            skip("`chromium` is not here");
            return None;
        }
        let home = TempDir::new_in(scratch()).expect("a folder can be made");
        let pipe = |name: &str| {
            let path = home.path().join(name);
            mknodat(CWD, &path, FileType::Fifo, Mode::RWXU, 0).expect("a pipe can be made");
            // Open the pipe for both reading and writing, so that this does not wait for the other
            // side.
            OpenOptions::new().read(true).write(true).open(path).expect("a pipe can be opened")
        };
        let (orders, answers) = (pipe("orders"), pipe("answers"));
        let mut command = Command::new("sh");
        command.args(["-c", "exec chromium \"$@\" 3<orders 4>answers", "chromium"]).args(FLAGS);
        command.arg(format!("--user-data-dir={}", home.path().join("profile").display()));
        if is_root() {
            // Chromium does not start as root without this flag.
            command.arg("--no-sandbox");
        }
        command.current_dir(home.path()).stdout(Stdio::null()).stderr(Stdio::null());
        let process = Group::spawn(&mut command);
        let messages = read_messages(answers.try_clone().expect("a pipe can be opened twice"));
        let mut browser = Self {
            orders,
            answers,
            messages,
            number: 0,
            session: None,
            _process: process,
            _home: home,
        };
        let target = browser.order("Target.createTarget", json!({ "url": url }));
        let target = json!({ "targetId": target["targetId"], "flatten": true });
        let attached = browser.order("Target.attachToTarget", target);
        browser.session = attached["sessionId"].as_str().map(str::to_owned);
        Some(browser)
    }

    /// Sends a command of the debugging protocol, and returns its result.
    pub fn order(&mut self, method: &str, params: Value) -> Value {
        self.number += 1;
        let mut order = json!({ "id": self.number, "method": method, "params": params });
        if let Some(session) = &self.session {
            order["sessionId"] = json!(session);
        }
        self.orders.write_all(format!("{order}\0").as_bytes()).expect("the browser reads");
        loop {
            let answer = self.messages.recv_timeout(DEADLINE).expect("the browser answers");
            if answer["id"] == self.number {
                assert!(answer["error"].is_null(), "{method}: {answer}");
                return answer["result"].clone();
            }
        }
    }

    /// Returns the value of an expression in the page.
    pub fn value(&mut self, expression: &str) -> Value {
        let order = json!({ "expression": expression, "returnByValue": true });
        self.order("Runtime.evaluate", order)["result"]["value"].clone()
    }

    /// Waits until an expression in the page is true.
    pub fn wait_until(&mut self, expression: &str) {
        eventually(&format!("the page says {expression}"), || self.value(expression) == true);
    }

    /// Shows the page in a window of this width, with the colour scheme `light` or `dark`.
    pub fn look(&mut self, width: u32, scheme: &str) {
        let size = json!({ "width": width, "height": 1000, "deviceScaleFactor": 1, "mobile": width < 600 });
        self.order("Emulation.setDeviceMetricsOverride", size);
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.order("Emulation.setEmulatedMedia", json!({ "features": features }));
    }

    /// Saves a screenshot of the whole page as the file `name` in the tests' folder, for people to
    /// look at.
    pub fn take_picture(&mut self, name: &str) {
        let order = json!({ "format": "png", "captureBeyondViewport": true });
        let picture = self.order("Page.captureScreenshot", order);
        let path = scratch().join(name);
        write_base64(picture["data"].as_str().expect("a picture"), &path);
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // An empty message ends the reading thread.
        self.answers.write_all(b"\0").unwrap_or_default();
    }
}

/// Starts a thread that reads messages until it gets an empty one.
fn read_messages(answers: File) -> Receiver<Value> {
    let (sender, messages) = channel();
    thread::spawn(move || {
        let messages = BufReader::new(answers).split(0).map_while(Result::ok);
        for message in messages.take_while(|message| !message.is_empty()) {
            let message = serde_json::from_slice(&message).expect("the browser writes JSON");
            // Ignore the error, because the test may have ended.
            sender.send(message).unwrap_or_default();
        }
    });
    messages
}

fn write_base64(text: &str, path: &Path) {
    let file = File::create(path).expect("a file can be made");
    let mut command = Command::new("base64");
    let mut decoder =
        command.arg("-d").stdin(Stdio::piped()).stdout(file).spawn().expect("base64 is here");
    let mut input = decoder.stdin.take().expect("its input is a pipe");
    input.write_all(text.as_bytes()).expect("it reads");
    drop(input);
    assert!(decoder.wait().is_ok_and(|status| status.success()), "it is base64");
}
