"""Tests allowed and denied requests with Debian's python3-kafka. Exits with 0 on success.

usage: guarded.py SEEDS PROTOCOL MECHANISM USER CA TOKEN

USER is also the password, and the name of the topic and the group that the user may use.
TOKEN is for OAUTHBEARER.
"""

import sys

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import TopicAuthorizationFailedError
from kafka.oauth.abstract import AbstractTokenProvider

SEEDS, PROTOCOL, MECHANISM, USER, CA, TOKEN = sys.argv[1:]
TIMEOUT_S = 30
RECORDS = 500


class Token(AbstractTokenProvider):
    def token(self) -> str:
        return TOKEN


LOGIN = {
    "bootstrap_servers": SEEDS.split(","),
    "security_protocol": PROTOCOL,
    "ssl_cafile": CA,
    "sasl_mechanism": MECHANISM,
    "sasl_plain_username": USER,
    "sasl_plain_password": USER,
    "sasl_oauth_token_provider": Token(),
}


def main() -> None:
    producer = KafkaProducer(**LOGIN, acks="all")
    sent = [producer.send(USER, str(i).encode()) for i in range(RECORDS)]
    for one in sent:
        one.get(timeout=TIMEOUT_S)
    consumer = KafkaConsumer(USER, **LOGIN, group_id=USER, auto_offset_reset="earliest", consumer_timeout_ms=TIMEOUT_S * 1000)
    read = set()
    for record in consumer:
        read.add(int(record.value))
        if len(read) == RECORDS:
            break
    consumer.close()
    assert read == set(range(RECORDS)), f"read {len(read)} of {RECORDS} records"
    try:
        producer.send("somebody-elses", b"x").get(timeout=TIMEOUT_S)
    except TopicAuthorizationFailedError:
        return
    raise AssertionError("it may write to a topic for which it has no rule")


if __name__ == "__main__":
    main()
