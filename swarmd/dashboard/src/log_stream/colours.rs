//! Turns a terminal's colours (ECMA-48, section 8.3.117) into CSS classes, and drops all other escape sequences.
//!
//! Each colour becomes the nearest of six hues, and backgrounds are ignored. So text is readable in both themes, and
//! no line can hide a part of itself.

use anstyle_parse::{DefaultCharAccumulator, Params, Parser, Perform};
use maud::{Markup, Render, html};
use proto::printable;

/// The bits of an index are red, green and blue. Black and white keep the colour of the page's text.
const HUES: [Option<&str>; 8] =
    [None, Some("red"), Some("green"), Some("yellow"), Some("blue"), Some("magenta"), Some("cyan"), None];
/// A colour whose channels differ by less is grey.
const MIN_CHROMA: u16 = 40;
/// Further changes of style would only make the page slow.
const MAX_RUNS: usize = 256;

#[derive(Default)]
pub struct Coloured {
    runs: Vec<(Style, String)>,
    /// The style of the next character.
    style: Style,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Style {
    pub hue: Option<&'static str>,
    pub is_bold: bool,
    pub is_faint: bool,
    pub is_italic: bool,
    pub is_underlined: bool,
}

impl Coloured {
    pub fn parse(line: &str) -> Self {
        let mut coloured = Self::default();
        let mut parser = Parser::<DefaultCharAccumulator>::default();
        line.bytes().for_each(|byte| parser.advance(&mut coloured, byte));
        coloured
    }

    /// Escape sequences in this line remain text.
    pub fn with_first_word_in(hue: &'static str, line: &str) -> Self {
        let (word, rest) = line.split_at(line.find(' ').unwrap_or(line.len()));
        let plain = Style::default();
        let stressed = Style { hue: Some(hue), is_bold: true, ..plain };
        Self { runs: vec![(stressed, word.into()), (plain, rest.into())], style: plain }
    }

    pub fn plain(&self) -> String {
        self.runs.iter().map(|(_, text)| text.as_str()).collect()
    }
}

impl Render for Coloured {
    fn render(&self) -> Markup {
        html! {
            @for (style, text) in &self.runs {
                @let text = printable::line(text);
                @if *style == Style::default() { (text) } @else { span class=(Vec::from_iter(style.classes()).join(" ")) { (text) } }
            }
        }
    }
}

impl Perform for Coloured {
    fn print(&mut self, character: char) {
        let is_full = self.runs.len() >= MAX_RUNS;
        match self.runs.last_mut() {
            Some((style, text)) if *style == self.style || is_full => text.push(character),
            _ => self.runs.push((self.style, character.into())),
        }
    }

    fn execute(&mut self, control: u8) {
        self.print(control.into());
    }

    fn csi_dispatch(&mut self, parameters: &Params, intermediates: &[u8], _is_cut: bool, action: u8) {
        if action == b'm' && intermediates.is_empty() {
            self.style.change(parameters);
        }
    }
}

impl Style {
    fn change(&mut self, parameters: &Params) {
        let mut parameters = parameters.iter();
        while let Some(parameter) = parameters.next() {
            match *parameter {
                [0] => *self = Self::default(),
                [1] => self.is_bold = true,
                [2] => self.is_faint = true,
                [3] => self.is_italic = true,
                [24] | [4, 0] => self.is_underlined = false,
                [4, ..] => self.is_underlined = true,
                [22] => *self = Self { is_bold: false, is_faint: false, ..*self },
                [23] => self.is_italic = false,
                [39] => self.hue = None,
                [90] => self.hue = Some("faint"),
                [code @ (30..=37 | 91..=97)] => self.hue = indexed(code % 10),
                [38, 5, index] => self.hue = indexed(index),
                [38, 2, .., red, green, blue] => self.hue = nearest([red, green, blue]),
                [38] => self.hue = extended(parameters.by_ref().flatten().copied()),
                // The arguments of a background or an underline must not be taken for styles.
                [48 | 58] => _ = extended(parameters.by_ref().flatten().copied()),
                _ => {}
            }
        }
    }

    pub fn classes(self) -> impl Iterator<Item = &'static str> {
        let effects = [
            (self.is_bold, "bold"),
            (self.is_faint, "faint"),
            (self.is_italic, "italic"),
            (self.is_underlined, "underlined"),
        ];
        let effects = effects.into_iter().filter_map(|(is_on, class)| is_on.then_some(class));
        self.hue.into_iter().chain(effects)
    }
}

/// Reads `5;INDEX` or `2;RED;GREEN;BLUE`.
fn extended(mut arguments: impl Iterator<Item = u16>) -> Option<&'static str> {
    match arguments.next()? {
        5 => indexed(arguments.next()?),
        2 => nearest([arguments.next()?, arguments.next()?, arguments.next()?]),
        _ => None,
    }
}

/// xterm's palette has 16 basic colours, a cube of 6 × 6 × 6, and then shades of grey.
pub fn indexed(index: u16) -> Option<&'static str> {
    match index {
        ..16 => HUES[usize::from(index % 8)],
        16..232 => nearest([36, 6, 1].map(|stride| (index - 16) / stride % 6 * 51)),
        _ => None,
    }
}

pub fn nearest(channels: [u16; 3]) -> Option<&'static str> {
    let weakest = channels.into_iter().min()?;
    let strongest = channels.into_iter().max()?;
    let [red, green, blue] = channels.map(|channel| usize::from(channel > weakest.midpoint(strongest)));
    HUES[red + 2 * green + 4 * blue].filter(|_| strongest - weakest >= MIN_CHROMA)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn html(line: &str) -> String {
        Coloured::parse(line).render().into_string()
    }

    #[test]
    fn colours_become_classes_and_other_sequences_vanish() {
        for (line, expected) in [
            ("\x1b[31mERROR\x1b[0m größe", r#"<span class="red">ERROR</span> größe"#),
            ("\x1b[01;92ma\x1b[mb", r#"<span class="green bold">a</span>b"#),
            ("\x1b[38;5;214;1ma", r#"<span class="yellow bold">a</span>"#),
            ("\x1b[38;2;30;60;250ma\x1b[38:2::0:0:255mb", r#"<span class="blue">ab</span>"#),
            ("\x1b[48;5;31ma\x1b[8;30mb\x1b[38;2;9;9;12mc", "abc"),
            ("\x1b[2J\x1b]8;;http://a\x1b\\link\x1b]8;;\x07\x1b[3", "link"),
            ("a\tb\rc", "a\tb\\rc"),
        ] {
            assert_eq!(html(line), expected, "{line:?}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_line_becomes_markup_or_several_lines(line in r"(\x1b\[(38[;:][25];)?[0-9;:]{0,12}m|[\x1b\n\]]|<i>|.){0,30}") {
            let html = html(&line);
            assert!(!html.contains(['\n', '\x1b']) && !html.contains("<i>"), "{html}");
        }
    }
}
