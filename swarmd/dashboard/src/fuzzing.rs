//! The properties of the crate's parsers. See `docs/internals/testing.md`.

use fuzz_target::{Target, texts};
use maud::Render as _;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

use crate::actions::Form;
use crate::address::Address;
use crate::log_stream::colours::Coloured;
use crate::terminal::screen::{Screen, Size};

pub const TARGETS: &[Target] = &[
    Target { name: "log-colours", seeds: || texts(LOG_LINES), check: log_line },
    Target { name: "terminal-output", seeds: || texts(TERMINAL_OUTPUTS), check: terminal_output },
    Target { name: "dialog-bodies", seeds: || texts(&["text=a%26b&file=%00%FF+"]), check: dialog_body },
];

const LOG_LINES: &[&str] = &[
    "\x1b[1;31mERROR\x1b[0m <i>größe</i>",
    "\x1b[38;5;214ma\x1b[48;2;1;2;3mb\x1b[38:2::0:0:255mc",
    "\x1b]8;;http://shop.test\x1b\\link\x1b]8;;\x07",
];

const TERMINAL_OUTPUTS: &[&str] = &[
    "\x1b[1;31;44m<i>größe</i>\x1b[m\r\n\x1b[6n\x1b]0;title\x07",
    "\x1b[?1049h\x1b[2;3r\x1b[9;19H日本\x1b7\0\x01\x1b8e\u{301}\x1b[3@\x1b[P\x1b[L\x1bM\x1b[?1049l",
    "\0\x15日\x1b[40b\0\x14\x1b[1;20Hx\x1b[K\x1b[2X\x1b[1J\x1b[2S\t\x08",
];

/// A line stays one line, and its only markup is our spans.
fn log_line(input: &[u8]) -> Option<()> {
    let html = Coloured::parse(&String::from_utf8_lossy(input)).render().into_string();
    assert!(!html.contains(['\n', '\r', '\x1b']), "{html}");

    let spans = html.matches("<span class=").count();
    assert_eq!(html.matches("</span>").count(), spans, "{html}");
    assert_eq!(html.matches('<').count(), 2 * spans, "{html}");
    Some(())
}

/// No output and no change of size makes the emulator panic. A zero byte resizes.
fn terminal_output(input: &[u8]) -> Option<()> {
    let mut screen = Screen::new(Size { rows: 5, columns: 24 });

    for output in input.split(|byte| *byte == 0) {
        let (size, output) =
            output.split_first().map_or((0, output), |(size, rest)| (u16::from(*size), rest));
        screen.resize(Size { rows: size % 8, columns: size % 32 });
        screen.write(output);

        let frame = screen.frame();
        let html = frame.scrolled + &frame.screen;
        let elements = html.matches("<span class=").count() + html.matches("<p>").count();
        assert_eq!(html.matches('<').count(), 2 * elements, "{html}");
        assert!(!html.contains(['\n', '\r', '\x1b']), "{html}");
    }
    Some(())
}

/// A value survives being encoded again, whatever fields follow it.
fn dialog_body(input: &[u8]) -> Option<()> {
    let file_in = |body: Vec<u8>| Form::new(Address::default(), body).bytes("file");
    let file = file_in(input.into())?;

    let field = format!("file={}&", percent_encode(file.expose(), NON_ALPHANUMERIC));
    assert_eq!(file_in([field.as_bytes(), input].concat()), Some(file));
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }
}
