"""Earlier releases, from the script that provides them to every language."""

import functools
import subprocess
from pathlib import Path

_SCRIPT = Path(__file__).resolve().parents[3] / "internal/compat/release"


@functools.cache
def _ask(*args):
    return subprocess.check_output([_SCRIPT, *args], text=True).strip()


def since(first):
    """Return the commits of a release and all later ones."""
    return _ask("list", first).split()


def tree(commit):
    """Return a release's files. All tests share them, so none may change them."""
    return Path(_ask("tree", commit))


def binary(commit):
    return Path(_ask("binary", commit))
