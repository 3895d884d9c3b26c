//! Form fields, which preserve the user's input, and parsing of submitted forms.
//!
//! A form is a `form.stack` in a card, with its buttons in a final `div.row`. A row of filters is a `form.filters`.

use maud::{Markup, html};

use super::visit::PageContext;
use ottla_base::phrases::printable;
use ottla_web::{SiteRequest, WebError, WebQuery};

/// Higher than the number of dead-letter causes, because a form may select all of them.
const FIELDS_MAX: usize = 1000;

/// A builder for a labelled form field. The last method call chooses the type of control.
#[derive(Clone, Copy)]
pub(crate) struct FormField<'a> {
    visit: &'a PageContext,
    name: &'a str,
    label: &'a str,
    hint: &'a str,
    placeholder: Option<&'a str>,
    suggestions: Option<&'a str>,
    initial: &'a str,
    is_required: bool,
}

/// Starts building the field `name`. The name must be unique on its page.
pub(crate) fn field<'a>(visit: &'a PageContext, name: &'a str, label: &'a str) -> FormField<'a> {
    FormField { visit, name, label, hint: "", placeholder: None, suggestions: None, initial: "", is_required: false }
}

pub(crate) fn hidden(name: &str, value: &str) -> Markup {
    html! { input type="hidden" name=(name) value=(value); }
}

/// Reads the form fields from the body of a POST request.
pub(crate) async fn read_form(request: &mut SiteRequest, bytes_max: usize) -> Result<WebQuery, WebError> {
    if request.content_type().is_some_and(|given| given != "application/x-www-form-urlencoded") {
        return Err(WebError::new(415, "Forms must be submitted as application/x-www-form-urlencoded"));
    }
    request.body.limit(bytes_max);
    let body = request.body.whole(|_| 0).await?;
    if body.iter().filter(|byte| **byte == b'&').count() >= FIELDS_MAX {
        return Err(WebError::new(413, format!("The form has more than {FIELDS_MAX} fields")));
    }
    Ok(WebQuery::parse(&String::from_utf8_lossy(&body)))
}

impl<'a> FormField<'a> {
    /// Sets the help text below the control.
    pub(crate) fn hint(self, hint: &'a str) -> Self {
        FormField { hint, ..self }
    }

    pub(crate) fn placeholder(self, placeholder: &'a str) -> Self {
        FormField { placeholder: Some(placeholder), ..self }
    }

    /// Sets the ID of a `datalist` with suggested values.
    pub(crate) fn suggestions(self, id: &'a str) -> Self {
        FormField { suggestions: Some(id), ..self }
    }

    /// Sets the value to show until the user submits another.
    pub(crate) fn initial(self, initial: &'a str) -> Self {
        FormField { initial, ..self }
    }

    pub(crate) fn required(self) -> Self {
        FormField { is_required: true, ..self }
    }

    pub(crate) fn text(self) -> Markup {
        self.input("text", None, self.value())
    }

    pub(crate) fn search(self) -> Markup {
        self.input("search", None, self.value())
    }

    /// A text input for which phones show a numeric keypad. `type="number"` would round values above 2^53.
    pub(crate) fn number(self) -> Markup {
        self.input("text", Some("numeric"), self.value())
    }

    /// A text input that the user must type into: a link cannot prefill it.
    pub(crate) fn confirmation(self) -> Markup {
        self.input("text", None, self.visit.form.as_ref().and_then(|form| form.get(self.name)).unwrap_or_default())
    }

    /// A password input, which never echoes the submitted value.
    pub(crate) fn password(self) -> Markup {
        self.input("password", None, "")
    }

    /// A text area. Browsers submit its line endings as CRLF.
    pub(crate) fn area(self, rows: u8) -> Markup {
        self.labelled(html! {
            // The HTML parser drops one leading line feed here.
            textarea id=(self.id()) name=(self.name) rows=(rows) placeholder=[self.placeholder] spellcheck="false"
                required[self.is_required] aria-describedby=[self.hint_id()] { "\n" (self.value()) }
        })
    }

    /// A drop-down list. `options` are pairs of value and label.
    pub(crate) fn select(self, options: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Markup {
        self.labelled(html! {
            select id=(self.id()) name=(self.name) aria-describedby=[self.hint_id()] {
                @for (value, label) in options {
                    @let (value, label) = (value.as_ref(), printable(label.as_ref()));
                    option value=(value) selected[value == self.value()] { (label) }
                }
            }
        })
    }

    /// A checkbox. Read its value with [`PageContext::flag`].
    pub(crate) fn checkbox(self) -> Markup {
        let is_preset = self.visit.form.is_none() && self.initial == "true";
        html! {
            label.check {
                input type="checkbox" name=(self.name) value="true" checked[self.visit.flag(self.name) || is_preset]
                    required[self.is_required];
                span { (self.label) @if !self.hint.is_empty() { " " small { (self.hint) } } }
            }
        }
    }

    fn input(self, kind: &str, mode: Option<&str>, value: &str) -> Markup {
        self.labelled(html! {
            input id=(self.id()) type=(kind) name=(self.name) value=(value) inputmode=[mode] spellcheck="false"
                autocomplete=(if kind == "password" { "new-password" } else { "off" }) autocapitalize="none"
                placeholder=[self.placeholder] list=[self.suggestions] required[self.is_required]
                aria-describedby=[self.hint_id()];
        })
    }

    fn labelled(self, control: Markup) -> Markup {
        html! {
            div.field {
                label for=(self.id()) { (printable(self.label)) }
                (control)
                @if let Some(id) = self.hint_id() { small id=(id) { (printable(self.hint)) } }
            }
        }
    }

    fn value(self) -> &'a str {
        self.visit.exact(self.name).unwrap_or(self.initial)
    }

    fn id(self) -> String {
        format!("field-{}", self.name)
    }

    fn hint_id(self) -> Option<String> {
        (!self.hint.is_empty()).then(|| format!("hint-{}", self.name))
    }
}
