"""Seeded `.proto` files that protoc accepts, with their statements in any order. They import files/options.proto."""

import random

KEYS = "int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 bool string".split()
SCALARS = [*KEYS, "bytes", "float", "double"]
STRINGS = ['""', "'a\"b'", '"Größe 日本"', r'"\t\\\x41\101"', '"a" "b"', '"/* } */"']
FLOATS = ["0", "-1.50", "1e+20", "2.5E-7", ".125", "0x10"]
DEFAULTS = {"bool": ["true", "false"], "string": STRINGS, "bytes": [*STRINGS, r'"\xfe\0"'], "float": [*FLOATS, "inf"],
            "double": [*FLOATS, "-inf"]}
GAPS = ["\n", " ", "\r\n", "\n// é; }\n", " /* { */ ", "\n\t"]


class Generator:
    """One file."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.is_proto3 = self.chance(0.6)
        self.package = self.random.choice(["", f"p{seed}", f"made.v{seed}.inner"])
        self.count = 0
        self.types = [".google.protobuf.Timestamp", "made.options.Rule"]
        self.messages: list[str] = []

    def file(self) -> str:
        """The text."""
        scope = f".{self.package}" if self.package else ""
        parts = [self.enum(scope) for _ in self.some(2)] + [self.message(scope, 0) for _ in range(1 + self.up_to(3))]
        parts += [self.service() for _ in self.some(1)]
        parts += ['import "options.proto";', 'import "google/protobuf/timestamp.proto";']
        parts += [f"package {self.package};"] if self.package else []
        parts += self.statements(f"java_package = {self.string()}", "optimize_for = CODE_SIZE",
                                 f"(made.options.owner) = {self.string()}", "cc_enable_arenas = false")
        return f"syntax = 'proto{3 if self.is_proto3 else 2}';{self.shuffled(parts)}"

    def message(self, scope: str, depth: int) -> str:
        name = self.name("Message")
        self.types.append(f"{scope}.{name}")
        self.messages.append(f"{scope}.{name}")
        return f"message {name} {self.body(f'{scope}.{name}', depth)}"

    def body(self, scope: str, depth: int) -> str:
        numbers = self.random.sample(range(1, 300), 40)
        parts = [self.message(scope, depth + 1) for _ in self.some(2 if depth < 3 else 0)]
        parts += [self.enum(scope) for _ in self.some(1)]
        parts += [self.field(scope, numbers.pop(), depth) for _ in self.some(6)]
        for _ in self.some(2):
            members = [self.plain("", scope, numbers.pop()) for _ in range(1 + self.up_to(2))]
            members += self.statements("(made.options.needed) = true")
            parts.append(f"oneof {self.name('one_of')} {{{self.shuffled(members)}}}")
        parts += self.chosen("reserved 400, 310 to 320;", "reserved 'gone', \"also_gone\";", "reserved 20000 to max;")
        if not self.is_proto3 and self.chance(0.3):
            parts += ["extensions 600 to 699, 500;", f"extend {scope} {{ {self.plain('optional', scope, 500)} }}"]
        parts += self.statements("deprecated = true", f"(made.options.checked) = {self.rule(0)}",
                                 "(made.options.marks) = 7", "(.made.options.marks) = 7")
        return f"{{{self.shuffled(parts)}}}"

    def field(self, scope: str, number: int, depth: int) -> str:
        label = self.random.choice(["optional", "repeated", "" if self.is_proto3 else "required"])
        if self.chance(0.15):
            return f"map<{self.random.choice(KEYS)},{self.type(scope)}> {self.name('a_map')} = {number};"
        if not self.is_proto3 and depth < 3 and self.chance(0.1):
            name = self.name("Group")
            return f"{label} group {name} = {number} {self.body(f'{scope}.{name}', depth + 2)}"
        return self.plain(label, scope, number)

    def plain(self, label: str, scope: str, number: int) -> str:
        kind = self.type(scope)
        options = self.chosen("deprecated = true", f"(made.options.weight) = {self.random.choice(FLOATS)}")
        options += self.chosen(f"json_name = '{self.name('json')}'") if number != 500 else []
        if self.chance(0.2):
            options.append(f"(made.options.rule) = {self.rule(0)}")
        else:
            options += self.chosen("(made.options.rule).inner.least = -3", "(made.options.rule).inner.level = HIGH",
                                   "(made.options.rule).tags = 't'", "(made.options.rule).tags = 't'")
        if label == "repeated" and kind in SCALARS and kind not in ("string", "bytes"):
            options += self.chosen(f"packed = {self.random.choice(['true', 'false'])}")
        if label != "repeated" and kind in SCALARS and not self.is_proto3:
            options += self.chosen(f"default = {self.random.choice(DEFAULTS.get(kind, ['0', '0x7f', '017', '42']))}")
        self.random.shuffle(options)
        written = self.random.choice([str(number), hex(number)])
        bracketed = f" [{', '.join(options)}]" if options else ""
        return f"{label} {kind} {self.name('field')} = {written}{bracketed};"

    def type(self, scope: str) -> str:
        """A scalar, or a type by any name that reaches it from `scope`."""
        if self.chance(0.6):
            return self.random.choice(SCALARS)
        name = self.random.choice(self.types)
        outer = scope.split(".")
        prefix = ".".join(outer[:self.up_to(len(outer))]) + "."
        return name.removeprefix(prefix) if self.chance(0.8) else name

    def enum(self, scope: str) -> str:
        name = self.name("Enum")
        self.types.append(f"{scope}.{name}")
        numbers = [0, *self.random.sample([*range(-9, 0), *range(1, 50)], self.up_to(4))]
        label = f" [(made.options.label) = {self.string()}]"
        values = [f"{self.name('VALUE')} = {number}{label if self.chance(0.2) else ''};" for number in numbers]
        others = self.statements("deprecated = true", "(made.options.level) = LOW")
        others += self.chosen("reserved 70 to max, 60;", "reserved 'GONE';")
        return f"enum {name} {{{' '.join(values)}{self.shuffled(others)}}}"

    def service(self) -> str:
        parts = self.statements("(made.options.port) = 18446744073709551615")
        for _ in self.some(3):
            request, response = (self.random.choice(["", "stream "]) + self.random.choice(self.messages) for _ in "ab")
            options = self.statements("idempotency_level = IDEMPOTENT", f"(made.options.rules) = {self.rule(0)}",
                                      f"(made.options.rules) = {self.rule(0)}")
            end = f"{{{self.shuffled(options)}}}" if self.chance(0.7) else ";"
            parts.append(f"rpc {self.name('Call')}({request}) returns ({response}){end}")
        return f"service {self.name('Service')} {{{self.shuffled(parts)}}}"

    def rule(self, depth: int) -> str:
        """A value of the message Rule."""
        parts = self.chosen("least: -9", f"share: {self.random.choice(FLOATS[:-1])}", f"tags: {self.string()}",
                            f"tags: [{self.string()}, 'z']", "level: LOW", "[made.options.note]: 'n'", "others: []")
        if depth < 2:
            inner = self.rule(depth + 1)
            parts += self.chosen(f"inner {inner}", f"others: {inner}", f"others: [{inner}]")
        return f"{{ {self.random.choice([' ', ', ', '; ']).join(parts)} }}"

    def statements(self, *options: str) -> list[str]:
        return [f"option {option};" for option in self.chosen(*options)]

    def chosen(self, *parts: str) -> list[str]:
        return [part for part in parts if self.chance(0.2)]

    def shuffled(self, parts: list[str]) -> str:
        return "".join(self.random.choice(GAPS) + part for part in self.random.sample(parts, len(parts)))

    def name(self, stem: str) -> str:
        self.count += 1
        return f"{stem}{self.count}"

    def string(self) -> str:
        return self.random.choice(STRINGS)

    def chance(self, share: float) -> bool:
        return self.random.random() < share

    def up_to(self, most: int) -> int:
        return self.random.randint(0, most)

    def some(self, most: int) -> range:
        return range(self.up_to(most))
