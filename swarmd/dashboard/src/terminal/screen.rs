//! Emulates a terminal, and renders it as HTML. So no escape sequence reaches the browser.

use std::num::NonZeroU16;

use maud::{Markup, html};
use proto::printable;
use serde::{Deserialize, Serialize};
use vt100::{Callbacks, Cell, Color, Parser};

use crate::log_stream::colours::{self, Style};

const ROWS: [u16; 2] = [4, 100];
const COLUMNS: [u16; 2] = [20, 300];
/// The page keeps as many lines. If a frame has to drop earlier ones, they would leave the page anyway.
const MAX_SCROLLED_LINES: usize = 2000;

/// The room that the browser has. Its accessors keep it within the limits.
#[derive(Clone, Copy, Deserialize)]
pub struct Size {
    pub rows: u16,
    pub columns: u16,
}

pub struct Screen(Parser<Answers>);

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Frame {
    /// The lines that have left the top of the screen since the last frame.
    pub scrolled: String,
    pub screen: String,
    /// These two modes change what the browser must send.
    has_application_cursor: bool,
    has_bracketed_paste: bool,
}

/// The terminal's answers to the queries of a program.
#[derive(Default)]
struct Answers(String);

#[derive(Clone, Copy, Default, PartialEq)]
struct Look {
    style: Style,
    is_highlighted: bool,
    /// A font's wide characters are not always twice as wide as its others.
    is_wide: bool,
    has_cursor: bool,
}

impl Size {
    pub fn rows(self) -> NonZeroU16 {
        within(self.rows, ROWS)
    }

    pub fn columns(self) -> NonZeroU16 {
        within(self.columns, COLUMNS)
    }
}

fn within(wanted: u16, [min, max]: [u16; 2]) -> NonZeroU16 {
    NonZeroU16::new(wanted.clamp(min, max)).expect("the limits are positive")
}

impl Screen {
    pub fn new(size: Size) -> Self {
        Self(Parser::new_with_callbacks(size.rows(), size.columns(), MAX_SCROLLED_LINES, Answers::default()))
    }

    pub fn write(&mut self, output: &[u8]) {
        self.0.process(output);
    }

    pub fn resize(&mut self, size: Size) {
        self.0.set_size(size.rows(), size.columns());
    }

    pub fn take_answers(&mut self) -> Option<String> {
        Some(std::mem::take(&mut self.0.callbacks_mut().0)).filter(|answers| !answers.is_empty())
    }

    pub fn frame(&mut self) -> Frame {
        let screen = self.0.screen_mut();

        let mut scrolled = String::new();
        for offset in (1..=screen.scrollback_len()).rev() {
            screen.set_scrollback(offset);
            scrolled += &line(screen, 0, None).0;
        }
        screen.set_scrollback(0);
        screen.clear_scrollback();

        let (rows, columns) = screen.size();
        let (cursor_row, cursor_column) = screen.cursor_position();
        // After the last column is filled, the cursor is beyond it.
        let cursor = Some(cursor_column.min(columns.get() - 1)).filter(|_| !screen.hide_cursor());
        let lines = (0..rows.get()).map(|row| line(screen, row, cursor.filter(|_| row == cursor_row)).0);

        Frame {
            scrolled,
            screen: lines.collect(),
            has_application_cursor: screen.application_cursor(),
            has_bracketed_paste: screen.bracketed_paste(),
        }
    }
}

fn line(screen: &vt100::Screen, row: u16, cursor: Option<u16>) -> Markup {
    let mut runs: Vec<(Look, String)> = Vec::new();
    for column in 0..screen.size().1.get() {
        let Some(cell) = screen.cell(row, column).filter(|cell| !cell.is_wide_continuation()) else {
            continue;
        };
        let look = Look { has_cursor: cursor == Some(column), ..Look::of(cell) };
        let text = if cell.has_contents() { cell.contents() } else { " " };

        match runs.last_mut() {
            Some((last, run)) if *last == look && !look.is_wide => run.push_str(text),
            _ => runs.push((look, text.into())),
        }
    }
    if let Some((_, run)) = runs.last_mut().filter(|(look, _)| *look == Look::default()) {
        run.truncate(run.trim_end_matches(' ').len());
    }

    html! {
        p {
            @for (look, text) in &runs {
                @let text = printable::line(text);
                @if *look == Look::default() { (text) } @else { span class=(look.classes()) { (text) } }
            }
        }
    }
}

impl Look {
    /// A background becomes a tint of the text's colour, so all text is readable in both themes.
    fn of(cell: &Cell) -> Self {
        let has_background = !matches!(cell.bgcolor(), Color::Default | Color::Idx(0));
        let style = Style {
            hue: hue(cell.fgcolor()).or_else(|| hue(cell.bgcolor())),
            is_bold: cell.bold(),
            is_faint: cell.dim(),
            is_italic: cell.italic(),
            is_underlined: cell.underline(),
        };
        Self {
            style,
            is_highlighted: has_background || cell.inverse(),
            is_wide: cell.is_wide(),
            has_cursor: false,
        }
    }

    fn classes(self) -> String {
        let own = [(self.is_highlighted, "highlighted"), (self.is_wide, "wide"), (self.has_cursor, "cursor")];
        let own = own.into_iter().filter_map(|(is_on, class)| is_on.then_some(class));
        Vec::from_iter(self.style.classes().chain(own)).join(" ")
    }
}

fn hue(colour: Color) -> Option<&'static str> {
    match colour {
        Color::Default => None,
        Color::Idx(index) => colours::indexed(index.into()),
        Color::Rgb(red, green, blue) => colours::nearest([red, green, blue].map(u16::from)),
    }
}

impl Callbacks for Answers {
    /// Shells and editors wait for the cursor's position, and for the kind of terminal (ECMA-48, 8.3.35 and 8.3.24).
    fn unhandled_csi(
        &mut self,
        screen: &mut vt100::Screen,
        prefix: Option<u8>,
        _: Option<u8>,
        parameters: &[&[u16]],
        action: char,
    ) {
        let (row, column) = screen.cursor_position();
        match (prefix, parameters, action) {
            (None, [[6]], 'n') => self.0 += &format!("\x1b[{};{}R", row + 1, column + 1),
            (None, [] | [[0]], 'c') => self.0 += "\x1b[?1;2c",
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(output: &str) -> Screen {
        let mut screen = Screen::new(Size { rows: 4, columns: 20 });
        screen.write(output.as_bytes());
        screen
    }

    #[test]
    fn output_stays_text_and_gets_classes() {
        for (output, expected) in [
            ("<b>  größe", "&lt;b&gt;  größe"),
            ("1%\r99%", "99%"),
            (
                "\x1b[1;31ma\x1b[0;7mb\x1b[0;30;42mc",
                concat!(
                    r#"<span class="red bold">a</span><span class="highlighted">b</span>"#,
                    r#"<span class="green highlighted">c</span>"#,
                ),
            ),
            ("日本", r#"<span class="wide">日</span><span class="wide">本</span>"#),
            ("\x1b]0;title\x07ab\x08\x1b[?25h", r#"a<span class="cursor">b</span>"#),
        ] {
            let screen = after(&format!("\x1b[?25l{output}")).frame().screen;
            assert_eq!(screen, format!("<p>{expected}</p><p></p><p></p><p></p>"));
        }
    }

    #[test]
    fn a_line_that_leaves_the_screen_is_sent_once() {
        let mut screen = after(&String::from_iter((1..=9).map(|number| format!("{number}\r\n"))));
        assert_eq!(screen.frame().scrolled, "<p>1</p><p>2</p><p>3</p><p>4</p><p>5</p><p>6</p>");
        assert_eq!(screen.frame().scrolled, "");

        screen.write(b"\x1b[?1049heditor\n\n\n\n\n\x1b[?1049l");
        let frame = screen.frame();
        assert_eq!(frame.scrolled, "");
        assert!(frame.screen.starts_with("<p>7</p>"), "{}", frame.screen);
    }

    #[test]
    fn a_program_can_ask_for_the_size_which_has_limits() {
        let mut screen = after("");
        screen.resize(Size { rows: 0, columns: 9999 });
        screen.write(b"\x1b[999;999H\x1b[6n\x1b[c");

        assert_eq!(screen.take_answers().unwrap(), "\x1b[4;300R\x1b[?1;2c");
        assert_eq!(screen.take_answers(), None);
    }
}
