"""`ottla schemas` deletes, sets compatibility levels, registers imports, and finds the registry of a cluster."""

import socket
from pathlib import Path

from shop import Shop, record

from harness.broker import Broker, Target


def test_delete_and_compatibility(shop: Shop) -> None:
    def schemas(line: str, code: int = 0) -> str:
        ended = shop.ottla("schemas", *line.split(), code=code)
        return ended.err if code else ended.out

    first = shop.register("users-value", record("User", {"name": "id", "type": "int"}))
    (shop.site.work / "user.avsc").write_text(record("User", {"name": "id", "type": "string"}))
    schemas("check users-value user.avsc", code=1)
    assert schemas("compatibility users-value --set none") == schemas("compatibility users-value") == "NONE\n"
    assert schemas("compatibility") == "BACKWARD\n"
    schemas("register users-value user.avsc")
    assert schemas("compatibility users-value --reset") == schemas("compatibility users-value --reset") == "BACKWARD\n"
    assert f"(2 versions) from the registry at {shop.site.url('registry')}" in schemas("delete users-value", code=1)
    assert "not found" in schemas("delete user-value --yes", code=1)
    assert schemas("rm users-value 2 --yes") == "Soft-deleted version 2 of subject users-value.\n"
    assert (schemas("ls users-value"), schemas("ls users-value --deleted")) == ("1\n", "1\n2\n")
    schemas("delete users-value 2 --permanent --yes")
    assert schemas("ls users-value --deleted") == "1\n"
    schemas("delete users-value --permanent --yes")
    schemas(f"show --id {first}", code=3)


def test_imports_are_registered_first(shop: Shop, tmp_path: Path) -> None:
    def write(name: str, text: str) -> Path:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f'syntax = "proto3";\r\n{text}', encoding="utf-8-sig")
        return tmp_path / name

    write("common/currency.proto", "enum Currency { EUR = 0; USD = 1; }")
    write("common/money.proto", 'import "common/currency.proto"; message Money { Currency currency = 1; }')
    order = write("shop/order.proto", """import "common/money.proto"; import "google/protobuf/timestamp.proto";
        // import "unused.proto";
        message Order { Money total = 1; google.protobuf.Timestamp at = 2; }""")
    write("unused.proto", "message Unused {}")
    assert "money" not in shop.ottla("schemas", "list").out
    assert "not registered" in shop.ottla("schemas", "check", "sales-value", order, code=1).err
    assert shop.ottla("schemas", "register", "sales-value", order).err.count("Registered") == 2
    assert shop.ottla("schemas", "register", "sales-value", order).err == ""
    assert shop.ottla("schemas", "check", "sales-value", order).out == "compatible\n"
    assert [name for name in shop.registry.get_subjects() if name.endswith(".proto")] == [
        "common/currency.proto", "common/money.proto"]
    shop.ottla("produce", "sales", "--encode", given='{"total": {"currency": "USD"}}')
    assert shop.ottla("consume", "sales", "--until", "end", "--decode").lines == [{"total": {"currency": "USD"}}]
    write("common/currency.proto", 'import "common/money.proto";')
    assert "circular import" in shop.ottla("schemas", "register", "sales-value", order, code=2).err


def test_config_selects_the_cluster(shop: Shop, tmp_path: Path) -> None:
    """A --config file that names a cluster takes precedence over OTTLA_PROFILE. A broker's file does not."""
    other, server = tmp_path / "other.properties", tmp_path / "server.properties"
    other.write_text("bootstrap.servers=invalid\nschema.registry.url=invalid\n")
    server.write_text("node.id=1\n")
    shop.create("dead")
    for words in (["schemas", "list"], ["redrive", "dead", "--dry-run", "--json"]):
        assert str(other) in shop.ottla(*words, "--config", other, code=2).err
        assert "--config is a broker option" in shop.ottla(*words, "--config", server).err
        assert shop.ottla(*words, "--config", shop.site.client_properties(), profile=other).err == ""


def test_changes_go_only_to_the_intended_registry(shop: Shop, tmp_path: Path) -> None:
    shop.ottla("schemas", "compatibility", "", "--set", "NONE", code=2)
    profile = tmp_path / "production.properties"
    profile.write_text(f"schema.registry.url={shop.site.url('registry')}\n")
    said = shop.ottla("schemas", "compatibility", "--set", "NONE", "-B", "127.0.0.1:1", profile=profile, code=1).err
    assert "may select different registries" in said
    assert shop.ottla("schemas", "compatibility").out == "BACKWARD\n"


def test_only_a_local_cluster_falls_back_to_the_local_registry(shop: Shop, tmp_path: Path) -> None:
    def error(bootstrap: str) -> str:
        (tmp_path / "profile").write_text(f"bootstrap.servers={bootstrap}\n")
        # A password without a user ends the command after the registry is selected, and before it is contacted.
        return shop.ottla("schemas", "list", "--password", "x", profile=tmp_path / "profile", code=2).err

    broker = Broker(Target.from_env(), tmp_path)
    broker.start()
    try:
        said = error(broker.bootstrap)
        assert "this command uses http://localhost:8081" in said and "ottla.registry.listener" not in said
        # The resolver accepts the same address as one number, which the command takes for a remote host's name.
        host, port = broker.bootstrap.rsplit(":", 1)
        said = error(f"{int.from_bytes(socket.inet_aton(socket.gethostbyname(host)))}:{port}")
        assert "Specify the registry with --url" in said and "this command uses" not in said
        assert said.count("ottla.registry.listener") == 1
    finally:
        broker.kill()
