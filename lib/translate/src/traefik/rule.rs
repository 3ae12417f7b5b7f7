//! Parses a router's rule into its alternatives.

use super::pattern;

const MAX_DEPTH: usize = 16;
const MAX_ALTERNATIVES: usize = 256;
const MALFORMED: &str = "its rule cannot be read";

/// One way to match a rule. A request must meet all of its conditions.
#[derive(Clone, Default)]
pub(super) struct Alternative {
    /// A name, or `*.DOMAIN`.
    pub host: Option<String>,
    pub prefix: Option<String>,
    /// Only the prefix itself matches.
    pub is_exact: bool,
    pub clients: Option<String>,
    /// Names a further condition, which no route can have.
    pub obstacle: Option<String>,
}

type Parsed = Result<Vec<Alternative>, &'static str>;

pub(super) fn parse(rule: &str) -> Parsed {
    let mut parser = Parser { rest: rule };
    let alternatives = parser.disjunction(0)?;
    if parser.rest.trim().is_empty() { Ok(alternatives) } else { Err(MALFORMED) }
}

impl Alternative {
    fn new(matcher: &str, argument: &str) -> Self {
        let mut new = Self::default();
        match matcher.to_lowercase().as_str() {
            "host" | "hostheader" | "hostsni" if argument.trim_start_matches("*.").contains('*') => {
                new.obstacle = Some("a wildcard".into());
            }
            "host" | "hostheader" | "hostsni" => {
                new.host = Some(argument.trim_end_matches('.').to_lowercase());
            }
            "hostregexp" | "hostsniregexp" => match pattern::host(argument) {
                Some(host) => new.host = Some(host),
                None => new.obstacle = Some(matcher.into()),
            },
            "pathprefix" => new.prefix = Some(argument.into()),
            "path" => {
                new.prefix = Some(argument.into());
                new.is_exact = true;
            }
            "clientip" => new.clients = Some(argument.into()),
            _ => new.obstacle = Some(matcher.into()),
        }
        new
    }

    pub fn is_wildcard(&self) -> bool {
        self.host.as_ref().is_some_and(|host| host.starts_with('*'))
    }

    pub fn wildcard_note(&self) -> Option<String> {
        let host = self.host.as_ref().filter(|_| self.is_wildcard())?;
        Some(format!(
            "{host} covers any name with exactly one more label, and a public wildcard needs \
             \"swarm update --acme-dns-add\""
        ))
    }

    /// Traefik compares characters, and a route compares whole segments.
    pub fn prefix_note(&self) -> Option<String> {
        let prefix = self.prefix.as_deref()?;
        if self.is_exact {
            return Some(format!("unlike Path(`{prefix}`), the route also covers the paths below it"));
        }

        match prefix.trim_end_matches('/') {
            "" => None,
            path if path == prefix => Some(format!(
                "PathPrefix(`{path}`) also covers paths like {path}.html, but the route covers only {path} and \
                 the paths below it: add routes for any others"
            )),
            path => Some(format!("unlike PathPrefix(`{prefix}`), the route also covers {path} itself")),
        }
    }

    fn and(mut self, other: Self) -> Self {
        self.obstacle = self.obstacle.or(other.obstacle);
        self.is_exact |= other.is_exact;

        for (own, added) in [
            (&mut self.host, other.host),
            (&mut self.prefix, other.prefix),
            (&mut self.clients, other.clients),
        ] {
            if own.is_none() {
                *own = added;
            } else if added.is_some() && *own != added {
                self.obstacle = Some("two conditions of one kind".into());
            }
        }
        self
    }
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn disjunction(&mut self, depth: usize) -> Parsed {
        let mut alternatives = self.conjunction(depth)?;
        while self.take("||") {
            alternatives.extend(self.conjunction(depth)?);
            check_count(alternatives.len())?;
        }
        Ok(alternatives)
    }

    fn conjunction(&mut self, depth: usize) -> Parsed {
        let mut left = self.operand(depth)?;
        while self.take("&&") {
            let right = self.operand(depth)?;
            check_count(left.len() * right.len())?;
            left = left.iter().flat_map(|a| right.iter().map(move |b| a.clone().and(b.clone()))).collect();
        }
        Ok(left)
    }

    fn operand(&mut self, depth: usize) -> Parsed {
        if depth > MAX_DEPTH {
            return Err(MALFORMED);
        }
        if self.take("!") {
            self.operand(depth + 1)?;
            return Ok(vec![Alternative { obstacle: Some("a negation".into()), ..Alternative::default() }]);
        }

        let alternatives = if self.take("(") { self.disjunction(depth + 1)? } else { self.matcher()? };
        if self.take(")") { Ok(alternatives) } else { Err(MALFORMED) }
    }

    /// Reads up to the closing parenthesis. Traefik 2 allows several arguments, of which one has to match.
    fn matcher(&mut self) -> Parsed {
        let name = self.until("(")?.trim();
        if !name.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            return Err(MALFORMED);
        }

        let mut alternatives = Vec::new();
        while alternatives.is_empty() || self.take(",") {
            let quote = ["`", "\""].into_iter().find(|quote| self.take(quote)).ok_or(MALFORMED)?;
            alternatives.push(Alternative::new(name, self.until(quote)?));
            check_count(alternatives.len())?;
        }
        Ok(alternatives)
    }

    fn take(&mut self, token: &str) -> bool {
        let Some(rest) = self.rest.trim_start().strip_prefix(token) else { return false };
        self.rest = rest;
        true
    }

    fn until(&mut self, end: &str) -> Result<&'a str, &'static str> {
        let (text, rest) = self.rest.split_once(end).ok_or(MALFORMED)?;
        self.rest = rest;
        Ok(text)
    }
}

const fn check_count(alternatives: usize) -> Result<(), &'static str> {
    if alternatives <= MAX_ALTERNATIVES { Ok(()) } else { Err("its rule has more than 256 alternatives") }
}
