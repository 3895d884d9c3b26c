"""An example for pytest: an Avro record arrives although the broker refuses it twice."""

import ottla
import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

SCHEMA = '{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}'
VALUE = SerializationContext("orders", MessageField.VALUE)


@pytest.mark.ottla("orders")
def test_an_order_survives_two_errors(ottla_broker: ottla.Broker) -> None:
    servers = {"bootstrap.servers": ottla_broker.bootstrap_servers}
    registry = SchemaRegistryClient({"url": ottla_broker.registry_url})
    fault = ottla_broker.faults.error("Produce", "NOT_ENOUGH_REPLICAS", count=2)

    producer = Producer(servers)
    producer.produce("orders", AvroSerializer(registry, SCHEMA)({"item": "tea"}, VALUE))
    assert producer.flush(30) == 0
    assert ottla_broker.faults.hits(fault) == 2
    assert registry.get_subjects() == ["orders-value"]

    consumer = Consumer({**servers, "group.id": "shop", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    message = consumer.poll(30)
    consumer.close()
    assert message is not None
    assert AvroDeserializer(registry)(message.value(), VALUE) == {"item": "tea"}
