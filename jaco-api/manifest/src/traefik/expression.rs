//! Parses the language of Traefik's rules and constraints: calls that are joined by `&&`, `||` and
//! `!`.

use super::options::Refusal;
use crate::report::cut;

const MAX_DEPTH: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Expression {
    Call(FunctionCall),
    Not(Box<Self>),
    All(Vec<Self>),
    Any(Vec<Self>),
}

/// A call such as ``Host(`shop.example`)``.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FunctionCall {
    pub(super) name: String,
    pub(super) arguments: Vec<String>,
}

impl FunctionCall {
    /// Returns whether it calls a function, in one of the four spellings that Traefik accepts.
    pub(super) fn is(&self, function: &str) -> bool {
        let lower = function.to_ascii_lowercase();
        let title = format!("{}{}", &function[..1], &lower[1..]);
        [function, &lower, &title, &function.to_ascii_uppercase()].contains(&self.name.as_str())
    }
}

/// Parses an expression. A refusal completes a sentence whose subject is the expression.
pub(super) fn parse(text: &str) -> Result<Expression, Refusal> {
    let mut parser = ExpressionParser { rest: text };
    let expression = parser.read_any(0)?;
    if !parser.rest.trim().is_empty() {
        return Err(parser.describe_rest());
    }
    Ok(expression)
}

/// Reads by recursive descent. `&&` binds more tightly than `||`.
struct ExpressionParser<'a> {
    rest: &'a str,
}

impl ExpressionParser<'_> {
    /// Consumes a token if it is next, and returns whether it was.
    fn take(&mut self, token: &str) -> bool {
        let Some(rest) = self.rest.trim_start().strip_prefix(token) else { return false };
        self.rest = rest;
        true
    }

    fn describe_rest(&self) -> Refusal {
        match self.rest.trim() {
            "" => "is incomplete".to_owned(),
            rest => format!("cannot be read at `{}`", cut(rest)),
        }
    }

    fn read_any(&mut self, depth: usize) -> Result<Expression, Refusal> {
        let mut terms = vec![self.read_all(depth)?];
        while self.take("||") {
            terms.push(self.read_all(depth)?);
        }
        Ok(Expression::Any(terms))
    }

    fn read_all(&mut self, depth: usize) -> Result<Expression, Refusal> {
        let mut terms = vec![self.read_one(depth)?];
        while self.take("&&") {
            terms.push(self.read_one(depth)?);
        }
        Ok(Expression::All(terms))
    }

    /// Reads a call, a negation, or an expression in parentheses.
    fn read_one(&mut self, depth: usize) -> Result<Expression, Refusal> {
        if depth > MAX_DEPTH {
            return Err(format!("has more than {MAX_DEPTH} levels of parentheses"));
        }
        if self.take("!") {
            return Ok(Expression::Not(Box::new(self.read_one(depth + 1)?)));
        }

        let expression = if self.take("(") {
            self.read_any(depth + 1)?
        } else {
            Expression::Call(self.read_call().ok_or_else(|| self.describe_rest())?)
        };
        if !self.take(")") {
            return Err(self.describe_rest());
        }
        Ok(expression)
    }

    /// Reads a call up to its closing parenthesis.
    fn read_call(&mut self) -> Option<FunctionCall> {
        let (name, rest) = self.rest.split_once('(')?;
        let name = name.trim();
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            return None;
        }
        self.rest = rest;

        let mut arguments = vec![self.read_argument()?];
        while self.take(",") {
            arguments.push(self.read_argument()?);
        }
        Some(FunctionCall { name: name.to_owned(), arguments })
    }

    /// Reads a string in backticks or double quotes.
    fn read_argument(&mut self) -> Option<String> {
        let quote = ["`", "\""].into_iter().find(|quote| self.take(quote))?;
        let (value, rest) = self.rest.split_once(quote)?;
        self.rest = rest;
        Some(value.to_owned())
    }
}
