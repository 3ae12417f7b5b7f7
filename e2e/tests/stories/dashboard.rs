//! People use the dashboard in a real browser.

mod administration;
mod data;
mod delivery;
mod guards;
mod pages;
mod routes;
mod screenshots;
mod sign_in;
mod stacks;
mod terminal;
mod traffic;

use e2e::browser::Browser;
use e2e::{Host, Lab};

const SITE: &str = "https://192.168.77.11:2378";

/// The last host is a laptop without a daemon.
pub fn swarm_and_laptop(story: &str, managers: u8, workers: u8) -> Lab {
    let mut lab = Lab::swarm(story, managers, workers);
    lab.add_host();
    lab
}

fn log_in<'a>(laptop: &'a Host, manager: &Host) -> Browser<'a> {
    let browser = Browser::start(laptop);
    browser.open(&manager.sh("swarmctl dashboard").ok());
    browser.wait_text("h1", "Overview");
    browser
}

/// Follows an address within the page, as the browser's back button does, and waits for the text.
fn visit(browser: &Browser<'_>, address: &str, selector: &str, text: &str) {
    browser.eval(&format!(
        "history.pushState(null, '', '{address}'); dispatchEvent(new PopStateEvent('popstate'))"
    ));
    browser.wait_text(selector, text);
}
