"""Makes a session of SQLAlchemy read current rows, from the fenced connection."""

import collections
import contextlib
import importlib
from typing import Any

from ...errors import Invalid
from .adapter import IS_REPLICA

_REFRESH_BATCH = 500


def _library() -> Any:
    return importlib.import_module("sqlalchemy")


def bind_of(session: Any, engine: Any) -> Any:
    """Return the engine or connection to fence. `engine` is the gate's, or None."""
    binds = list(dict.fromkeys(getattr(session, "binds", {}).values()))
    default = _write_bind(session)
    for bind in (default, *binds):
        if bind and engine and bind.engine.pool is engine.pool:
            return bind
    # Before version 2.1, a session does not show its binds.
    if found := default or (binds[0] if len(binds) == 1 else not binds and engine):
        return found
    raise Invalid(
        "cannot tell which of the session's binds has the gate: give the gate "
        "one of the session's engines, or give the session a default bind"
    )


def is_routed(session: Any) -> bool:
    """Report whether the session has a get_bind method of its own."""
    return bool(session.get_bind.__module__ != "sqlalchemy.orm.session")


def _write_bind(session: Any) -> Any:
    if not is_routed(session):
        return session.bind
    sqlalchemy = _library()
    update = sqlalchemy.Table("holdfast_gate", sqlalchemy.MetaData()).update()
    with contextlib.suppress(Exception):  # it may know only the application's tables
        return session.get_bind(clause=update)
    with contextlib.suppress(sqlalchemy.exc.UnboundExecutionError):
        return session.get_bind()
    return None


def bypasses_fence(session: Any, fenced: Any, other: Any, engine: Any) -> bool:
    """Report whether a second connection leads to the fenced database or a replica."""
    is_replica = IS_REPLICA.get(other.dialect.name)
    if not is_replica or is_replica != IS_REPLICA.get(fenced.dialect.name):
        return False
    if other.engine.url in (fenced.engine.url, engine and engine.url):
        return True
    if is_routed(session):
        select = _library().select(1)
        with contextlib.suppress(Exception):  # it may insist on a mapper
            if session.get_bind(clause=select).engine is not fenced.engine:
                return True
    if other.engine.url.database != fenced.engine.url.database:
        return False
    return bool(other.exec_driver_sql(is_replica).scalar())


def refresh(session: Any) -> None:
    """Reload what the session's unchanged objects have loaded.

    Expiring them is not enough: neither asyncio code nor a detached object can
    load an attribute on access.
    """
    sqlalchemy, deleted = _library(), session.deleted
    loaded = []
    identities = collections.defaultdict(list)
    for instance in list(session.identity_map.values()):
        state = sqlalchemy.inspect(instance)
        names = state.dict.keys() & state.mapper.attrs.keys()
        if names and not state.modified and instance not in deleted:
            loaded.append((instance, state, names))
            identities[state.mapper].append(state.identity)
            session.expire(instance, names)
    with session.no_autoflush:
        for mapper, keys in identities.items():
            primary_key = sqlalchemy.tuple_(*mapper.primary_key)
            for start in range(0, len(keys), _REFRESH_BATCH):
                batch = primary_key.in_(keys[start:start + _REFRESH_BATCH])
                session.query(mapper).filter(batch).all()
        for instance, state, names in loaded:
            if missing := names - state.dict.keys():  # such as relationships
                try:
                    session.refresh(instance, missing)
                except sqlalchemy.exc.InvalidRequestError:  # its row was deleted
                    session.expire(instance)
