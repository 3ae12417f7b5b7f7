//! The steps of stories that use the terminal of a task.

use e2e::Host;
use e2e::browser::{Browser, ENTER, ESCAPE, UP};

use super::data::check_layout;
use super::visit;

/// An empty command opens a shell.
pub fn open(browser: &Browser<'_>, command: &str) {
    browser.wait_text(".console:not([aria-busy])", "");
    browser.eval("const field = document.querySelector('.console input'); field.value = ''; field.focus()");
    browser.press(&[command, ENTER].concat());
}

/// The shell asks for the cursor's position with each prompt. Keys that came before the answer would pass it to a command.
fn enter(browser: &Browser<'_>, line: &str, output: &str) {
    browser.wait_until(
        "document.querySelector('[aria-busy] #screen p:has(.cursor)')?.textContent.trim() == '~ #'",
    );
    browser.press(&[line, ENTER].concat());
    browser.wait_text("#terminal p", output);
}

/// The service `web` has a volume at `/data`.
pub fn run_commands(browser: &Browser<'_>, manager: &Host) {
    visit(browser, "/services/web", "h1", "web");
    browser.click("td a", "Shell");

    open(browser, r"seq 200000 >/data/f; seq 3000; printf '\033[31m<b>\033[0m'; exit 3");
    browser.wait_text("#result", "exit code 3");
    browser.wait_text("#screen .red", "<b>");
    browser.wait_text("#history p", "1500");
    manager.wait_output("swarmctl audit 'seq 200000'", "session root@h1");

    browser.click("option", "No shell");
    open(browser, "absent");
    browser.wait_text(".console", "not found");
    browser.click("option", "sh");

    open(browser, "");
    edit_lines(browser, manager);
    use_the_whole_screen(browser, manager);
    enter(browser, "exit 7", "exit 7");
    browser.wait_text("#result", "exit code 7");

    leaving_hangs_up(browser, manager);
}

fn edit_lines(browser: &Browser<'_>, manager: &Host) {
    enter(browser, "n=$((n+1)); echo run $n", "run 1");
    enter(browser, UP, "run 2");

    enter(browser, "echo $((6*7)); sleep 987", "42");
    manager.wait_output("swarmctl task top web", "sleep 987");
    browser.press_with_control("c");
    enter(browser, "echo status $?", "status 130");

    enter(browser, "echo ready $n; cat >/data/pasted", "ready 2");
    browser.press(&["größe", ENTER].concat());
    // This needs several messages.
    browser.paste(&"日本 <i>\n".repeat(2000));
    browser.press_with_control("d");
    manager.wait_output("swarmctl task exec web uniq -c /data/pasted | xargs", "1 größe 2000 日本 <i>");
    browser.wait_text("#screen .wide", "本");
}

fn use_the_whole_screen(browser: &Browser<'_>, manager: &Host) {
    enter(browser, "vi /data/note", "/data/note 1/1");
    browser.press(&["iedited", ESCAPE].concat());
    browser.wait_text("#screen p", "- /data/note [Modified]");
    browser.press(&[":wq", ENTER].concat());
    manager.wait_output("swarmctl task exec web cat /data/note", "edited");

    enter(browser, "top", "Load average");
    browser.wait_text("#screen .highlighted", "COMMAND");
    check_layout(browser, "terminal");
    browser.press("q");

    let rows = || browser.eval("return document.querySelectorAll('#screen p').length");
    enter(
        browser,
        "until [ $(stty size | cut -d' ' -f2) -lt 50 ]; do sleep 0.1; done; echo size $(stty size)",
        "until",
    );
    browser.resize(375, 600);
    browser.wait_until(r"/size \d+/.test(document.querySelector('#screen').textContent)");
    browser.wait_text("#screen p", &format!("size {} ", rows()));
    browser.resize(1360, 900);
}

fn leaving_hangs_up(browser: &Browser<'_>, manager: &Host) {
    let processes = "swarmctl task top web | grep -c 'sleep 98[6]' | sed 's/^/found /'";

    open(browser, "");
    enter(browser, "sleep 986", "sleep 986");
    manager.wait_output(processes, "found 1");
    browser.click("#hang-up", "");
    manager.wait_output(processes, "found 0");

    open(browser, "exec sleep 986");
    manager.wait_output(processes, "found 1");
    visit(browser, "/services", "h1", "Services");
    manager.wait_output(processes, "found 0");
}

/// The page's own session stays valid, so only the manager can end these terminals.
pub fn needs_a_valid_token(browser: &Browser<'_>, manager: &Host) {
    let task = &manager.wait_running("web", 1)[0].id;
    let connect = |token: &str| {
        browser.eval(&format!(
            "const socket = new WebSocket(`wss://${{location.host}}/terminal`), size = {{ rows: 9, columns: 80 }};
             window.received = '';
             socket.onmessage = ({{ data }}) => window.received += data;
             socket.onopen = () => socket.send(JSON.stringify(
                 {{ authorization: 'Bearer {token}', task: '{task}', command: {{ shell: 'sh', line: '' }}, size }}))"
        ));
    };

    connect("");
    browser.wait_until(r#"received.startsWith('{"error"')"#);
    connect(&manager.sh("swarmctl token create --role operator").ok());
    browser.wait_until("received.includes('--allow-exec')");

    connect(&manager.sh("swarmctl token create --role operator --allow-exec shell").ok());
    browser.wait_until("received.includes('# ')");
    manager.sh("swarmctl token revoke shell").ok();
    browser.wait_until("received.includes('disconnected')");
}
