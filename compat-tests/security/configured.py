"""One node with many listeners, set up by a properties file and the options of Java, as Ottla or as Kafka."""

from pathlib import Path

from harness.broker import Broker, Target, free_ports

KAFKA = "org.apache.kafka.common.security"
PLAIN = f"{KAFKA}.plain.PlainLoginModule required"
PROVIDERS = "org.apache.kafka.common.config.provider"


class FileTarget(Target):
    """Gives Ottla its settings in a file, as Kafka gets them: escapes and line ends mean the same to both."""

    def command(self, broker: Broker) -> list[str]:
        if self.kind == "kafka":
            return super().command(broker)
        settings = {"log.dirs": broker.data, "ottla.metrics.listener": "", **broker.settings}
        file = broker.work / f"{broker.log.stem}.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()), "utf-8")
        return [self.program, "--config", str(file)]


class Configured(Broker):
    """It has a listener without security for itself; `listen` adds others."""

    def __init__(self, work: Path, name: str) -> None:
        work.mkdir(parents=True, exist_ok=True)
        target = Target.from_env()
        super().__init__(FileTarget(target.kind, target.program), work, name=name)
        self.is_kafka = target.kind == "kafka"
        self.settings.update({
            "listeners": f"CONTROLLER://127.0.0.1:{self.second_port},PLAINTEXT://{self.bootstrap}",
            "advertised.listeners": f"PLAINTEXT://{self.bootstrap}",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            "delegation.token.secret.key": "key",
            "num.network.threads": "1",
        })

    def listen(self, protocol: str, settings: dict[str, object]) -> int:
        """Adds a listener with settings of its own; its port, which is its name, too."""
        (port,) = free_ports(1)
        for key in ("listeners", "advertised.listeners"):
            self.settings[key] += f",L{port}://127.0.0.1:{port}"
        self.settings["listener.security.protocol.map"] += f",L{port}:{protocol}"
        self.settings.update({f"listener.name.l{port}.{key}": str(value) for key, value in settings.items()})
        return port

    def java_option(self, name: str, value: object) -> None:
        """Adds a -D option where the start script of this broker would put it."""
        variable = "JAVA_TOOL_OPTIONS" if self.is_kafka else "KAFKA_OPTS"
        self.env[variable] = f"{self.env.get(variable, '')} -D{name}={value}"
