//! Login and logout: the only pages available to unauthenticated visitors.
//!
//! Invariant: after a login, the browser is redirected only to a path within the console.

use maud::{Markup, html};

use crate::kit::forms::read_form;
use crate::kit::frame::{document, see_other};
use crate::kit::parts::{Tone, banner, logo};
use crate::kit::{Link, UPDATES};
use ottla_web::{Method, SiteRequest, Visitor, WebError, WebResponse};

/// Sized for a token, which is the largest value that the form accepts.
const FORM_BYTES_MAX: usize = 64 << 10;
/// The path to open after login must fit into a cookie.
const NEXT_BYTES_MAX: usize = 1024;

pub(crate) fn has_route(request: &SiteRequest) -> bool {
    matches!(&request.path[..], [name] if ["login", "logout", "oidc-login", "oidc"].contains(&name.as_str()))
}

pub(crate) async fn respond(mut request: SiteRequest) -> WebResponse {
    let next = safe_redirect_path(request.query.get("next").unwrap_or_default());
    let there = format!("{}{next}", request.caller.root);
    let outcome = match (request.method.as_str(), request.path[0].as_str()) {
        ("GET", "login") if request.caller.caller.is_some() => Ok(see_other(&there)),
        ("GET", "login") => Ok(page(&request, &next, "", None)),
        ("POST", "login") => return log_in(&mut request, &next).await,
        ("POST", "logout") => {
            let (cookie, of_provider) = request.caller.log_out().await;
            // The console's content security policy forbids forms that lead to another site, even through a redirect.
            let response = of_provider.map_or_else(|| see_other(&there), |url| leave(&request, &url, "Log out"));
            Ok(response.with_header("set-cookie", &cookie))
        }
        // The identity provider redirects the browser here after a logout.
        ("GET", "oidc") if request.query.pairs().next().is_none() => Ok(go_on(&request, "")),
        ("GET", "oidc-login") => {
            let left = request.caller.start_oidc_login(&next).await;
            left.map(|(url, cookie)| see_other(&url).with_header("set-cookie", &cookie))
        }
        ("GET", "oidc") => Visitor::finish_oidc_login(&request).await.map(|(cookie, next)| {
            let spent = request.caller.set_cookie("login", "");
            go_on(&request, &safe_redirect_path(&next))
                .with_header("set-cookie", &cookie)
                .with_header("set-cookie", &spent)
        }),
        _ => Err(WebError::new(405, "HTTP 405 Method Not Allowed")),
    };
    outcome.unwrap_or_else(|refused| page(&request, &next, "", Some(&refused)))
}

/// Responds to an unauthenticated request for a page that requires a login.
pub(crate) fn require_login(request: &SiteRequest) -> WebResponse {
    let is_get = request.method == Method::GET;
    let next = if is_get { Link::from_request("", request).to_string() } else { String::new() };
    let is_page = request.header("accept").is_some_and(|types| types.contains("text/html") && !types.contains(UPDATES));
    match (request.caller.is_cross_site, is_page) {
        (true, _) => go_on(request, &next),
        (_, true) if is_get => see_other(&Link::new(&request.caller.root, &["login"]).with("next", next).to_string()),
        _ => page(request, &safe_redirect_path(&next), "", Some(&WebError::new(401, "Log in to continue"))),
    }
}

async fn log_in(request: &mut SiteRequest, next: &str) -> WebResponse {
    let form = match read_form(request, FORM_BYTES_MAX).await {
        Ok(form) => form,
        Err(refused) => return page(request, next, "", Some(&refused)),
    };
    let visitor = &request.caller;
    let user = form.get("username").unwrap_or_default().trim();
    let (begun, why) = match form.get("token") {
        Some(token) => (visitor.log_in_by_token(token.trim()).await, "Invalid or expired token"),
        None => {
            let begun = visitor.log_in(user, form.get("password").unwrap_or_default()).await;
            (begun, "Invalid username or password")
        }
    };
    match begun {
        Ok(cookie) => see_other(&format!("{}{next}", visitor.root)).with_header("set-cookie", &cookie),
        Err(_) => page(request, next, user, Some(&WebError::new(401, why))),
    }
}

/// A page that immediately navigates to `path`. An HTTP redirect would still count as a cross-site request, so the
/// browser would send no cookie.
fn go_on(request: &SiteRequest, path: &str) -> WebResponse {
    leave(request, &format!("{}{path}", request.caller.root), "Open the console")
}

fn leave(request: &SiteRequest, there: &str, label: &str) -> WebResponse {
    let head = html! { meta http-equiv="refresh" content={ "0;url=" (there) }; };
    document(request, "Ottla", head, html! { main.gate { h1.unseen { "Ottla" } a href=(there) { (label) } } })
}

fn page(request: &SiteRequest, next: &str, user: &str, refused: Option<&WebError>) -> WebResponse {
    let ways = request.caller.login_methods();
    let root = &request.caller.root;
    let to = |path: &str| Link::new(root, &[path]).with("next", next);
    let body: Markup = html! {
        main.gate { div.card {
            div.brand { (logo()) "Ottla" }
            h1 { "Log in" }
            @if let Some(refused) = refused { (banner(Tone::Bad, &refused.message, html! {})) }
            @if ways.by_provider {
                a.button.primary href=(to("oidc-login")) { "Continue with single sign-on" }
            }
            @if ways.by_password {
                form.stack method="post" action=(to("login")) {
                    label.field { "Username" input name="username" value=(user) autocomplete="username"
                        autocapitalize="none" required autofocus[!ways.by_provider]; }
                    label.field { "Password"
                        input type="password" name="password" autocomplete="current-password" required; }
                    button.primary[!ways.by_provider] { "Log in" }
                }
            }
            @if ways.by_token && !ways.by_provider {
                details open[!ways.by_password] {
                    summary { "Use a token" }
                    form.stack method="post" action=(to("login")) {
                        label.field { "Token" input type="password" name="token" autocomplete="off" required; }
                        button { "Log in with token" }
                    }
                }
            }
            @if ways.by_password || ways.by_token {
                p.muted { "Log in with your Kafka credentials. Your Kafka permissions also apply in the console." }
            } @else {
                p { "To log in, open this page over HTTPS. If it already uses HTTPS, install a client certificate in \
                    your browser. The console does not support Kerberos." }
            }
        } }
    };
    document(request, "Log in · Ottla", html! {}, body).with_status(refused.map_or(200, |refused| refused.status))
}

/// Returns `next` if it is a path under the console's root in the format that [`Link`] produces, and otherwise the path
/// of the overview.
fn safe_redirect_path(next: &str) -> String {
    let path = next.split('?').next().unwrap_or_default();
    let is_plain = next.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._~%/?&=".contains(&byte));
    let leaves = |segment: &str| segment.to_ascii_lowercase().replace("%2e", ".").trim_matches('.').is_empty();
    let is_own = is_plain && next.len() <= NEXT_BYTES_MAX && !path.split('/').any(leaves);
    if is_own { next.to_owned() } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leads_nowhere_but_into_the_console() {
        for own in ["topics", "topics/a.b/records?from=0&q=..%2F"] {
            assert_eq!(safe_redirect_path(own), own);
        }
        for foreign in ["//a.example", "/a", "https://a.example", "../admin", "a/%2E%2e/b", "\\\\a", "a\r\nb: c"] {
            assert_eq!(safe_redirect_path(foreign), "", "{foreign}");
        }
    }
}
