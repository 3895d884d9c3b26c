"""Produces a record, consumes it in a group, and prints it."""

from confluent_kafka import Consumer, Producer


def round_trip(bootstrap: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.produce("greetings", b"hello")
    assert producer.flush(60) == 0
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["greetings"])
    message = consumer.poll(60)
    consumer.close()
    assert message is not None and not message.error(), message and message.error()
    print(f"consumed {message.value().decode()}")
