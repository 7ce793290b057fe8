"""Generates the type stub `client/commands/methods.pyi` from the command classes.

After changing a command, run this from the checkout: `scripts/generate client-types`.
"""

import ast
import copy
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

COMMANDS = Path(__file__).parents[3] / "client" / "commands"
TARGET = COMMANDS / "methods.pyi"
FLAVOURS = {"Blocking": "{}", "Async": "{}", "Queued": "Queued[{}]"}
"""Maps each class name prefix to the format of its methods' return type."""

NAMESPACES = {
    "json": "JsonCommands",
    "ft": "SearchCommands",
    "bf": "BloomCommands",
    "cf": "CuckooCommands",
    "cms": "CountMinCommands",
    "topk": "TopKCommands",
    "tdigest": "TDigestCommands",
    "vset": "VectorSetCommands",
}
"""The families that are reached through a method, such as `client.json()`, by the name of that method."""

HEADER = '''"""All methods by kind of client, for type checkers. Made by scripts/generate client-types."""
'''


def _families(importer: str = "methods") -> Iterator[tuple[str, ast.Module]]:
    imports = ast.parse((COMMANDS / f"{importer}.py").read_text())
    for node in sorted(ast.walk(imports), key=lambda node: getattr(node, "module", None) or ""):
        if isinstance(node, ast.ImportFrom) and node.module and ".commands." in node.module:
            name = node.module.rpartition(".")[2]
            if name == "namespaces":
                yield from _families(name)
            else:
                yield node.module, ast.parse((COMMANDS / f"{name}.py").read_text())


def _namespace_methods(flavour: str) -> Iterator[str]:
    """Render the methods that return a family of commands."""
    for method in ast.walk(ast.parse((COMMANDS / "methods.py").read_text())):
        if isinstance(method, ast.FunctionDef) and not method.name.startswith("_"):
            method.returns = ast.parse(f"_{flavour}{NAMESPACES[method.name]}[V]", mode="eval").body
            method.body = method.body[:1]
            yield "".join(f"    {line}\n" for line in ast.unparse(method).splitlines())


def _import_sources(module_name: str, module: ast.Module) -> dict[str, str]:
    """Map each name that a command module's annotations may use to the module to import it from."""
    found: dict[str, str] = {}
    for node in module.body:
        if isinstance(node, ast.ImportFrom) and node.module:
            found |= {alias.name: node.module for alias in node.names}
        elif isinstance(node, ast.TypeAlias):
            found[node.name.id] = module_name
        elif isinstance(node, (ast.Assign, ast.AnnAssign)):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            found |= {target.id: module_name for target in targets if isinstance(target, ast.Name)}
    return found


def _render_signature(method: ast.FunctionDef, flavour: str, *, overloaded: bool, documented: bool) -> str:
    """Render one method signature for the given client flavour."""
    one = copy.deepcopy(method)
    one.decorator_list = []
    assert isinstance(one.returns, ast.Subscript), f"{one.name} must be annotated as returning Request[...]"
    one.returns = ast.parse(FLAVOURS[flavour].format(ast.unparse(one.returns.slice)), mode="eval").body
    docstring = ast.get_docstring(method, clean=False) if documented else None
    one.body = [ast.Expr(ast.Constant(docstring))] if docstring else [ast.Expr(ast.Constant(...))]
    text = ast.unparse(one)
    text = f"async {text}" if flavour == "Async" else text
    return ("@overload\n" if overloaded else "") + text


def _methods(family: ast.ClassDef, flavour: str) -> Iterator[str]:
    signatures: dict[str, list[ast.FunctionDef]] = {}
    for method in family.body:
        if not isinstance(method, ast.FunctionDef):
            continue
        decorators = {ast.unparse(node) for node in method.decorator_list}
        if "overload" in decorators:
            signatures.setdefault(method.name, []).append(method)
            continue
        if "command" not in decorators:
            continue
        variants = signatures.pop(method.name, [method])
        for variant in variants:
            documented_variant = copy.deepcopy(variant)
            documented_variant.body = method.body
            yield _render_signature(
                documented_variant, flavour, overloaded=len(variants) > 1, documented=variant is variants[0]
            )


def source() -> str:
    """Return the unformatted contents of `methods.pyi`."""
    origins = {"Queued": "pycluster.client.pipelines.queue", "overload": "typing"}
    classes, bases = [], []
    for module_name, module in _families():
        origins |= _import_sources(module_name, module)
        for family in module.body:
            if isinstance(family, ast.ClassDef):
                bases.append(family.name)
                for flavour in FLAVOURS:
                    body = "\n".join(_methods(family, flavour))
                    indented = "\n".join(f"    {line}" for line in body.splitlines())
                    classes.append(f"class _{flavour}{family.name}[V: (bytes, str)]:\n{indented}\n")
    for flavour in FLAVOURS:
        base_list = ", ".join(f"_{flavour}{base}[V]" for base in bases if base not in NAMESPACES.values())
        classes.append(
            f"class {flavour}Commands[V: (bytes, str)]({base_list}):\n    scripts: dict[str, Argument]\n"
            + "".join(_namespace_methods(flavour))
        )
    text = "\n".join(classes)
    used = {node.id for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Name)}
    lines = [f"from {origins[name]} import {name}" for name in sorted(used & origins.keys())]
    return "\n".join([HEADER, *lines, "", text])


def format_with_ruff(text: str) -> str:
    """Sort the imports and format the text with ruff."""
    for ruff_args in (("check", "--fix", "--select", "I,PYI", "--quiet"), ("format",)):
        command = [sys.executable, "-m", "ruff", *ruff_args, "--stdin-filename", str(TARGET), "-"]
        done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
        text = done.stdout or text
    return text


if __name__ == "__main__":
    TARGET.write_text(format_with_ruff(source()))
