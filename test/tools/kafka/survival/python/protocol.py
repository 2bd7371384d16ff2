"""The line protocol of the Python drivers, which test/kafka/survival/doc.go describes."""

import logging
import os
import sys
import threading
from collections.abc import Callable
from typing import Protocol

PARTITIONS = 3
INPUT_TOPIC = "input"
SEND_GAP_SECONDS = 0.003
ERROR_PAUSE_SECONDS = 0.1
SEEDS = sys.argv[1]

_output_lock = threading.Lock()


class Producer(Protocol):
    """One producer object. Each method blocks, and raises the library's error."""

    def begin(self) -> None: ...
    def send(self, numbers: list[str]) -> None: ...
    def send_offset(self, offset: int) -> None: ...
    def commit(self) -> None: ...
    def abort(self) -> None: ...


def report(name: str, kind: str, text: str = "") -> None:
    with _output_lock:
        print(name, kind, text.replace("\n", " "), flush=True)


def serve(
    version: str,
    new_producer: Callable[[str, int | None], Producer],
    consume: Callable[[str, str], None],
    is_retriable: Callable[[Exception], bool] = lambda _: False,
    share_consume: Callable[[str], None] | None = None,
) -> None:
    """Runs each command in its own thread, and ends the process at the end of the input."""
    producers: dict[str, Producer] = {}

    def execute(name: str, command: str, *args: str) -> None:
        match command:
            case "producer":
                producers[name] = new_producer(name, int(args[0]) if args else None)
            case "consumer":
                threading.Thread(target=consume, args=(name, "".join(args))).start()
            case "share-consumer" if share_consume:
                threading.Thread(target=share_consume, args=(name,)).start()
            case "begin":
                producers[name].begin()
            case "send":
                producers[name].send(list(args))
            case "offset":
                producers[name].send_offset(int(args[0]))
            case "commit":
                producers[name].commit()
            case "abort":
                producers[name].abort()
            case _:
                raise ValueError(f"unknown command {command}")

    def respond(name: str, *words: str) -> None:
        try:
            execute(name, *words)
            report(name, "ok")
        except Exception as error:
            report(name, "retriable" if is_retriable(error) else "error", repr(error))

    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s %(message)s")
    report("-", "version", version)
    for line in sys.stdin:
        threading.Thread(target=respond, args=line.split()).start()

    # A normal exit would wait for the consumers and for calls that hang.
    os._exit(0)
