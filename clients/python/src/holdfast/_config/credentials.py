"""Loads a token and TLS settings, and follows the rotation of their files."""

import contextlib
import os
import re
import ssl
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from .._runtime.callbacks import warn
from .._runtime.native import new_mutex
from .._runtime.time import now
from ..errors import Invalid
from .input import SettingFile, clean, trim

_REREAD_SECONDS = 1.0
_RETRY_SECONDS = 10.0


class Contents(NamedTuple):
    """What the credential files contain. A file that is not set gives ""."""

    token: str
    ca: str
    cert_and_key: str

    def __repr__(self) -> str:
        return "<credentials>"


@dataclass(frozen=True)
class CredentialFiles:
    """Where the credentials come from. `context` replaces the TLS files."""

    token: SettingFile | None = None
    tls: bool = False
    context: ssl.SSLContext | None = None
    ca: SettingFile | None = None  # None selects the system's trust store
    cert_and_key: tuple[SettingFile, ...] = ()

    def read(self) -> Contents:
        """Read all files."""
        return Contents(
            _read_token(self.token) if self.token else "",
            self.ca.pem() if self.ca else "",
            "".join(file.pem() for file in self.cert_and_key),
        )

    def tls_context(self, contents: Contents) -> ssl.SSLContext | None:
        """Return the TLS settings for these contents, or None for plain HTTP."""
        if self.context or not self.tls:
            return self.context
        try:
            context = ssl.create_default_context(cadata=contents.ca or None)
        except ssl.SSLError as error:
            raise Invalid(f"{self.ca} has no usable certificate: {error}") from None
        # The strict default would refuse certificates that the CLI accepts.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if contents.cert_and_key:
            try:
                with _private_file(contents.cert_and_key) as path:
                    context.load_cert_chain(path)
            except OSError as error:
                names = " and ".join(map(str, self.cert_and_key))
                raise Invalid(
                    f"{names} are not a certificate and its key: {error}"
                ) from None
        return context


@dataclass(frozen=True, eq=False)
class Credentials:
    """One version of the credentials."""

    contents: Contents
    context: ssl.SSLContext | None

    def headers(self) -> list[tuple[str, str]]:
        """Return the HTTP headers that present the token."""
        token = self.contents.token
        return [("Authorization", f"Bearer {token}")] if token else []


class Rotation:
    """Chooses between the credentials in use and newer ones from the files.

    New credentials replace the old ones only when a server has accepted them,
    so a file that is wrong, or ahead of the server's policy, costs no lock.
    Only the client's own threads use it.
    """

    def __init__(self, files: CredentialFiles, contents: Contents) -> None:
        self._files = files
        self.accepted = Credentials(contents, files.tls_context(contents))
        self._newest = self.accepted
        self._reread_at = 0.0
        self._retry_at = 0.0
        self._reported = ""
        self._reading = new_mutex()

    def preferred(self) -> Credentials:
        """Return the credentials for the next call."""
        if now() >= self._reread_at:
            self._reread()
        return self._newest if now() >= self._retry_at else self.accepted

    def succeeded(self, used: Credentials) -> None:
        """Record that a server accepted the credentials."""
        if used is self._newest:
            self.accepted = used

    def failed(self, used: Credentials) -> None:
        """Record a failure, so that the next call uses the other credentials."""
        self._retry_at = now() + _RETRY_SECONDS if used is self._newest else 0.0

    def alternative(self, used: Credentials) -> Credentials | None:
        """Return other credentials to try at once after a rejection."""
        self._reread()
        return next((c for c in (self._newest, self.accepted) if c is not used), None)

    def _reread(self) -> None:
        with self._reading:
            self._read_files()

    def _read_files(self) -> None:
        self._reread_at = now() + _REREAD_SECONDS
        try:
            contents = self._files.read()
            if contents == self.accepted.contents:
                self._newest = self.accepted
            elif contents != self._newest.contents:
                self._newest = Credentials(contents, self._files.tls_context(contents))
                self._retry_at = 0.0
            self._reported = ""
        except Invalid as error:
            if str(error) != self._reported:
                self._reported = str(error)
                warn(f"{error}; the previous credentials stay in use")


def _read_token(file: SettingFile) -> str:
    """Return the only token of a file. Errors never show it."""
    lines = [line for line in map(trim, file.text().split("\n")) if line]
    lines = [line for line in lines if not line.startswith("#")]
    if len(lines) > 1:
        raise Invalid(f"{file} contains several tokens: want only your own")
    token = clean(clean(lines[0]).split(":", 1)[-1]) if lines else ""
    if not token:
        raise Invalid(f"{file} contains no token: want a line TOKEN or NAME:TOKEN")
    if not re.fullmatch("[!-~]+", token):
        raise Invalid(
            f"the token in {file} contains white space, "
            "a control character or a non-ASCII character"
        )
    return token


@contextlib.contextmanager
def _private_file(text: str) -> Iterator[str]:
    """Yield a path for `ssl`, which loads keys from files only.

    Where possible, the key stays in memory and needs no writable directory.
    """
    if hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("holdfast"), "w") as file:
            file.write(text)
            file.flush()
            yield f"/proc/self/fd/{file.fileno()}"
    else:
        with tempfile.TemporaryDirectory() as directory:
            path = os.path.join(directory, "client.pem")
            with open(path, "w") as file:
                file.write(text)
            yield path
