#!/usr/bin/python3
"""Sends one message with stomp.py over TLS, optionally with a client certificate.

    certificate.py HOST PORT DESTINATION CA [CERTIFICATE KEY]
"""

import sys
import threading

import stomp


class Listener(stomp.ConnectionListener):
    """Sets the receipt_received event when the receipt arrives."""

    def __init__(self):
        self.receipt_received = threading.Event()

    def on_receipt(self, frame):
        self.receipt_received.set()


host, port, destination, ca_file = sys.argv[1:5]
cert_file, key_file = (sys.argv[5:7] + [None, None])[:2]
server = (host, int(port))
connection = stomp.Connection12([server], reconnect_attempts_max=1)
connection.set_ssl([server], key_file=key_file, cert_file=cert_file, ca_certs=ca_file)
listener = Listener()
connection.set_listener("", listener)
connection.connect(wait=True)
connection.send(destination, "from stomp.py", receipt="1")
if not listener.receipt_received.wait(20):
    sys.exit("timed out waiting for the receipt")
connection.disconnect()
