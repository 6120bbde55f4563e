"""Print the public names and arguments of the Python package, one fact per line.

The package must be on the module path. See surface_test.go for the comparison.
"""

import ast
import importlib
import inspect
import pkgutil
import textwrap
from collections.abc import Iterator
from types import ModuleType
from typing import Any

import holdfast

# Programs receive these from the client, so their constructors are private.
NOT_CONSTRUCTED = {"Block", "Gate", "Grant", "LockSet", "Member"}
# Special methods that programs do not use, or that exist only to raise an error.
PRIVATE_METHODS = {
    "__bool__",
    "__del__",
    "__init__",
    "__reduce__",
    "__repr__",
    "__str__",
    "__subclasshook__",
}


def is_ours(value: object) -> bool:
    """Report whether the package defines a class or function."""
    return str(getattr(value, "__module__", "")).partition(".")[0] == "holdfast"


def public_modules() -> Iterator[ModuleType]:
    """Yield the package and its modules without a leading underscore."""
    yield holdfast
    for module in pkgutil.walk_packages(holdfast.__path__, "holdfast."):
        if "._" not in module.name:
            yield importlib.import_module(module.name)


def exports(module: ModuleType) -> list[str]:
    """Return `__all__`, or else the public names that the module defines."""
    defined = [n for n, v in vars(module).items() if is_ours(v) and n[0] != "_"]
    return list(getattr(module, "__all__", defined))


def arguments(name: str, function: Any, bound: bool) -> Iterator[str]:
    """Describe how a function can be called. A bound one gets `self` implicitly."""
    parameters = list(inspect.signature(function).parameters.values())[bound:]
    for position, p in enumerate(parameters):
        if p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD):
            kind = "positional" if p.kind is p.VAR_POSITIONAL else "keyword"
            yield f"{name} takes further {kind} arguments"
            continue
        label = f"argument {position}"
        if p.kind is not p.KEYWORD_ONLY:
            yield f"{name} takes {label}"
        if p.kind is not p.POSITIONAL_ONLY:
            if p.kind is p.POSITIONAL_OR_KEYWORD:
                yield f"{name} takes {p.name} as {label}"
            label = p.name
            yield f"{name} takes {label} by keyword"
        if p.default is p.empty:
            yield f"{name} requires {label}"


def function_facts(name: str, function: Any, bound: bool) -> Iterator[str]:
    """Describe a function or method."""
    kind = "async function" if inspect.iscoroutinefunction(function) else "function"
    yield f"{name} {kind}"
    if not name.endswith("__"):  # the language fixes the arguments of special methods
        yield from arguments(name, function, bound)


def assigned_attributes(cls: type) -> Iterator[str]:
    """Yield the names that the methods of a class assign on `self`."""
    for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(cls)))):
        match node:
            case ast.Attribute(ast.Name("self"), attribute, ast.Store()):
                yield attribute


def member_facts(name: str, cls: type) -> Iterator[str]:
    """Describe the members of a class, including the inherited ones."""
    members: dict[str, Any] = {}
    for base in filter(is_ours, reversed(cls.__mro__)):
        members |= dict.fromkeys(assigned_attributes(base)) | dict(vars(base))
    for member, value in members.items():
        static = isinstance(value, staticmethod)
        function = getattr(value, "__func__", value)
        is_method = inspect.isfunction(function)
        special = is_method and member.startswith("__") and is_ours(function)
        if member in PRIVATE_METHODS or member.startswith("_") and not special:
            continue
        if not is_method:
            yield f"{name}.{member} attribute"
            if member == "kind" and isinstance(value, str):
                yield f"{name}.kind = {value}"
            continue
        yield from function_facts(f"{name}.{member}", function, not static)
        if static:
            yield f"{name}.{member} is static"
        if getattr(cls, "_is_protocol", False):  # programs implement it
            yield f"{name} requires method {member}"


def class_facts(name: str, cls: type[Any]) -> Iterator[str]:
    """Describe a class, its public bases and its constructor."""
    yield f"{name} class"
    for base in cls.__mro__[1:-1]:
        if base.__module__ == "builtins" or base.__name__ in holdfast.__all__:
            yield f"{name} extends {base.__name__}"
    if cls.__name__ not in NOT_CONSTRUCTED and is_ours(cls.__init__):
        yield from arguments(name, cls.__init__, True)
    yield from member_facts(name, cls)


def facts() -> Iterator[str]:
    """Describe the whole package."""
    for module in public_modules():
        yield f"{module.__name__} module"
        for export in exports(module):
            name, value = f"{module.__name__}.{export}", getattr(module, export)
            if inspect.isclass(value):
                yield from class_facts(name, value)
            elif inspect.isfunction(value):
                yield from function_facts(name, value, False)
            else:
                yield f"{name} attribute"


if __name__ == "__main__":
    print("\n".join(sorted(set(facts()))))
