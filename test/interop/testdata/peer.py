"""Wraps a stomp.py connection for the test scenarios.

The wrapper prints each event on the connection as one line of JSON and lets a scenario wait for events. The JSON
fields are "event", "connection" (the connection's name), "ms", "headers", "body" (base64) and "text".
"""

import base64
import json
import os
import queue
import sys
import threading
import time

# Resolving the local host names takes seconds on some machines.
os.environ.setdefault("STOMP_SKIP_HOSTNAME_SCAN", "1")

import stomp  # noqa: E402

# The timeout for each wait, in seconds.
WAIT_TIMEOUT = 15.0

CONNECTION_CLASSES = {
    "1.0": stomp.StompConnection10,
    "1.1": stomp.StompConnection11,
    "1.2": stomp.StompConnection12,
}

_start_time = time.monotonic()
_output_lock = threading.Lock()


class ScenarioError(Exception):
    """Raised when a scenario cannot continue."""


def emit(event, conn_name="", headers=None, body=None, text=""):
    """Prints one event. Both the main thread and the receiver threads call this function."""
    record = {"event": event, "connection": conn_name, "ms": (time.monotonic() - _start_time) * 1000}
    if headers is not None:
        record["headers"] = {str(k): str(v) for k, v in headers.items()}
    if body is not None:
        record["body"] = base64.b64encode(body).decode("ascii")
    if text:
        record["text"] = text
    line = json.dumps(record) + "\n"
    with _output_lock:
        sys.stdout.write(line)
        sys.stdout.flush()


def merge_pairs(pairs):
    """Converts [[name, value], ...] to a stomp.py header dictionary.

    The values of a repeated name become a tuple, which stomp.py writes as repeated header lines.
    """
    headers = {}
    for name, value in pairs:
        if name in headers:
            previous = headers[name]
            headers[name] = (previous if isinstance(previous, tuple) else (previous,)) + (value,)
        else:
            headers[name] = value
    return headers


class Client(stomp.ConnectionListener):
    """A connection that reports every event and has methods to wait for frames."""

    def __init__(self, run, conn_name, version=None, vhost=None, heartbeats=None):
        self.conn_name = conn_name
        self.version = version or run.version
        options = {
            "host_and_ports": [(run.host, run.port)],
            "reconnect_attempts_max": 1,
            "auto_decode": False,
        }
        if vhost is not None:
            options["vhost"] = vhost
        if heartbeats is not None and self.version != "1.0":
            options["heartbeats"] = heartbeats
        self.conn = CONNECTION_CLASSES[self.version](**options)
        self.conn.set_listener("interop", self)
        self.connected = threading.Event()
        self.closed = threading.Event()
        self.error_received = threading.Event()
        self.messages = queue.Queue()
        self.receipts = queue.Queue()
        self.receipt_count = 0
        self.heartbeats_received = 0
        self.heartbeats_sent = 0

    # Callbacks that stomp.py calls on its receiver thread.

    def on_connected(self, frame):
        emit("connected", self.conn_name, frame.headers)
        self.connected.set()

    def on_message(self, frame):
        emit("message", self.conn_name, frame.headers, frame.body)
        self.messages.put(frame)

    def on_receipt(self, frame):
        emit("receipt", self.conn_name, frame.headers)
        self.receipts.put(frame.headers["receipt-id"])

    def on_error(self, frame):
        emit("error", self.conn_name, frame.headers, frame.body)
        self.error_received.set()

    def on_disconnected(self):
        emit("disconnected", self.conn_name)
        self.closed.set()
        # Wake up any thread that is waiting for a message or a receipt.
        self.messages.put(None)
        self.receipts.put(None)

    def on_heartbeat(self):
        self.heartbeats_received += 1

    def on_send(self, frame):
        if frame.cmd is None:
            self.heartbeats_sent += 1

    # Methods that the scenarios call on the main thread.

    def open(self, login=None, passcode=None, use_connect=False):
        options = {}
        if self.version != "1.0":
            options["with_connect_command"] = use_connect
        self.conn.connect(login, passcode, wait=True, **options)
        self.wait_for(self.connected, "CONNECTED")
        return self

    def close(self):
        """Sends DISCONNECT and waits for its receipt."""
        receipt_id = self.new_receipt_id("disconnect")
        self.conn.disconnect(receipt=receipt_id)
        # stomp.py closes the connection before it reports this receipt.
        while self.receipts.get(timeout=WAIT_TIMEOUT) != receipt_id:
            pass
        self.wait_for(self.closed, "the connection to close")

    def drop(self):
        """Closes the socket without a DISCONNECT."""
        self.conn.transport.disconnect_socket()
        self.wait_for(self.closed, "the connection to close")

    def new_receipt_id(self, label):
        """Returns a receipt id that is unique on this connection, and reports it in an "asked" event."""
        self.receipt_count += 1
        receipt_id = "%s-%d" % (label, self.receipt_count)
        emit("asked", self.conn_name, text=receipt_id)
        return receipt_id

    def wait_for_receipt(self, receipt_id):
        deadline = time.monotonic() + WAIT_TIMEOUT
        while True:
            try:
                received_id = self.receipts.get(timeout=max(0, deadline - time.monotonic()))
            except queue.Empty:
                raise ScenarioError("%s: timed out waiting for receipt %s" % (self.conn_name, receipt_id)) from None
            if received_id == receipt_id:
                return
            if received_id is None:
                raise ScenarioError("%s: connection closed before receipt %s arrived" % (self.conn_name, receipt_id))

    def subscribe(self, destination, subscription_id="sub-0", ack="auto", headers=None):
        """Subscribes and waits for the receipt. In STOMP 1.0, subscription_id may be None."""
        receipt_id = self.new_receipt_id("subscribe")
        headers = dict(headers or {}, receipt=receipt_id)
        self.conn.subscribe(destination, subscription_id, ack, headers=headers)
        self.wait_for_receipt(receipt_id)

    def send(self, destination, body, headers=None, content_type=None):
        self.conn.send(destination, body, content_type=content_type, headers=headers)

    def send_with_receipt(self, destination, body, headers=None, content_type=None):
        """Sends a message and waits for the receipt."""
        receipt_id = self.new_receipt_id("send")
        self.send(destination, body, dict(headers or {}, receipt=receipt_id), content_type)
        self.wait_for_receipt(receipt_id)

    def next_message(self):
        try:
            frame = self.messages.get(timeout=WAIT_TIMEOUT)
        except queue.Empty:
            raise ScenarioError("%s: timed out waiting for a message" % self.conn_name) from None
        if frame is None:
            raise ScenarioError("%s: connection closed while waiting for a message" % self.conn_name)
        return frame

    def take_messages(self, count):
        return [self.next_message() for _ in range(count)]

    def ack(self, frame, transaction=None):
        """Acks a message and waits for the receipt."""
        receipt_id = self.new_receipt_id("ack")
        self.ack_or_nack(self.conn.ack, frame, receipt=receipt_id, transaction=transaction)
        self.wait_for_receipt(receipt_id)

    def nack(self, frame):
        """Nacks a message and waits for the receipt. STOMP 1.0 has no NACK."""
        receipt_id = self.new_receipt_id("nack")
        self.ack_or_nack(self.conn.nack, frame, receipt=receipt_id)
        self.wait_for_receipt(receipt_id)

    def ack_or_nack(self, method, frame, **options):
        """Calls conn.ack or conn.nack with the headers that identify the message in this STOMP version."""
        if self.version == "1.2":
            method(frame.headers["ack"], **options)
        elif self.version == "1.1":
            method(frame.headers["message-id"], frame.headers["subscription"], **options)
        else:
            method(frame.headers["message-id"], **options)

    def wait_for(self, event, description):
        if not event.wait(WAIT_TIMEOUT):
            raise ScenarioError("%s: timed out waiting for %s" % (self.conn_name, description))
