"""The pages of users, roles and ACLs."""


from harness.waiting import until
from harness.web import Web, basic
from playwright.sync_api import expect
from stage import MARKUP, Tab, site

SECRET = "typed-into-the-page"


def _logs_in(user: str, secret: str) -> bool:
    return Web(site().url("registry", 2), basic(user, secret)).get("/subjects").status != 401


def test_users_and_roles() -> None:
    """A user is created, gets a role that is made from a preset, loses it, and is deleted."""
    user, role = f"u{MARKUP}", f"r/..{MARKUP}"
    with Tab() as tab:
        tab.go("users")
        tab.press("Create user")
        tab.fill({"Username": user, "Password": SECRET, "Confirm password": "other"})
        with tab.refused(400):
            tab.press("Create")
        tab.shows("The passwords do not match")
        assert SECRET not in tab.page.content()
        tab.audit("user-new")
        tab.fill({"Password": SECRET, "Confirm password": SECRET})
        tab.press("Create")
        tab.shows(f"Created user {user}", "SCRAM-SHA-512", "No ACLs apply")
        tab.press("Set password")
        tab.fill({"Password": SECRET + "2", "Confirm password": SECRET + "2"})
        tab.audit("user-password")
        tab.press("Save")
        tab.shows("Password set for")
        until("the new password", lambda: _logs_in(user, SECRET + "2"))
        assert not _logs_in(user, SECRET)
        _create_role(tab, role, user)
        tab.press(f"User:{user}")
        tab.shows(f"topics with prefix {MARKUP}", f"Role:{role}")
        tab.audit("user")
        tab.go("users")
        expect(tab.row(user)).to_contain_text(role)
        tab.audit("users")
        tab.press(user)
        tab.press("Delete")
        tab.page.get_by_label("Also remove the user's 0 ACLs and 1 role membership").check()
        tab.audit("user-delete")
        tab.press("Delete user")
        tab.shows("Deleted user")
        expect(tab.row(user)).to_have_count(0)
        _delete_role(tab, role)
    assert not any(SECRET in node.log.read_text() for node in site().nodes)


def _create_role(tab: Tab, role: str, user: str) -> None:
    tab.go("roles")
    tab.press("Create role")
    tab.fill({"Name": role})
    tab.page.get_by_role("radio", name="writer").check()
    with tab.refused(400):
        tab.press("Create")
    tab.shows("The writer preset requires a prefix")
    tab.fill({"Prefix": MARKUP})
    tab.audit("role-new")
    tab.press("Create")
    tab.shows("Created role", "No members", "write, describe")
    for member, principal in ((f"Group:{MARKUP}", f"Group:{MARKUP}"), (user, f"User:{user}")):
        tab.fill({"New member": member})
        tab.press("Assign")
        tab.shows(f"Assigned role {role} to {principal}")
    tab.shows("2 members", "clients have no groups until")
    tab.audit("role")


def _delete_role(tab: Tab, role: str) -> None:
    tab.go("roles")
    expect(tab.row(role)).to_contain_text(f"Group:{MARKUP}")
    tab.audit("roles")
    tab.press(role)
    tab.row("Group:").get_by_role("link", name="Remove").press("Enter")
    tab.press("Remove member")
    tab.shows(f"Removed Group:{MARKUP} from role", "No members")
    tab.press("Delete")
    tab.audit("role-delete")
    tab.press("Delete role")
    tab.shows("Deleted role")
    expect(tab.row(role)).to_have_count(0)


def test_acl_pages() -> None:
    """ACLs are added, found and removed one operation at a time. A reader gets no buttons."""
    principal = f"User:a{MARKUP}"
    with Tab() as tab:
        tab.go("acls")
        tab.press("Add ACLs")
        tab.fill({"Principal": principal, "Permission": "DENY", "Resource type": "GROUP", "Resource name": MARKUP,
                  "Host": "10.0.0.0/8"})
        for operation in ("read", "write", "delete"):
            tab.page.get_by_label(operation, exact=True).check()
        with tab.refused(400):
            tab.press("Add")
        tab.shows("Operation write does not apply to a group")
        tab.audit("acl-new")
        tab.page.get_by_label("write", exact=True).uncheck()
        tab.press("Add")
        tab.shows("Added 2 ACLs", f"group {MARKUP}", "denied read, delete", "from 10.0.0.0/8")
        expect(tab.row("User:reader")).to_have_count(0)
        tab.press("Remove")
        tab.page.get_by_label("delete", exact=True).uncheck()
        tab.audit("acl-remove")
        tab.press("Remove ACLs")
        tab.shows("Removed 1 ACL", "denied delete")
        tab.audit("acls")
        tab.row(principal).get_by_role("link", name="Remove").press("Enter")
        tab.press("Remove ACLs")
        tab.shows("Removed 1 ACL")
        expect(tab.row(principal)).to_have_count(0)
    seen = site().web("console", 2, "reader").get("/acls").body.decode()
    assert "User:reader" in seen and "Remove" not in seen and "Add ACLs" not in seen
