"""The test double renews a key that is still asked for, as the real services do."""

import pytest

import holdfast
import holdfast.testing

DAY = 86_400


@pytest.fixture
def run_on(monkeypatch):
    """Return a function that asks for a yearly key on a day, and says if it ran."""

    def run(day, **options):
        monkeypatch.setattr("holdfast._memory.now", lambda: day * DAY)
        return client.run_once_for("report", "2027", id, **options)

    with holdfast.testing.Service().client(ttl=3600) as client:
        yield run


@pytest.mark.parametrize("options", [{}, {"remember": 45 * DAY}])
def test_a_key_that_is_asked_for_daily_runs_once(run_on, options):
    """It was forgotten after 45 days, and ran nine times in its year."""
    assert [day for day in range(365) if run_on(day, **options)] == [0]


@pytest.mark.parametrize(
    "refused_on, forgotten_on", [(22, 45), (22.5, 67.5), (44, 89)]
)
def test_only_a_request_in_the_second_half_renews(run_on, refused_on, forgotten_on):
    assert run_on(0) and not run_on(refused_on)
    assert not run_on(forgotten_on - 0.5, remember=DAY)  # which renews nothing
    assert run_on(forgotten_on)


def test_any_other_remember_is_a_window(run_on):
    ran = [day for day in range(100) if run_on(day, remember=44 * DAY)]
    assert ran == [0, 44, 88]
    assert not run_on(120) and run_on(132)
