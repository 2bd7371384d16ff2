"""Drives aiokafka. All client objects share one event loop."""

import asyncio
import threading
from collections.abc import Awaitable, Coroutine

import aiokafka
from aiokafka.errors import KafkaError

from protocol import ERROR_PAUSE_SECONDS, INPUT_TOPIC, PARTITIONS, SEEDS, SEND_GAP_SECONDS, report, serve

loop = asyncio.new_event_loop()


def run(call: Coroutine[object, object, None]) -> None:
    asyncio.run_coroutine_threadsafe(call, loop).result()


class Producer:
    def __init__(self, name: str, timeout_ms: int | None) -> None:
        self.name = name
        run(self.start(timeout_ms))

    async def start(self, timeout_ms: int | None) -> None:
        config = {"transactional_id": self.name, "transaction_timeout_ms": timeout_ms} if timeout_ms else {}
        self.client = aiokafka.AIOKafkaProducer(
            bootstrap_servers=SEEDS, client_id=self.name, enable_idempotence=True, **config
        )
        await self.client.start()

    def begin(self) -> None:
        run(self.client.begin_transaction())

    def send(self, numbers: list[str]) -> None:
        run(self.send_all(numbers))

    async def send_all(self, numbers: list[str]) -> None:
        tasks = []
        for number in numbers:
            result = await self.client.send(self.name, number.encode(), partition=int(number) % PARTITIONS)
            tasks.append(asyncio.create_task(self.report_acknowledgment(number, result)))
            await asyncio.sleep(SEND_GAP_SECONDS)

        await asyncio.gather(*tasks)

    async def report_acknowledgment(self, number: str, result: Awaitable[object]) -> None:
        await result
        report(self.name, "record", number)

    def send_offset(self, offset: int) -> None:
        run(self.client.send_offsets_to_transaction({aiokafka.TopicPartition(INPUT_TOPIC, 0): offset}, self.name))

    def commit(self) -> None:
        run(self.client.commit_transaction())

    def abort(self) -> None:
        run(self.client.abort_transaction())


async def consume(name: str, rack: str) -> None:
    consumer = aiokafka.AIOKafkaConsumer(
        INPUT_TOPIC,
        bootstrap_servers=SEEDS,
        group_id=name,
        auto_offset_reset="earliest",
        client_rack=rack or None,
        # A consumer without partitions finds a recreated topic only at its next metadata refresh.
        # The default of 5 minutes is longer than the test waits.
        metadata_max_age_ms=30_000,
    )
    await consumer.start()

    while True:
        try:
            record = await consumer.getone()
            report(name, "record", record.value.decode())
        except KafkaError as error:
            report(name, "warning", repr(error))
            await asyncio.sleep(ERROR_PAUSE_SECONDS)


if __name__ == "__main__":
    threading.Thread(target=loop.run_forever).start()
    serve(aiokafka.__version__, Producer, lambda name, rack: run(consume(name, rack)))
