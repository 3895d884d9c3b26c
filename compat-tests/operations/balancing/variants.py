"""The fleets on which a case runs.

By default a case runs on a plain fleet, and with `--full` also as `secured_CASE` on a fleet with TLS, SCRAM, ACLs and
separate controllers. The decorators choose otherwise.
"""

import pytest

PLAIN = pytest.param(False, id="plain", marks=pytest.mark.case_name("{}"))
SECURED_NAME = pytest.mark.case_name("secured_{}")
DEFAULT = [PLAIN, pytest.param(True, id="secured", marks=[SECURED_NAME, pytest.mark.full])]

always_both = pytest.mark.parametrize("is_secured", [PLAIN, pytest.param(True, id="secured", marks=SECURED_NAME)])
plain_only = pytest.mark.parametrize("is_secured", [PLAIN])
secured_only = pytest.mark.parametrize("is_secured", [pytest.param(True, marks=pytest.mark.case_name("{}"))])
