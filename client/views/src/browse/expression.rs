//! The filter of a search: `value.total >= 100 and (key = "a" or not header.source contains shop)`.
//! A filter has no loops or calls, so its cost is bounded by its length.

use std::str::FromStr;

use ottla_client::ConsumedRecord;
use ottla_schema::condition::{CONDITIONS_MAX, FieldCondition, Operand, Operator, Predicate};
use ottla_schema::decoding::Matches;

use crate::clock::now_ms;
use crate::timestamp::PointInTime;

const BYTES_MAX: usize = 2_000;
const DEPTH_MAX: usize = 16;
/// The first match wins, so `<=` comes before `<`.
const OPERATORS: [(&str, Operator); 7] = [
    ("==", Operator::Equal),
    ("=", Operator::Equal),
    ("<=", Operator::LessOrEqual),
    ("<", Operator::Less),
    (">=", Operator::GreaterOrEqual),
    (">", Operator::Greater),
    ("contains", Operator::Contains),
];

#[derive(Debug, Clone)]
pub struct Expression {
    root: Node,
    /// The conditions on keys and values, which a schema worker evaluates.
    pub(super) conditions: Vec<FieldCondition>,
}

#[derive(Debug, Clone)]
enum Node {
    Any(Vec<Node>),
    All(Vec<Node>),
    Not(Box<Node>),
    /// An index into [`Expression::conditions`].
    Field(usize),
    Header(String, Predicate),
    Number(fn(&ConsumedRecord) -> i64, Predicate),
}

impl Expression {
    pub(super) fn accepts(&self, record: &ConsumedRecord, found: Matches) -> bool {
        self.root.accepts(record, found)
    }
}

impl Node {
    fn accepts(&self, record: &ConsumedRecord, found: Matches) -> bool {
        match self {
            Node::Any(nodes) => nodes.iter().any(|it| it.accepts(record, found)),
            Node::All(nodes) => nodes.iter().all(|it| it.accepts(record, found)),
            Node::Not(node) => !node.accepts(record, found),
            Node::Field(index) => found.conditions & (1 << index) != 0,
            Node::Header(name, predicate) => (record.headers.iter())
                .any(|it| it.key == *name && predicate.accepts_bytes(it.value.as_deref())),
            Node::Number(of, predicate) => predicate.accepts(Some(&of(record).to_string())),
        }
    }
}

impl FromStr for Expression {
    type Err = String;

    fn from_str(text: &str) -> Result<Expression, String> {
        if text.len() > BYTES_MAX {
            return Err(format!("a filter has at most {BYTES_MAX} bytes"));
        }
        let mut parser = Parser {
            rest: text.trim(),
            conditions: Vec::new(),
        };
        let root = parser.any(0)?;
        match parser.rest {
            "" => Ok(Expression {
                root,
                conditions: parser.conditions,
            }),
            _ => Err(parser.expected("'and', 'or', or quotes around a text with blanks")),
        }
    }
}

struct Parser<'a> {
    /// Begins with no blank.
    rest: &'a str,
    conditions: Vec<FieldCondition>,
}

impl<'a> Parser<'a> {
    fn expected(&self, what: &str) -> String {
        match self.rest {
            "" => format!("the filter needs {what} at its end"),
            rest => format!("the filter needs {what} before: {rest}"),
        }
    }

    fn advance(&mut self, bytes: usize) {
        self.rest = self.rest[bytes..].trim_start();
    }

    fn next_word(&self) -> &'a str {
        let is_end = |it: char| it.is_whitespace() || "()=!<>&|\"'".contains(it);
        self.rest.split(is_end).next().unwrap_or_default()
    }

    /// Skips a keyword or a symbol, if it comes next.
    fn skip(&mut self, token: &str) -> bool {
        let is_next = match token.starts_with(char::is_alphabetic) {
            true => self.next_word().eq_ignore_ascii_case(token),
            false => self.rest.starts_with(token),
        };
        self.advance(if is_next { token.len() } else { 0 });
        is_next
    }

    fn any(&mut self, depth: usize) -> Result<Node, String> {
        let mut nodes = vec![self.all(depth)?];
        while self.skip("or") || self.skip("||") {
            nodes.push(self.all(depth)?);
        }
        Ok(Node::Any(nodes))
    }

    fn all(&mut self, depth: usize) -> Result<Node, String> {
        let mut nodes = vec![self.term(depth)?];
        while self.skip("and") || self.skip("&&") {
            nodes.push(self.term(depth)?);
        }
        Ok(Node::All(nodes))
    }

    fn term(&mut self, depth: usize) -> Result<Node, String> {
        if depth > DEPTH_MAX {
            return Err(format!("a filter nests at most {DEPTH_MAX} levels"));
        }
        if self.skip("not") || self.skip("!") {
            return Ok(Node::Not(Box::new(self.term(depth + 1)?)));
        }
        if !self.skip("(") {
            return self.comparison();
        }
        let node = self.any(depth + 1)?;
        self.skip(")")
            .then_some(node)
            .ok_or_else(|| self.expected("')'"))
    }

    fn comparison(&mut self) -> Result<Node, String> {
        let Ok(Operand::Text(name)) = self.operand() else {
            return Err(self.expected("a name such as value.total"));
        };
        let is_negated = self.skip("!=");
        let operator = match is_negated {
            true => Some(Operator::Equal),
            false => OPERATORS.iter().find(|it| self.skip(it.0)).map(|it| it.1),
        };
        let operator = operator.ok_or_else(|| self.expected("=, !=, <, <=, >, >= or contains"))?;
        let operand = self.operand()?;
        let node = self.condition(&name, Predicate { operator, operand })?;
        Ok(if is_negated {
            Node::Not(Box::new(node))
        } else {
            node
        })
    }

    fn condition(&mut self, name: &str, mut predicate: Predicate) -> Result<Node, String> {
        Ok(match name.split_once('.').unwrap_or((name, "")) {
            ("partition", "") => Node::Number(|it| it.partition.0.into(), predicate),
            ("offset", "") => Node::Number(|it| it.offset.0, predicate),
            ("timestamp", "") => {
                if let Operand::Text(time) = &predicate.operand {
                    let time = PointInTime::parse(time.trim_start_matches('@'))?;
                    predicate.operand = Operand::Number(time.millis(now_ms()).to_string());
                }
                Node::Number(|it| it.timestamp.0, predicate)
            }
            ("header" | "headers", name) if !name.is_empty() => {
                Node::Header(name.to_owned(), predicate)
            }
            ("key" | "value", _) if self.conditions.len() == CONDITIONS_MAX => {
                return Err(format!(
                    "a filter has at most {CONDITIONS_MAX} conditions on keys and values"
                ));
            }
            ("key" | "value", path) if path.contains('[') => {
                return Err(format!(
                    "write {name} without an index; any element of an array counts"
                ));
            }
            (part @ ("key" | "value"), path) => {
                let path = path.split_terminator('.').map(str::to_owned).collect();
                self.conditions.push(FieldCondition {
                    is_key: part == "key",
                    path,
                    predicate,
                });
                Node::Field(self.conditions.len() - 1)
            }
            _ => {
                return Err(format!(
                    "the filter does not know '{name}'; write value.{name}, or use key, value, \
                     header.NAME, partition, offset or timestamp"
                ));
            }
        })
    }

    fn operand(&mut self) -> Result<Operand, String> {
        if let Some(quote @ ('"' | '\'')) = self.rest.chars().next() {
            let quoted = self.rest[1..].split_once(quote);
            let (text, _) = quoted.ok_or(format!("the filter lacks a closing {quote}"))?;
            self.advance(text.len() + 2);
            return Ok(Operand::Text(text.to_owned()));
        }
        let word = self.next_word();
        self.advance(word.len());
        match word {
            "" => Err(self.expected("a number, a text or null")),
            "null" => Ok(Operand::Null),
            _ if word.parse().is_ok_and(f64::is_finite) => Ok(Operand::Number(word.to_owned())),
            _ => Ok(Operand::Text(word.to_owned())),
        }
    }
}
