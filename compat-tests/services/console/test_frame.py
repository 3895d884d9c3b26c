"""What all pages share: the login, the menu, the refresh, the theme."""


from playwright.sync_api import expect
from stage import MARKUP, Tab


def test_login() -> None:
    """A link leads through the login to its page; after logging out the session is gone."""
    with Tab(None) as tab:
        tab.go("topics?q=a%2Fb")
        tab.audit("login")
        with tab.refused(401):
            tab.log_in(MARKUP, "wrong")
        tab.shows("Invalid username or password")
        tab.audit("login-refused")
        tab.log_in("reader", "reader-secret")
        expect(tab.page).to_have_url(tab.url + "topics?q=a%2Fb")
        tab.audit("topics-first")
        cookies = tab.context.cookies()
        assert [(cookie["httpOnly"], cookie["sameSite"]) for cookie in cookies] == [(True, "Strict")], cookies
        tab.page.get_by_role("button", name="Log out").press("Enter")
        tab.shows("Log in")
        tab.context.add_cookies(cookies)
        tab.go("topics")
        expect(tab.page.get_by_role("heading", name="Log in")).to_be_visible()
