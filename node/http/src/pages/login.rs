//! The page on which people log in.

use maud::{Markup, html};
use serde::Serialize;

use crate::answer::Page;

/// The form, and why the last attempt failed.
#[derive(Debug, Serialize)]
pub struct Login {
    /// The page that the visitor wanted.
    pub to: String,
    pub error: Option<String>,
}

impl Page for Login {
    fn title(&self) -> String {
        "Log in".to_owned()
    }

    fn html(&self) -> Markup {
        html! {
            h1 { "Log in" }
            @if let Some(error) = &self.error {
                p.verdict.bad role="alert" { (error) }
            }
            p #insecure.verdict.bad hidden {
                "A login needs HTTPS: the browser does not keep the session over plain HTTP."
            }
            form.card.narrow method="post" action="/login" {
                input type="hidden" name="to" value=(self.to);
                label { "User" input name="user" autocomplete="username" required autofocus; }
                label { "Password"
                    input type="password" name="password" autocomplete="current-password" required;
                }
                div.actions { button.main { "Log in" } }
            }
            p.quiet {
                "A super user gives you a password with "
                code { "ottla user add NAME" } "."
            }
        }
    }
}
