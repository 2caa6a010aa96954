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

/// The alternatives of a rule, or the reason why routes cannot express it.
type Alternatives = Result<Vec<RuleMatch>, String>;

/// The functions that a rule may call.
#[derive(Clone, Copy)]
enum MatcherKind {
    Host,
    PathPrefix,
    Path,
}

impl MatcherKind {
    fn from_name(name: &str) -> Option<Self> {
        match name.trim().to_ascii_lowercase().as_str() {
            "host" | "hostheader" | "hostsni" => Some(Self::Host),
            "pathprefix" => Some(Self::PathPrefix),
            "path" => Some(Self::Path),
            _ => None,
        }
    }

    fn to_match(self, argument: &str) -> RuleMatch {
        let everything = RuleMatch::default();
        match self {
            Self::Host => RuleMatch { host: Some(argument.to_ascii_lowercase()), ..everything },
            Self::PathPrefix => RuleMatch { path: Some(argument.to_owned()), ..everything },
            Self::Path => {
                RuleMatch { path: Some(argument.to_owned()), is_exact: true, ..everything }
            }
        }
    }
}

/// Returns the alternatives of a rule, or the reason why routes cannot express it.
pub(super) fn parse(rule: &str) -> Alternatives {
    let mut parser = RuleParser { rest: rule };
    let matches = parser.read_any(0)?;
    if !parser.rest.trim().is_empty() {
        return Err(parser.describe_rest());
    }
    Ok(matches)
}

/// Reads a rule by recursive descent. `&&` binds more tightly than `||`.
struct RuleParser<'a> {
    rest: &'a str,
}

impl RuleParser<'_> {
    /// Consumes a token if it is next, and returns whether it was.
    fn take(&mut self, token: &str) -> bool {
        let Some(rest) = self.rest.trim_start().strip_prefix(token) else { return false };
        self.rest = rest;
        true
    }

    fn describe_rest(&self) -> String {
        format!("its rule is not supported at `{}`", crate::report::cut(self.rest.trim()))
    }

    /// Reads terms that are joined by `||`.
    fn read_any(&mut self, depth: usize) -> Alternatives {
        let mut matches = self.read_all(depth)?;
        while matches.len() < MAX_ALTERNATIVES && self.take("||") {
            matches.extend(self.read_all(depth)?);
        }
        Ok(matches)
    }

    /// Reads terms that are joined by `&&`, and multiplies their alternatives out.
    fn read_all(&mut self, depth: usize) -> Alternatives {
        let mut matches = self.read_one(depth)?;
        while self.take("&&") {
            let right = self.read_one(depth)?;
            if matches.len() * right.len() > MAX_ALTERNATIVES {
                return Err(format!("its rule has more than {MAX_ALTERNATIVES} alternatives"));
            }

            let mut combined = Vec::new();
            for left in &matches {
                for right in &right {
                    combined.push(combine(left.clone(), right.clone())?);
                }
            }
            matches = combined;
        }
        Ok(matches)
    }

    /// Reads a matcher, or a rule in parentheses.
    fn read_one(&mut self, depth: usize) -> Alternatives {
        let matches = if depth < MAX_DEPTH && self.take("(") {
            self.read_any(depth + 1)?
        } else {
            self.read_matcher().ok_or_else(|| self.describe_rest())?
        };

        if !self.take(")") {
            return Err(self.describe_rest());
        }
        Ok(matches)
    }

    /// Reads a matcher up to its closing parenthesis.
    fn read_matcher(&mut self) -> Option<Vec<RuleMatch>> {
        let (name, rest) = self.rest.split_once('(')?;
        let kind = MatcherKind::from_name(name)?;
        self.rest = rest;

        let mut matches = vec![kind.to_match(self.read_argument()?)];
        while matches.len() < MAX_ALTERNATIVES && self.take(",") {
            matches.push(kind.to_match(self.read_argument()?));
        }
        Some(matches)
    }

    /// Reads a string in backticks or double quotes.
    fn read_argument(&mut self) -> Option<&str> {
        let quote = ["`", "\""].into_iter().find(|quote| self.take(quote))?;
        let (value, rest) = self.rest.split_once(quote)?;

        // An unset variable must not make a route for every domain.
        if matches!(value.trim_end_matches('.'), "" | "*") {
            return None;
        }
        self.rest = rest;
        Some(value)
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
