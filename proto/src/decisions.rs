//! Words what a deploy has decided for the user, in one line for each kind of decision.

/// A line counts further subjects instead of naming them.
const MAX_NAMED: usize = 12;

/// A decision about one service, network or path.
#[derive(Clone, Copy)]
pub struct Decision<'a> {
    /// Continues the sentence if no other subject has this kind of decision.
    pub one: &'a str,
    /// Continues the sentence about several subjects.
    pub many: &'static str,
    /// Says how to override it.
    pub alternative: &'a str,
}

#[derive(Debug, Default)]
pub struct Decisions(Vec<Line>);

#[derive(Debug)]
struct Line {
    subjects: Vec<String>,
    one: String,
    many: &'static str,
    alternative: String,
}

impl Decisions {
    pub fn add(&mut self, subject: &str, Decision { one, many, alternative }: Decision<'_>) {
        match self.0.iter_mut().find(|line| line.many == many && line.alternative == alternative) {
            Some(line) if line.subjects.iter().any(|known| known == subject) => {}
            Some(line) => line.subjects.push(subject.into()),
            None => self.0.push(Line {
                subjects: vec![subject.into()],
                one: one.into(),
                many,
                alternative: alternative.into(),
            }),
        }
    }

    pub fn lines(&self) -> Vec<String> {
        self.0.iter().map(Line::text).collect()
    }
}

impl Line {
    fn text(&self) -> String {
        let Self { subjects, one, many, alternative } = self;
        let decision = if subjects.len() == 1 { one.as_str() } else { many };

        let (named, others) = subjects.split_at(subjects.len().min(MAX_NAMED));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        format!("{}{more}: {decision} ({alternative})", named.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_decision_has_one_line() {
        let public = Decision { one: "is public", many: "are public", alternative: "hide it" };
        let built = Decision { one: "is built", many: "are built", alternative: "pull it" };

        let mut decisions = Decisions::default();
        decisions.add("app", built);
        (1..=14).for_each(|number| decisions.add(&number.to_string(), public));
        decisions.add("app", built);

        let many = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12 and 2 more: are public (hide it)";
        assert_eq!(decisions.lines(), ["app: is built (pull it)", many]);
    }
}
