//! A request: its path in segments, its query, and the fields of its form.

use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderMap, Method};
use http_body_util::{BodyExt as _, Limited};
use ottla_views::nearest::nearest;
use percent_encoding::percent_decode_str;
use tonic::body::Body;

use crate::answer::Failure;
use crate::unique_names::UniqueNames;

/// The largest body of a request, in bytes. A record that is produced here must fit.
pub const BODY_BYTES_MAX: usize = 2 * 1024 * 1024;
/// So much of an unknown field's name is shown, and compared with the known names.
const NAME_BYTES_MAX: usize = 64;
/// Programs find every page as JSON below this path, whatever they accept.
const API: [&str; 2] = ["api", "v1"];

/// Names and values of a query or a form. `None` is JSON's `null`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fields(Vec<(String, Option<String>)>);

impl Fields {
    pub fn parse(text: &[u8]) -> Fields {
        let pairs = form_urlencoded::parse(text).into_owned();
        Fields(pairs.map(|(name, value)| (name, Some(value))).collect())
    }

    /// The value of a field that is not empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.get_even_empty(name).filter(|value| !value.is_empty())
    }

    pub fn get_even_empty(&self, name: &str) -> Option<&str> {
        self.with_nulls().find(|(it, _)| *it == name)?.1
    }

    pub fn is_null(&self, name: &str) -> bool {
        self.with_nulls().any(|it| it == (name, None))
    }

    /// Refuses all other fields, because a misspelt field would count as missing. `*` in a known
    /// name stands for any text before or after the rest.
    pub fn refuse_unknown(&self, known: &[&str]) -> Result<(), Failure> {
        let is_known = |name: &str| {
            known.iter().any(|known| match known.strip_suffix('*') {
                Some(rest) if let Some(inner) = rest.strip_prefix('*') => name.contains(inner),
                Some(prefix) => name.starts_with(prefix),
                None => name == *known,
            })
        };
        let Some((name, _)) = self.iter().find(|(name, _)| !is_known(name)) else {
            return Ok(());
        };
        let name = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];
        let advice = match nearest(name, known.iter().copied()) {
            Some(meant) => format!("did you mean '{meant}'?"),
            None if known.is_empty() => "no field belongs there".to_owned(),
            None => format!("the fields are: {}", known.join(", ")),
        };
        Err(Failure::invalid(format!(
            "there is no field '{name}'; {advice}"
        )))
    }

    /// A field that must be there.
    pub fn need(&self, name: &str) -> Result<&str, Failure> {
        self.get(name)
            .ok_or_else(|| Failure::invalid(format!("{name} is missing")))
    }

    /// A value of another type. An empty field counts as missing.
    pub fn parsed<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, Failure> {
        let Some(value) = self.get(name) else {
            return Ok(None);
        };
        let parsed = value.trim().parse().map(Some);
        parsed.map_err(|_| Failure::invalid(format!("'{value}' is no valid value of {name}")))
    }

    /// A value of another type that must be there.
    pub fn need_parsed<T: std::str::FromStr>(&self, name: &str) -> Result<T, Failure> {
        self.parsed(name)?
            .ok_or_else(|| Failure::invalid(format!("{name} is missing")))
    }

    /// A checkbox, or a boolean of JSON.
    pub fn is_on(&self, name: &str) -> Result<bool, Failure> {
        Ok(self.parsed(name)?.unwrap_or(false))
    }

    /// Names and values: a line `name=value` for each, or a JSON object.
    pub fn pairs(&self, name: &str) -> Result<Fields, Failure> {
        let text = self.get(name).unwrap_or_default();
        if text.trim_start().starts_with('{') {
            return Fields::of_json(name, text);
        }
        let pair = |line: &str| match line.split_once('=') {
            Some((key, value)) if !key.trim().is_empty() => {
                Ok((key.trim().to_owned(), Some(value.trim().to_owned())))
            }
            _ => Err(Failure::invalid(format!(
                "{name}: '{line}' is not of the form name=value"
            ))),
        };
        let lines = text.lines().filter(|it| !it.trim().is_empty());
        lines.map(pair).collect::<Result<_, _>>().map(Fields)
    }

    fn of_json(what: &str, json: &str) -> Result<Fields, Failure> {
        let object: serde_json::Map<String, serde_json::Value> = serde_json::from_str(json)
            .and_then(|UniqueNames| serde_json::from_str(json))
            .map_err(|error| Failure::invalid(format!("{what} is no JSON object: {error}")))?;
        let text = |value| match value {
            serde_json::Value::String(text) => Some(text),
            serde_json::Value::Null => None,
            other => Some(other.to_string()),
        };
        let fields = object.into_iter().map(|(name, value)| (name, text(value)));
        Ok(Fields(fields.collect()))
    }

    pub fn of<'a>(fields: impl Iterator<Item = (&'a str, &'a str)>) -> Fields {
        Fields(
            fields
                .map(|(name, value)| (name.to_owned(), Some(value.to_owned())))
                .collect(),
        )
    }

    /// A null is an empty value here.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.with_nulls()
            .map(|(name, value)| (name, value.unwrap_or_default()))
    }

    pub fn with_nulls(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_deref()))
    }

    /// The fields as a query, with its question mark if there is one.
    pub fn text(&self) -> String {
        match self.0.is_empty() {
            true => String::new(),
            false => self.with("", None),
        }
    }

    /// The query with one field changed; without a value, the field is left out.
    pub fn with(&self, name: &str, value: Option<&str>) -> String {
        let others = self
            .iter()
            .filter(|(it, value)| *it != name && !value.is_empty());
        let changed = value.map(|value| (name, value));
        let mut text = form_urlencoded::Serializer::new(String::new());
        text.extend_pairs(others.chain(changed));
        format!("?{}", text.finish())
    }
}

/// A request.
#[derive(Debug)]
pub struct Request {
    pub method: Method,
    /// The decoded segments of the path, without those of the API.
    pub path: Vec<String>,
    pub query: Fields,
    pub form: Fields,
    /// Whether the answer is for a program.
    pub wants_json: bool,
}

impl Request {
    /// Refuses a change that has other fields than these, or has them in its query. Of reads, only
    /// those of programs are checked: a link may gain fields on its way to a browser.
    pub fn accept_only(&self, known: &[&str]) -> Result<(), Failure> {
        if matches!(self.method, Method::GET | Method::HEAD) {
            return match self.wants_json {
                true => self.query.refuse_unknown(known),
                false => Ok(()),
            };
        }
        if let Some((name, _)) = self.query.iter().next() {
            let message = format!("'{name}' is in the query; a POST has its fields in the body");
            return Err(Failure::invalid(message));
        }
        self.form.refuse_unknown(known)
    }

    /// The segments after the first.
    pub fn rest(&self) -> Vec<&str> {
        self.path.iter().skip(1).map(String::as_str).collect()
    }

    pub async fn read(request: hyper::Request<Body>, bytes_max: usize) -> Result<Request, Failure> {
        let wants_json = wants_json(&request);
        let (head, body) = request.into_parts();
        let (path, _) = segments(head.uri.path())?;
        let query = Fields::parse(head.uri.query().unwrap_or_default().as_bytes());
        let form = match head.method {
            Method::GET | Method::HEAD => Fields::default(),
            _ => {
                let body = Limited::new(body, bytes_max).collect().await;
                let body = body.map_err(|error| {
                    Failure::invalid(format!("the request cannot be read: {error}; it may have {bytes_max} bytes, as encoded"))
                })?;
                form(&head.headers, &body.to_bytes())?
            }
        };
        Ok(Request {
            wants_json,
            method: head.method,
            path,
            query,
            form,
        })
    }
}

/// The segments of a path, and whether it is one of the API.
fn segments(path: &str) -> Result<(Vec<String>, bool), Failure> {
    let decoded = path.split('/').filter(|segment| !segment.is_empty());
    let decoded = decoded.map(|segment| {
        let text = percent_decode_str(segment).decode_utf8();
        text.map(|text| text.into_owned())
            .map_err(|_| Failure::invalid("the path is not valid UTF-8".to_owned()))
    });
    let mut segments = decoded.collect::<Result<Vec<_>, _>>()?;
    let is_api = segments.len() >= API.len() && segments.iter().zip(API).all(|(it, api)| it == api);
    if is_api {
        segments.drain(..API.len());
    }
    Ok((segments, is_api))
}

/// Whether the answer to a request is for a program.
pub fn wants_json(request: &hyper::Request<Body>) -> bool {
    accepts_json(request.headers()) || matches!(segments(request.uri().path()), Ok((_, true)))
}

fn accepts_json(headers: &HeaderMap) -> bool {
    let accepted = headers.get(ACCEPT).and_then(|value| value.to_str().ok());
    accepted.is_some_and(|it| it.contains("application/json") && !it.contains("text/html"))
}

/// The fields of a form, or those of a JSON object.
fn form(headers: &HeaderMap, body: &[u8]) -> Result<Fields, Failure> {
    let kind = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    if !kind.is_some_and(|kind| kind.starts_with("application/json")) {
        return Ok(Fields::parse(body));
    }
    let text = ottla_text::decode(body)
        .map_err(|error| Failure::invalid(format!("the body cannot be read: {error}")))?;
    Fields::of_json("the body", &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_find_the_pages_below_the_api() {
        let (path, is_api) = segments("/api/v1/topics/a%2Fb/").unwrap();
        assert_eq!(
            (path, is_api),
            (vec!["topics".to_owned(), "a/b".to_owned()], true)
        );
        assert_eq!(segments("/").unwrap(), (Vec::new(), false));
        assert!(segments("/%ff").is_err());
    }

    #[test]
    fn a_query_is_changed_field_by_field() {
        let query = Fields::parse(b"search=a%26b&page=2&empty=");
        assert_eq!(query.get("search"), Some("a&b"));
        assert_eq!(query.get("empty"), None);
        assert_eq!(query.with("page", Some("3")), "?search=a%26b&page=3");
        assert_eq!(query.with("page", None), "?search=a%26b");
        assert_eq!(query.parsed::<i32>("page").unwrap(), Some(2));
        assert!(query.parsed::<i32>("search").is_err());
    }

    #[test]
    fn only_known_fields_pass() {
        let known = ["topic", "replicas:*", "*.*"];
        let check = |body: &str| Fields::parse(body.as_bytes()).refuse_unknown(&known);
        assert!(check("topic=t&replicas:t-0=1&retention.ms=1").is_ok());
        for body in ["topics=t", "topic=t&settings=x", "replicas=1"] {
            assert!(check(body).is_err(), "{body}");
        }
    }

    #[test]
    fn a_json_object_is_a_form() {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, "application/json".parse().unwrap());
        let fields = form(&headers, br#"{"name":"t","partitions":3,"key":null}"#).unwrap();
        assert_eq!(fields.get("partitions"), Some("3"));
        assert_eq!(fields.get("key"), None);
        let marked = form(&headers, "\u{feff}{\"name\":\"t\"}".as_bytes()).unwrap();
        assert_eq!(marked.get("name"), Some("t"));
        for (body, cause) in [
            (&b"[1]"[..], "no JSON object"),
            (b"{\"name\":\"b\xe4r\"}", "not UTF-8"),
            (br#"{"name":"t","name":"u"}"#, "'name' is given twice"),
            (
                br#"{"value":[-1,0.5,true,{"a":1,"a":2}]}"#,
                "'a' is given twice",
            ),
        ] {
            let refusal = form(&headers, body).unwrap_err().error;
            assert!(refusal.contains(cause), "{refusal}");
        }
    }
}
