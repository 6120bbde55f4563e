"""Reads settings and small files in the spellings that the CLI accepts."""

import inspect
import json
import os
import re
import textwrap
import unicodedata

from .._runtime.values import describe
from ..errors import Invalid

StrPath = str | os.PathLike[str]

MAX_PATH_CHARACTERS = 4096
_BOM = "\ufeff"
_SWAPPED_BOM = "\ufffe"  # begins UTF-16 of the other byte order
_QUOTES = ('""', "''", "\u201c\u201d", "\u2018\u2019")
_MAX_FILE_BYTES = 1 << 20
_VARIABLE = re.compile(r"\$(?:([A-Za-z_]\w*)|\{([A-Za-z_]\w*)\})")
_FIRST_DIRECTORY = re.compile(r"[/\\]*[^/\\]+[/\\]")
_EXPANDABLE = re.compile(r"(~|\$[A-Z_][A-Z0-9_]*|\$\{\w+\})[/\\]")
_FILE_NAME = re.compile(r"[^@=\n]*\.[A-Za-z]{2,4}")
_SECRET_ADVICE = "want the path of a file, not the secret itself"
_PEM_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----", re.S)


def is_blank(char: str) -> bool:
    """Report whether a character is white space or invisible formatting."""
    return char.isspace() or unicodedata.category(char) == "Cf"


def trim(text: str) -> str:
    """Remove blank characters from both ends."""
    return text.strip("".join(filter(is_blank, set(text))))


def clean(text: str) -> str:
    """Trim, and remove the enclosing quotes that env files leave."""
    text = trim(text)
    for quotes in _QUOTES:
        if text[:1] == quotes[0] and text.find(quotes[1], 1) == len(text) - 1:
            return trim(text[1:-1])
    return text


def has_quotes(text: str) -> bool:
    """Report whether text begins and ends with a quote, as env files leave it."""
    text = trim(text)
    return len(text) > 1 and text[0] + text[-1] in _QUOTES


def getenv(name: str) -> str:
    """Return a variable as written, or "" if it is blank.

    An env file can leave a byte order mark or a space in the variable's name.
    """
    value = os.environ.get(name)
    if value is None:
        value = next((v for k, v in os.environ.items() if trim(k) == name), "")
    return value if clean(value) else ""


def _may_be_secret(text: str) -> bool:
    """Report whether nothing shows that text is a path. Base64 has slashes too."""
    first = _FIRST_DIRECTORY.match(clean(text))
    return not (
        os.path.lexists(text)
        or (first and os.path.lexists(first[0]))
        or _EXPANDABLE.match(clean(text))
    )


def resolve_path(setting: str, written: StrPath) -> str:
    """Return an absolute path. Unless it exists as written, expand ~ and $NAME."""
    return _absolute(_expand_path(setting, written, secret=False))


def _absolute(path: str) -> str:
    return path if os.path.isabs(path) else os.path.join(os.getcwd(), path)


def _expand_path(setting: str, written: StrPath, secret: bool) -> str:
    if not isinstance(written, (str, os.PathLike)):
        raise Invalid(f"{setting} has the type {type(written).__name__}: want a path")

    def expand(match: re.Match[str]) -> str:
        if value := clean(getenv(match[1] or match[2])):
            return value
        if secret and _may_be_secret(match.string):
            raise Invalid(
                f"{setting} names no file, or has a variable that is not set: "
                + _SECRET_ADVICE
            )
        raise Invalid(f"{setting}: the variable {match[0]} is not set, or is empty")

    path = os.fspath(written)
    if len(path) > MAX_PATH_CHARACTERS:
        raise Invalid(
            f"{setting} is longer than {MAX_PATH_CHARACTERS} characters: want a path"
        )
    if not os.path.lexists(path):
        path = os.path.expanduser(_VARIABLE.sub(expand, clean(path)))
    if not path:
        raise Invalid(f"{setting} is empty: want a path")
    return path


class SettingFile:
    """A file that a setting names, and that may be replaced at any time.

    Errors do not show a path that may be a secret instead. Without `secret`, a name
    with an extension counts as a path.
    """

    def __init__(self, setting: str, path: StrPath, *, secret: bool = False) -> None:
        secret = secret or not _FILE_NAME.fullmatch(clean(str(path)))
        expanded = _expand_path(setting, path, secret)
        self._setting = setting
        self._path = _absolute(expanded)
        self._hidden = secret and _may_be_secret(expanded)
        self._pipe_content: bytes | None = None
        self._parsed: tuple[bytes, str] | None = None  # keepalives reread the file

    def __str__(self) -> str:
        return f"{self._setting} ({'not shown' if self._hidden else self._path})"

    def text(self) -> str:
        """Return the content, decoded from UTF-8 or UTF-16, with plain newlines."""
        return self._decode(self._read())

    def pem(self) -> str:
        """Return the PEM blocks in canonical form. A damaged one is an error."""
        data, parsed = self._read(), self._parsed
        if parsed is None or parsed[0] != data:
            self._parsed = parsed = data, self._canonical_pem(data)
        return parsed[1]

    def _decode(self, data: bytes) -> str:
        # A comment in another encoding does no harm, so its bytes are replaced.
        text = data.decode(json.detect_encoding(data), errors="replace")
        if "\0" in text or _SWAPPED_BOM in text:
            raise Invalid(f"{self} is binary, or mixes encodings: save it as UTF-8")
        return re.sub("\r\n?", "\n", text).replace(_BOM, "")

    def _canonical_pem(self, data: bytes) -> str:
        # After UTF-16, a plain block would become garbage, and be overlooked.
        if b"\0" in data and b"-----BEGIN" in data:
            raise Invalid(f"{self} mixes encodings: save it as UTF-8")
        if data[:1] == b"\x30" and data[1:2] > b"\x80":
            raise Invalid(f"{self} is binary DER or PKCS #12, and not in PEM format")
        text = re.sub(r"(?m)^[ \t]*#.*", "", self._decode(data))
        if re.search("-----(BEG|END)", _PEM_BLOCK.sub("", text)):
            raise Invalid(f"{self} has a PEM block without its BEGIN or END line")
        lines = []
        for kind, body in _PEM_BLOCK.findall(text):
            if "ENCRYPTED" in kind or "ENCRYPTED" in body:
                raise Invalid(f"{self} is encrypted: remove the passphrase")
            body = re.sub(r"\s|\\[nr]", "", body)
            if not body.isascii():
                raise Invalid(f"{self} has a PEM block that is not valid base64")
            lines += [f"-----BEGIN {kind}-----", *textwrap.wrap(body, 64)]
            lines.append(f"-----END {kind}-----")
        if not lines:
            raise Invalid(f"{self} is empty or not in PEM format")
        return "\n".join(lines) + "\n"

    def _read(self) -> bytes:
        if self._pipe_content is not None:
            return self._pipe_content
        try:
            with open(self._path, "rb") as file:
                data = file.read(_MAX_FILE_BYTES + 1)
        except (OSError, ValueError) as error:
            cause = getattr(error, "strerror", error)
            advice = f": {_SECRET_ADVICE}" if self._hidden else ""
            raise Invalid(f"{self} cannot be read: {cause}{advice}") from None
        if len(data) > _MAX_FILE_BYTES:
            raise Invalid(f"{self} is longer than {_MAX_FILE_BYTES} bytes")
        if not os.path.isfile(self._path):
            self._pipe_content = data  # a second read would block or find nothing
        return data


def check_function(name: str, function: object) -> None:
    """Raise `Invalid` unless calling `function` runs its body."""
    if not callable(function):
        raise Invalid(f"{name} is {describe(function)}: want a function")
    if inspect.iscoroutinefunction(function):
        raise Invalid(f"{name} is async and would not be awaited: want a plain def")
