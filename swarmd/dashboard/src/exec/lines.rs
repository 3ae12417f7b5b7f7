//! Turns the output of a terminal into lines of HTML.

use maud::{Markup, html};

use crate::log_stream::colours::Coloured;

/// A longer line is broken.
const MAX_LINE_BYTES: usize = 16 << 10;

#[derive(Default)]
pub struct Lines {
    unfinished: Vec<u8>,
}

impl Lines {
    /// An unfinished line, such as a prompt, has the class `partial`. The script replaces it with the next line.
    pub fn render(&mut self, output: &[u8]) -> Markup {
        let mut finished = Vec::new();
        for part in output.split_inclusive(|byte| *byte == b'\n') {
            self.unfinished.extend_from_slice(part);
            if part.ends_with(b"\n") || self.unfinished.len() > MAX_LINE_BYTES {
                finished.push(self.finish());
            }
        }

        html! {
            @for line in finished { (line) }
            @if !self.unfinished.is_empty() { p.partial { (visible(&self.unfinished)) } "\n" }
        }
    }

    /// The bytes that the next call renders again.
    pub const fn unfinished_bytes(&self) -> usize {
        self.unfinished.len()
    }

    /// Ends the current line, if one has begun.
    pub fn finish(&mut self) -> Markup {
        let line = std::mem::take(&mut self.unfinished);
        html! { @if !line.is_empty() { p { (visible(&line)) } "\n" } }
    }
}

/// A progress bar overwrites its line after each carriage return.
fn visible(line: &[u8]) -> Coloured {
    let line = String::from_utf8_lossy(line);
    let last = line.trim_end_matches(['\r', '\n']).rsplit('\r').next().unwrap_or_default();
    Coloured::parse(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finished(output: &[u8], chunk_bytes: usize) -> String {
        let mut lines = Lines::default();
        let html = String::from_iter(output.chunks(chunk_bytes).map(|chunk| lines.render(chunk).0))
            + &lines.finish().0;
        html.lines().filter(|line| line.starts_with("<p>")).collect()
    }

    #[test]
    fn output_stays_text_and_a_progress_bar_keeps_its_last_state() {
        assert_eq!(finished(b"<b>\r\n\r\n1%\r99%\r\nend", 64), "<p>&lt;b&gt;</p><p></p><p>99%</p><p>end</p>");
    }

    proptest::proptest! {
        #[test]
        fn output_may_be_cut_anywhere(output in "(.|\r|\n|\x1b\\[31m){0,40}", chunk_bytes in 1..9_usize) {
            assert_eq!(finished(output.as_bytes(), chunk_bytes), finished(output.as_bytes(), usize::MAX));
        }
    }
}
