#!/usr/bin/python3
"""Runs one scenario against a STOMP server, using the installed stomp.py.

    stomp_client.py SCENARIO HOST PORT

The script reads the scenario's options as a JSON object from standard input and prints each event as one line of
JSON. The Go test makes the assertions about these events. The script exits with a non-zero status if the scenario
cannot continue, for example because an expected message did not arrive.
"""

import base64
import json
import os
import sys
import threading

from peer import WAIT_TIMEOUT, Client, ScenarioError, emit, merge_pairs


class ScenarioRun:
    """Holds the server address and the options for a scenario."""

    def __init__(self, host, port, options):
        self.host = host
        self.port = port
        self.options = options
        self.version = options.get("version") or "1.2"
        self.queue = "/queue/" + options.get("channel", "")
        self.topic = "/topic/" + options.get("channel", "")

    def connect_client(self, conn_name, **options):
        return Client(self, conn_name, **options).open()


def connect(run):
    """Opens and closes one connection for each CONNECT variant in the options."""
    for variant in run.options["variants"]:
        client = Client(run, variant["name"], variant["version"], vhost=variant.get("host"))
        client.open(
            variant.get("login"),
            variant.get("passcode"),
            use_connect=variant.get("command") == "CONNECT",
        )
        client.close()


def fan_out(run):
    """Publishes a sequence of messages to one subscriber of each STOMP version."""
    count = run.options["count"]
    subscribers = [run.connect_client("sub-" + v, version=v) for v in ("1.0", "1.1", "1.2")]
    for subscriber in subscribers:
        subscriber.subscribe(run.topic, None if subscriber.version == "1.0" else "sub-0")
    publisher = run.connect_client("publisher")
    for n in range(count - 1):
        publisher.send(run.topic, str(n))
    publisher.send_with_receipt(run.topic, str(count - 1))
    for subscriber in subscribers:
        subscriber.take_messages(count)
        subscriber.close()
    publisher.close()


def ack_modes(run):
    """For each ack mode, acks some of ten messages and lets a second consumer receive the remaining ones."""
    producer = run.connect_client("producer")
    for mode in run.options["modes"]:
        destination = run.queue + "/" + mode
        for n in range(9):
            producer.send(destination, str(n))
        producer.send_with_receipt(destination, "9")

        first = run.connect_client("first:" + mode)
        first.subscribe(destination, ack=mode)
        messages = first.take_messages(10)
        if mode == "client":
            first.ack(messages[4])
        elif mode == "client-individual":
            for frame in messages[1::2]:
                first.ack(frame)
        first.close()

        second = run.connect_client("second:" + mode)
        second.subscribe(destination, ack="client")
        for _ in range({"auto": 0, "client": 5, "client-individual": 5}[mode]):
            second.ack(second.next_message())
        producer.send_with_receipt(destination, "end")
        second.ack(second.next_message())
        second.close()
    producer.close()


def competing(run):
    """Lets several consumers share the messages of one queue."""
    consumers = [run.connect_client("consumer-%d" % n) for n in range(run.options["consumers"])]
    for consumer in consumers:
        consumer.subscribe(run.queue, ack="client-individual", headers={"prefetch-count": "5"})
    acked_messages = threading.Semaphore(0)

    def consume(consumer):
        while True:
            frame = consumer.messages.get()
            if frame is None:
                return
            consumer.ack_or_nack(consumer.conn.ack, frame)
            acked_messages.release()

    for consumer in consumers:
        threading.Thread(target=consume, args=(consumer,), daemon=True).start()
    producer = run.connect_client("producer")
    for n in range(run.options["count"]):
        producer.send(run.queue, str(n))
    for n in range(run.options["count"]):
        if not acked_messages.acquire(timeout=WAIT_TIMEOUT):
            raise ScenarioError("timed out after receiving %d messages" % n)
    for client in consumers + [producer]:
        client.close()


def nack(run):
    """Nacks messages and receives them again, with the redelivery flag and count."""
    producer = run.connect_client("producer")
    consumer = run.connect_client("consumer")
    destination = run.queue + "/individual"
    producer.send_with_receipt(destination, "a")
    producer.send_with_receipt(destination, "b")
    consumer.subscribe(destination, ack="client-individual")
    a, b = consumer.take_messages(2)
    emit("nack", "consumer")
    consumer.nack(a)
    consumer.ack(b)
    a = consumer.next_message()
    emit("nack", "consumer")
    consumer.nack(a)
    consumer.ack(consumer.next_message())
    consumer.close()

    destination = run.queue + "/cumulative"
    for body in ("c", "d", "e"):
        producer.send_with_receipt(destination, body)
    cumulative = run.connect_client("cumulative")
    cumulative.subscribe(destination, ack="client")
    cumulative.nack(cumulative.take_messages(3)[2])
    cumulative.ack(cumulative.take_messages(3)[2])
    cumulative.close()

    for name in ("individual", "cumulative"):
        producer.send_with_receipt(run.queue + "/" + name, "end")
        checker = run.connect_client("after:" + name)
        checker.subscribe(run.queue + "/" + name, ack="client")
        checker.ack(checker.next_message())
        checker.close()
    producer.close()


def reconnect(run):
    """Drops a consumer's connection without DISCONNECT. A second consumer then receives its unacked messages."""
    producer = run.connect_client("producer")
    for n in range(9):
        producer.send(run.queue, str(n))
    producer.send_with_receipt(run.queue, "9")
    first = run.connect_client("first")
    first.subscribe(run.queue, ack="client-individual")
    for frame in first.take_messages(10)[:3]:
        first.ack(frame)
    second = run.connect_client("second")
    second.subscribe(run.queue, ack="client-individual")
    emit("dropped", "first")
    first.drop()
    for _ in range(7):
        second.ack(second.next_message())
    producer.send_with_receipt(run.queue, "end")
    second.ack(second.next_message())
    second.close()
    producer.close()


def stale_acks(run):
    """Drops a worker's connection. The worker reconnects, acks its old messages and is dropped again."""
    count = run.options["count"]
    prefetch_headers = {"prefetch-count": str(count)}
    producer = run.connect_client("producer")

    def produce(first_number):
        for n in range(first_number, first_number + count):
            producer.send_with_receipt(run.queue, str(n))

    def connect_consumer(conn_name):
        client = run.connect_client(conn_name)
        client.subscribe(run.queue, ack="client-individual", headers=prefetch_headers)
        return client

    produce(0)
    worker = connect_consumer("worker")
    unacked = worker.take_messages(count)
    other = connect_consumer("other")
    worker.drop()
    redelivered = other.take_messages(count)
    worker = connect_consumer("worker again")
    produce(count)
    worker.take_messages(count)

    def ack_old_messages():
        for frame in unacked:
            worker.ack(frame)

    thread = threading.Thread(target=ack_old_messages)
    thread.start()
    thread.join()
    worker.drop()
    for frame in redelivered:
        other.ack(frame)
    for _ in range(count):
        other.ack(other.next_message())
    producer.send_with_receipt(run.queue, "end")
    other.ack(other.next_message())
    other.close()
    producer.close()


def select(run):
    """Subscribes with a selector that contains a colon, then sends a non-matching and a matching message."""
    client = run.connect_client("client")
    client.subscribe(run.topic, headers={"selector": "amount > 100 AND at LIKE '12:%'"})
    for amount in ("99.5", "100.5"):
        client.send(run.topic, amount, headers={"amount": amount, "at": "12:30"})
    client.next_message()
    client.close()


def receipts(run):
    """Requests a receipt for each frame type, without waiting between frames."""
    client = run.connect_client("client")
    conn = client.conn

    def receipt_header(label):
        return {"receipt": client.new_receipt_id(label)}

    conn.subscribe(run.queue, "sub-q", "client", headers=receipt_header("subscribe"))
    conn.subscribe(run.topic, "sub-t", "auto", headers=receipt_header("subscribe"))
    conn.send(run.queue, "stored", headers=receipt_header("send"))
    conn.send(run.topic, "published", headers=receipt_header("send"))
    tx = conn.begin("tx-1", headers=receipt_header("begin"))
    conn.send(run.queue, "in a transaction", transaction=tx, headers=receipt_header("send"))
    conn.commit(tx, headers=receipt_header("commit"))
    conn.begin(tx, headers=receipt_header("begin"))
    conn.abort(tx, headers=receipt_header("abort"))
    client.ack([f for f in client.take_messages(3) if "queue" in f.headers["destination"]][1])
    if client.version == "1.0":
        conn.unsubscribe(run.topic, "sub-t", headers=receipt_header("unsubscribe"))
    else:
        conn.unsubscribe("sub-t", headers=receipt_header("unsubscribe"))
    client.close()


def publish_after_subscribe(run):
    """Publishes right after each SUBSCRIBE receipt, which guarantees that the subscription is active."""
    publisher, subscriber = run.connect_client("publisher"), run.connect_client("subscriber")
    for n in range(run.options["count"]):
        destination = "%s/%d" % (run.topic, n)
        subscriber.subscribe(destination, "sub-%d" % n)
        publisher.send(destination, str(n))
        subscriber.next_message()
    subscriber.close()
    publisher.close()


def transactions(run):
    """Commits and aborts transactions. COMMIT applies all of their SENDs and ACKs, and ABORT applies none."""
    producer = run.connect_client("producer")
    other = run.connect_client("other")
    consumer = run.connect_client("consumer")
    for kind, base in (("queue", run.queue), ("topic", run.topic)):
        destination = base + "/" + kind
        consumer.subscribe(destination, "sub-" + kind)
        # Both connections use the same transaction id.
        for client, outcome in ((producer, "commit"), (other, "abort")):
            client.conn.begin("tx-1")
            for n in range(3):
                client.send_with_receipt(destination, "%s-%d" % (outcome, n), {"transaction": "tx-1"})
        other.send_with_receipt(destination, "before")
        consumer.next_message()
        other.conn.abort("tx-1", receipt=other.new_receipt_id("abort"))
        producer.conn.commit("tx-1", receipt=producer.new_receipt_id("commit"))
        consumer.take_messages(3)
        producer.send_with_receipt(destination, "end")
        consumer.next_message()

    ack_queue = run.queue + "/acks"
    producer.send_with_receipt(ack_queue, "kept")
    producer.send_with_receipt(ack_queue, "taken")
    first = run.connect_client("first")
    first.subscribe(ack_queue, ack="client" if run.version == "1.0" else "client-individual")
    aborted_message, committed_message = first.take_messages(2)
    for frame, end_transaction in ((aborted_message, first.conn.abort), (committed_message, first.conn.commit)):
        if run.version == "1.0" and frame is committed_message:
            break  # STOMP 1.0 has only cumulative ACKs, so this would ack both messages.
        first.conn.begin("tx-1")
        first.ack(frame, transaction="tx-1")
        receipt_id = first.new_receipt_id("finish")
        end_transaction("tx-1", receipt=receipt_id)
        first.wait_for_receipt(receipt_id)
    first.close()
    second = run.connect_client("second")
    second.subscribe(ack_queue, ack="client")
    second.ack(second.take_messages(run.options["unacked"])[-1])
    producer.send_with_receipt(ack_queue, "end")
    second.ack(second.next_message())
    for client in (second, producer, other, consumer):
        client.close()


def bodies(run):
    """Sends binary, empty and large bodies through a topic and a queue."""
    client = run.connect_client("client")
    client.subscribe(run.topic, "sub-topic")
    client.subscribe(run.queue, "sub-queue")
    for destination in (run.topic, run.queue):
        for body in run.options["bodies"]:
            client.send_with_receipt(destination, base64.b64decode(body), content_type="application/octet-stream")
            client.next_message()
    client.close()


def headers(run):
    """Sends unusual headers through a topic, to a subscriber of each STOMP version, and through a queue."""
    subscribers = [run.connect_client("sub-" + v, version=v) for v in ("1.0", "1.1", "1.2")]
    for subscriber in subscribers:
        subscriber.subscribe(run.topic)
    publisher = run.connect_client("publisher")
    unusual_headers = merge_pairs(run.options["headers"])
    publisher.send_with_receipt(run.topic, "odd", unusual_headers)
    for subscriber in subscribers:
        subscriber.next_message()
        subscriber.close()
    for body in ("odd", "again"):
        publisher.send_with_receipt(run.queue, body, unusual_headers)
    consumer = run.connect_client("consumer", version="1.2")
    consumer.subscribe(run.queue)
    consumer.take_messages(2)
    consumer.close()
    publisher.close()


def heart_beat(run):
    """Stays idle, with heart-beats in both directions or disabled, then sends and receives a message."""
    interval_ms = run.options.get("beat_ms", 0)
    client = Client(run, "client", heartbeats=(interval_ms, interval_ms)).open()
    client.subscribe(run.topic)
    client.heartbeats_received = client.heartbeats_sent = 0
    if client.closed.wait(run.options["idle_ms"] / 1000):
        raise ScenarioError("the connection closed while idle")
    counts = {"in": client.heartbeats_received, "out": client.heartbeats_sent}
    emit("idled", "client", counts)
    client.send_with_receipt(run.topic, "still here")
    client.next_message()
    client.close()


def errors(run):
    """Triggers each error on a separate connection, and waits for the ERROR frame and the disconnect."""
    for action in run.options["invalid_actions"]:
        client = Client(run, action["name"])
        if action["verb"] == "connect":
            client.conn.version = action["destination"]
            try:
                client.open()
            except Exception as error:
                emit("refused", client.conn_name, text=type(error).__name__)
        else:
            client.open()
            send_invalid_frames(run, client, action)
        client.wait_for(client.error_received, "ERROR")
        client.wait_for(client.closed, "the connection to close")


def send_invalid_frames(run, client, action):
    """Sends frames that the server must reject on an open connection."""
    conn, verb, destination = client.conn, action["verb"], action.get("destination")
    if verb == "send":
        conn.send(destination, "x", receipt=client.new_receipt_id("bad"))
    elif verb == "subscribe":
        conn.subscribe(destination, "sub-0", receipt=client.new_receipt_id("bad"))
    elif verb == "ack twice":
        client.subscribe(run.queue, ack="client")
        client.send_with_receipt(run.queue, "x")
        frame = client.next_message()
        client.ack(frame)
        client.ack_or_nack(conn.ack, frame, receipt=client.new_receipt_id("bad"))
    elif verb == "begin twice":
        conn.begin("tx-1")
        conn.begin("tx-1", receipt=client.new_receipt_id("bad"))
    else:
        raise ScenarioError("unknown verb: " + verb)


def publish(run):
    """Sends the given messages, each with a receipt."""
    client = run.connect_client("publisher")
    for message in run.options["messages"]:
        client.send_with_receipt(
            run.options["destination"],
            base64.b64decode(message["body"] or ""),
            merge_pairs(message.get("headers") or []),
        )
    client.close()


def consume(run):
    """Receives and acks the given number of messages, then disconnects."""
    client = run.connect_client("consumer")
    ack = run.options["ack"]
    client.subscribe(run.options["destination"], ack=ack, headers=run.options.get("headers"))
    emit("ready", "consumer")
    for _ in range(run.options["count"]):
        frame = client.next_message()
        if ack != "auto":
            client.ack(frame)
    client.close()


def request(run):
    """Sends the given number of requests without waiting, then receives the replies."""
    client = run.connect_client("requester")
    reply = run.options["reply"]
    client.subscribe(reply)
    for n in range(run.options["count"]):
        client.send(
            run.options["destination"], str(n), {"reply-to": reply, "correlation-id": str(n)}
        )
    client.take_messages(run.options["count"])
    client.close()


def respond(run):
    """Replies to the given number of requests. Each reply contains the request body twice."""
    client = run.connect_client("responder")
    client.subscribe(run.options["destination"])
    emit("ready", "responder")
    for _ in range(run.options["count"]):
        frame = client.next_message()
        client.send(frame.headers["reply-to"], frame.body + frame.body, {"by": "stomp.py"})
    client.close()


def hold(run):
    """Receives the given number of messages and leaves them unacked until the process is killed."""
    client = Client(run, "holder", heartbeats=(1000, 1000)).open()
    client.subscribe(run.queue, ack="client-individual")
    client.take_messages(run.options["count"])
    emit("holding", "holder")
    client.closed.wait()


SCENARIOS = (
    connect, fan_out, ack_modes, competing, nack, reconnect, stale_acks, select, receipts, publish_after_subscribe,
    transactions, bodies, headers, heart_beat, errors, publish, consume, request, respond, hold,
)


def main():
    name, host, port = sys.argv[1], sys.argv[2], int(sys.argv[3])
    run = ScenarioRun(host, port, json.load(sys.stdin))
    scenarios = {scenario.__name__: scenario for scenario in SCENARIOS}
    try:
        scenarios[name](run)
    except ScenarioError as error:
        sys.stderr.write("%s: %s\n" % (name, error))
        return 1
    return 0


if __name__ == "__main__":
    exit_status = main()
    sys.stdout.flush()
    sys.stderr.flush()
    # stomp.py's own threads may still wait for a socket: do not join them.
    os._exit(exit_status)
