//! Parses the rule of a router into the domains and paths that it matches.

const MAX_ALTERNATIVES: usize = 100;
const MAX_DEPTH: usize = 16;

/// One alternative of a rule. A part that is absent matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RuleMatch {
    pub(super) host: Option<String>,
    pub(super) path: Option<String>,
    pub(super) is_exact: bool,
}

type Parsed = Result<Vec<RuleMatch>, String>;

/// Returns the alternatives of a rule, or the reason why routes cannot express it.
pub(super) fn parse(rule: &str) -> Parsed {
    let mut parser = RuleParser(rule);
    let matches = parser.read_any(0)?;
    if parser.0.trim().is_empty() { Ok(matches) } else { Err(parser.describe_rest()) }
}

/// The rest of a rule.
struct RuleParser<'a>(&'a str);

impl RuleParser<'_> {
    fn take(&mut self, token: &str) -> bool {
        self.0.trim_start().strip_prefix(token).inspect(|rest| self.0 = rest).is_some()
    }

    fn describe_rest(&self) -> String {
        format!("its rule is not supported at `{}`", crate::report::cut(self.0.trim()))
    }

    fn read_any(&mut self, depth: usize) -> Parsed {
        let mut matches = self.read_all(depth)?;
        while matches.len() < MAX_ALTERNATIVES && self.take("||") {
            matches.extend(self.read_all(depth)?);
        }
        Ok(matches)
    }

    fn read_all(&mut self, depth: usize) -> Parsed {
        let mut matches = self.read_one(depth)?;
        while self.take("&&") {
            let right = self.read_one(depth)?;
            if matches.len() * right.len() > MAX_ALTERNATIVES {
                return Err(format!("its rule has more than {MAX_ALTERNATIVES} alternatives"));
            }
            matches = matches
                .iter()
                .flat_map(|a| right.iter().map(|b| combine(a.clone(), b.clone())))
                .collect::<Parsed>()?;
        }
        Ok(matches)
    }

    fn read_one(&mut self, depth: usize) -> Parsed {
        let matches = match depth < MAX_DEPTH && self.take("(") {
            true => self.read_any(depth + 1)?,
            false => self.read_matcher().ok_or_else(|| self.describe_rest())?,
        };
        if self.take(")") { Ok(matches) } else { Err(self.describe_rest()) }
    }

    /// Reads a matcher up to its closing parenthesis.
    fn read_matcher(&mut self) -> Option<Vec<RuleMatch>> {
        let (name, rest) = self.0.split_once('(')?;
        let (is_host, is_exact) = match &*name.trim().to_ascii_lowercase() {
            "host" | "hostheader" | "hostsni" => (true, false),
            "pathprefix" => (false, false),
            "path" => (false, true),
            _ => return None,
        };
        self.0 = rest;
        let mut matches = Vec::new();
        while matches.is_empty() || (matches.len() < MAX_ALTERNATIVES && self.take(",")) {
            let quote = ["`", "\""].into_iter().find(|quote| self.take(quote))?;
            // An unset variable must not make a route for every domain.
            let (value, rest) = self
                .0
                .split_once(quote)
                .filter(|(value, _)| !matches!(value.trim_end_matches('.'), "" | "*"))?;
            self.0 = rest;
            matches.push(RuleMatch {
                host: is_host.then(|| value.to_ascii_lowercase()),
                path: (!is_host).then(|| value.to_owned()),
                is_exact,
            });
        }
        Some(matches)
    }
}

fn combine(a: RuleMatch, b: RuleMatch) -> Result<RuleMatch, String> {
    if (a.host.is_some() && b.host.is_some()) || (a.path.is_some() && b.path.is_some()) {
        return Err("its rule requires two hosts or two paths at the same time".to_owned());
    }
    Ok(RuleMatch {
        host: a.host.or(b.host),
        path: a.path.or(b.path),
        is_exact: a.is_exact || b.is_exact,
    })
}
