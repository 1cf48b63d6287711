//! The console under a path of a proxy. Pure.
//!
//! Pages write their links from the console's root, such as `/topics`. A response makes them
//! relative, which works behind a proxy that strips its path. If the request has come with
//! `console.base_path`, links begin with that path instead.

use http::Uri;

/// Such as `/ottla`, or empty.
#[derive(Debug, Clone, Default)]
pub struct BasePath(String);

impl BasePath {
    /// # Errors
    /// If the text is no plain path, or would hide a route.
    pub fn new(text: &str) -> Result<BasePath, String> {
        let path = text.strip_suffix('/').unwrap_or(text);
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_/".contains(it);
        if !text.starts_with('/') || text.contains("//") || !text.chars().all(is_plain) {
            return Err("must be a path of letters, digits, - and _, such as /ottla".to_owned());
        }
        match path
            .split('/')
            .nth(1)
            .filter(|it| crate::router::is_reserved(it))
        {
            Some(first) => Err(format!("must not begin with /{first}, which Ottla serves")),
            None => Ok(BasePath(path.to_owned())),
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Removes the base path from a request's URI. Returns how its page refers to the root.
    pub(crate) fn strip(&self, uri: &mut Uri) -> LinkRoot {
        if let Some(stripped) = self.stripped(uri) {
            *uri = stripped;
            return LinkRoot(format!("{}/", self.0));
        }
        /// Only an error page is deeper. Each of its links would repeat the depth.
        const DEPTH_MAX: usize = 16;
        LinkRoot(match uri.path().matches('/').count() {
            ..=1 => "./".to_owned(),
            slashes => "../".repeat(DEPTH_MAX.min(slashes - 1)),
        })
    }

    fn stripped(&self, uri: &Uri) -> Option<Uri> {
        let rest = uri.path_and_query()?.as_str().strip_prefix(&self.0)?;
        let is_below = !self.0.is_empty() && (rest.is_empty() || rest.starts_with(['/', '?']));
        is_below.then(|| format!("/{}", rest.trim_start_matches('/')).parse().ok())?
    }
}

/// What stands for the first slash of a link.
#[derive(Debug)]
pub(crate) struct LinkRoot(String);

impl Default for LinkRoot {
    fn default() -> LinkRoot {
        LinkRoot("/".to_owned())
    }
}

impl LinkRoot {
    pub fn link(&self, path: &str) -> String {
        format!("{}{}", self.0, path.trim_start_matches('/'))
    }

    /// Templates escape the quotes in all text, so only real attributes are changed.
    pub fn rebase(&self, html: String) -> String {
        let attributes = ["href", "src", "action", "formaction"].into_iter();
        attributes.fold(html, |html, name| {
            html.replace(&format!(" {name}=\"/"), &format!(" {name}=\"{}", self.0))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_lead_to_the_root_with_and_without_the_base_path() {
        let base = BasePath::new("/ottla/").unwrap();
        for (asked, routed, link) in [
            ("/", "/", "./topics"),
            ("/groups/a%2Fb/?x=/", "/groups/a%2Fb/?x=/", "../../topics"),
            ("/ottla", "/", "/ottla/topics"),
            ("/ottla?range=1h", "/?range=1h", "/ottla/topics"),
            ("/ottla/groups/g", "/groups/g", "/ottla/topics"),
            ("/ottlas", "/ottlas", "./topics"),
        ] {
            let mut uri = Uri::from_static(asked);
            assert_eq!(base.strip(&mut uri).link("/topics"), link);
            assert_eq!(uri, routed);
        }
    }

    #[test]
    fn text_that_looks_like_a_link_is_not_rebased() {
        let page = maud::html! { a href="/x" { r#" href="/x""# } };
        let page = LinkRoot("../".to_owned()).rebase(page.into_string());
        assert_eq!(page, r#"<a href="../x"> href=&quot;/x&quot;</a>"#);
    }

    #[test]
    fn a_base_path_is_plain_and_hides_no_route() {
        for bad in [
            "",
            "ottla",
            "//x",
            "/a b",
            "/..",
            "/topics",
            "/api/x",
            "/subjects",
        ] {
            assert!(BasePath::new(bad).is_err(), "{bad}");
        }
        assert_eq!(BasePath::new("/").unwrap().as_str(), "");
    }
}
