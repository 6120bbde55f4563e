"""The file gate among several users. Changing the user needs root."""

import os
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from support import PACKAGE, cli

OWNER, COLLEAGUE, STAFF = 61001, 61002, 61003
ACL = "system.posix_acl_access"

WRITER = """
import os, sys
from holdfast.gates import FileGate
path, token, user, *groups = sys.argv[1:]
os.umask(0o077)
os.setgroups([int(group) for group in groups])
os.setgid(int(user))
os.setuid(int(user))
FileGate(path).arm(token)
FileGate(path).write(token, "new")
"""


@pytest.fixture
def path():
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "ledger")
        file.touch()
        for each, mode in ((directory, 0o770), (file, 0o660)):
            os.chown(each, OWNER, STAFF)
            os.chmod(each, mode)
        cli("gate", "init", "--kind", "file", "--path", file, "--lock", "l")
        yield file


def write_as(path, number, *ids):
    token = f"{number}@{1:032x}.{1:016x}.x0.l"
    command = [sys.executable, "-c", WRITER, path, token, *map(str, ids)]
    subprocess.run(command, check=True, env={"PYTHONPATH": PACKAGE / "src"})
    status = path.stat()
    return status.st_uid, status.st_gid, status.st_mode & 0o777


def test_the_group_is_kept_or_gains_nothing(path, capfd):
    """A failure to set the owner also lost the group, and its rights went elsewhere."""
    assert write_as(path, 1, 0) == (OWNER, STAFF, 0o660)
    assert write_as(path, 2, COLLEAGUE, STAFF) == (COLLEAGUE, STAFF, 0o660)
    assert write_as(path, 3, OWNER) == (OWNER, OWNER, 0o600)
    assert capfd.readouterr().err.count("loses its group") == 1


def test_the_acl_is_kept(path):
    # The tag, rights and ID of: the owner, a user, the group, the mask, and others.
    entries = [(1, 6, -1), (2, 4, COLLEAGUE), (4, 0, -1), (16, 4, -1), (32, 0, -1)]
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *e) for e in entries)
    os.setxattr(path, ACL, acl)
    write_as(path, 1, 0)
    assert os.getxattr(path, ACL) == acl
