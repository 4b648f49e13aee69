/**
 * A minimal STOMP 1.2 client for the examples. A real application would use a library such as @stomp/stompjs.
 */

const escapes = { "\\": "\\\\", "\r": "\\r", "\n": "\\n", ":": "\\c" };
const unescapes = { "\\\\": "\\", "\\r": "\r", "\\n": "\n", "\\c": ":" };

export class Stomp {
  /**
   * Connects to /stomp on the page's own server, and reconnects if the connection is lost, except after an ERROR.
   * connectHeaders holds additional CONNECT headers. handlers maps commands to callbacks, as in
   * handlers.MESSAGE(headers, body).
   */
  constructor(connectHeaders, handlers) {
    this.connectHeaders = connectHeaders;
    this.handlers = handlers;
    this.open();
  }

  open() {
    this.socket = new WebSocket(location.origin.replace("http", "ws") + "/stomp", "v12.stomp");
    this.socket.binaryType = "arraybuffer"; // For binary bodies.
    this.socket.onopen = () => this.send("CONNECT", { "accept-version": "1.2", host: location.hostname, ...this.connectHeaders });
    this.socket.onmessage = ({ data }) => this.receive(typeof data === "string" ? data : new TextDecoder().decode(data));
    this.socket.onclose = () => {
      this.handlers.closed?.();
      if (!this.receivedError) setTimeout(() => this.open(), 500 + 1000 * Math.random());
    };
  }

  /** Sends a frame. Returns false if the connection is not open. */
  send(command, headers, body = "") {
    if (this.socket.readyState !== WebSocket.OPEN) return false;
    const escape = (text) => (command === "CONNECT" ? text : text.replace(/[\\\r\n:]/g, (c) => escapes[c]));
    if (body) headers["content-length"] = String(new TextEncoder().encode(body).length);
    const lines = Object.entries(headers).map(([name, value]) => `${escape(name)}:${escape(value)}\n`);
    this.socket.send(`${command}\n${lines.join("")}\n${body}\0`);
    return true;
  }

  receive(frame) {
    const headersEnd = frame.indexOf("\n\n");
    if (headersEnd < 0) return; // A heart-beat.
    const [command, ...lines] = frame.slice(0, headersEnd).split("\n");
    const unescape = (text) => text.replace(/\\[\\rnc]/g, (c) => unescapes[c]);
    const headers = Object.fromEntries(lines.map((line) => line.split(":").map(unescape)));
    this.receivedError ||= command === "ERROR";
    this.handlers[command]?.(headers, frame.slice(headersEnd + 2, frame.lastIndexOf("\0")));
  }
}
