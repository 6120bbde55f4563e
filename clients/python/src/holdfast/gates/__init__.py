"""Gates, which check fencing tokens atomically with each write.

They decide as the Go gates do, and can share a resource with them. Their
methods block, and accept a grant or a token's text. With a grant that is known
to be lost they raise `LockLost`; a token that the resource rejects raises
`Refused`. A gate's module is imported on first use.
"""

import importlib
from typing import TYPE_CHECKING

__all__ = [
    "FileGate",
    "HttpGate",
    "MySQLGate",
    "PostgresGate",
    "RedisGate",
    "S3Gate",
    "SQLiteGate",
]

if TYPE_CHECKING:
    from ._file import FileGate
    from ._http import HttpGate
    from ._mysql import MySQLGate
    from ._postgres import PostgresGate
    from ._redis import RedisGate
    from ._s3 import S3Gate
    from ._sqlite import SQLiteGate
else:

    def __getattr__(name: str) -> type:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        module = importlib.import_module(f"._{name[:-4].lower()}", __name__)
        return getattr(module, name)
