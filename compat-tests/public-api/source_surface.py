"""The interfaces that the binary cannot list: routes, environment variables, scripts, and the Python and npm APIs."""

import ast
import os
import re
from collections.abc import Iterator
from pathlib import Path

# Matches the rows of all route tables: `GET "/path"`, `"GET" "/path"` and `"GET", "/path"`.
ROUTE = r'\b(GET|POST|PUT|PATCH|DELETE)"?,? +(?:"" \| )?"(/[^"]*|)"'
ROUTE_TABLES = [
    ("registry", "registry/routes.rs", ""),
    ("rest", "rest/v2/routes.rs", ""),
    ("rest", "rest/v3/mod.rs", "/v3/clusters"),
    ("console", "console/pages/**/*.rs", ""),
    ("faults", "dev/routes.rs", ""),
]
VARIABLE = (
    r'(?<!value_name = )(?<!env!\()"((?:OTTLA|KAFKA|AWS|AZURE|GOOGLE|XDG|KUBERNETES|_?JAVA|JDK)_[A-Z0-9_]*'
    r'|CLUSTER_ID|EXTRA_ARGS|NO_COLOR|(?:https?|no)_proxy)"'
)


def declared(root: Path) -> Iterator[str]:
    yield from _routes(root / "src")
    yield from _variables(root / "src")
    yield from _scripts(root)
    yield from _python(root / "scripts/packaging/python/ottla")
    yield from _npm(root / "scripts/packaging/npm")


def _production(src: Path, pattern: str) -> str:
    """The Rust code of the matching files, without tests, build scripts and comments."""
    files = [it for it in src.glob(pattern) if not re.search(r"test|\bbuild\.rs", str(it.relative_to(src)))]
    code = "\n".join(re.split(r"#\[cfg\(test\)\]\n.*mod \w+ \{", file.read_text())[0] for file in files)
    return re.sub(r"(?m)^ *//.*", "", code)


def _routes(src: Path) -> Iterator[str]:
    for service, pattern, prefix in ROUTE_TABLES:
        for method, path in re.findall(ROUTE, _production(src, pattern)):
            yield f"route {service} {method} {prefix + re.sub(r'{[^}]*}', '{}', path) or '/'}"
    health = _production(src, "monitoring/*.rs")
    # Earlier releases have the second form.
    found = re.findall(r'method: "(\w+)", path: "(.*?)"', health)
    for method, path in found + [row[::-1] for row in re.findall(r'\.route\("(.*?)", (\w+)\(', health)]:
        yield f"route metrics {method.upper()} {path}"
    for method, path in re.findall(r'\("(GET|POST)", "([\w-]+)"\)', _production(src, "console/login.rs")):
        yield f"route console {method} /{path}"
    for method in re.findall(r'\("(\w+)", (?:\[] \| )?\["faults"]\)', _production(src, "dev/routes.rs")):
        yield f"route faults {method} /faults"
    for arm in re.findall(r'(?m)^ +"[\w-]+" =>|matches!\(action, .*', _production(src, "dev/routes.rs")):
        yield from (f"route faults POST /faults/{name}" for name in re.findall(r'"(.*?)"', arm))


def _variables(src: Path) -> Iterator[str]:
    names = set(re.findall(VARIABLE, _production(src, "**/*.rs"))) - {"KAFKA_STORAGE_ERROR"}  # an error code
    names |= {f"KAFKA_{it}" for it in re.findall(r'(?m)^    "([A-Z_]+)",', _production(src, "config/bitnami.rs"))}
    yield from (f"variable {name}{'*' * name.endswith('_')}" for name in names)


def _scripts(root: Path) -> Iterator[str]:
    for pattern in ("scripts/*", "docker/*", "docker/bin/*", "docker/*-docker/*"):
        for file in root.glob(pattern):
            if file.is_file() and os.access(file, os.X_OK):
                name = str(file.relative_to(root))
                yield f"script {name}"
                for usage in re.findall(rf"(?m)^#? +{re.escape(name)}((?: \S+)+)", file.read_text()):
                    yield from (f"script {name} {flag}" for flag in re.findall(r"--[\w-]+", usage))
                for arm in re.findall(r"(?m)^ +(--[\w| -]+)\)", file.read_text()):
                    yield from (f"script-option {name} {flag}" for flag in re.findall(r"--[\w-]+", arm))
    for file in (root / "compat-tests" / "bench").glob("*.py"):
        flags = re.findall(r'add_argument\(\s*"(--[\w-]+)', file.read_text())
        yield from (f"script-option scripts/bench {flag}" for flag in flags)


def _python(package: Path) -> Iterator[str]:
    for line in ast.parse((package / "__init__.py").read_text()).body:
        if isinstance(line, ast.ImportFrom) and line.level == 1:
            for node in ast.parse((package / f"{line.module}.py").read_text()).body:
                if getattr(node, "name", None) in [it.name for it in line.names]:
                    yield from _definition("python ottla", node)
    fixtures = re.findall(r"@pytest\.fixture.*\ndef (\w+)", (package / "pytest_plugin.py").read_text())
    yield from (f"python fixture {name}" for name in fixtures)


def _definition(owner: str, node: ast.AST) -> Iterator[str]:
    if isinstance(node, ast.ClassDef):
        yield f"{owner}.{node.name}"
        for member in node.body:
            yield from _definition(f"{owner}.{node.name}", member)
    elif isinstance(node, ast.AnnAssign) and not ast.unparse(node.target).startswith("_"):
        yield f"{owner}.{ast.unparse(node.target)}"
    elif isinstance(node, ast.FunctionDef) and node.name == "__init__":
        yield from (f"{owner}.{name}" for name in re.findall(r"(?m)^ +self\.([a-z]\w*)(?::| =)", ast.unparse(node)))
    elif isinstance(node, ast.FunctionDef) and not re.match("_[a-z]", node.name):
        name, it = f"{owner}.{node.name}", node.args
        positional = [argument.arg for argument in it.args if argument.arg != "self"]
        required = positional[: len(positional) - len(it.defaults)]
        required += [argument.arg for argument, default in zip(it.kwonlyargs, it.kw_defaults) if default is None]
        # A new required parameter changes this line; a new optional one only adds a line.
        yield f"{name}({', '.join(required)})"
        yield from (f"{name} parameter {at} {arg}" for at, arg in enumerate(positional, 1) if arg not in required)
        yield from (f"{name} keyword {argument.arg}" for argument in it.kwonlyargs)
        if it.vararg:
            yield f"{name} parameter *"


def _npm(package: Path) -> Iterator[str]:
    """Reads the declarations; scripts/lint checks the JavaScript against them."""
    owner = ""
    for line in re.sub(r"(?s)/\*.*?\*/", "", (package / "index.d.ts").read_text()).splitlines():
        if export := re.match(r"export \w+ (\w+)", line):
            owner = export[1]
            yield f"npm {line.removeprefix('export ').rstrip(' {};')}"
        elif line.startswith("  ") and line.strip():
            # The members of an inline options type get their own lines, so that it can grow.
            member = line.strip(" ;").removeprefix("readonly ")
            yield f"npm {owner}.{re.sub(r'{.*?}', '{}', member)}"
            for options in re.findall(r"{ (.*?) }", member):
                yield from (f"npm {owner}.{member.split('(')[0]} option {it}" for it in options.split("; "))
    for names in re.findall(r"module\.exports = {(.*?)}", (package / "index.js").read_text(), re.S):
        yield from (f"npm export {name}" for name in re.findall(r"\w+", names))
