"""Makes a failed `assert` in the shared code of this suite show its values."""

import pytest

pytest.register_assert_rewrite("v2_common", "v3_api")
