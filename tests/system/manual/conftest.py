"""The fixture that `pages.follows` asks for."""

import pytest
from manual.pages import Manual


@pytest.fixture
def manual(request, ottla, directory):
    manual, failed = Manual(request.param, ottla, directory), request.session.testsfailed
    yield manual
    assert request.session.testsfailed > failed or not any(manual.left.values()), manual.left
