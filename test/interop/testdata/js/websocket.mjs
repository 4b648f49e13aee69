/** The WebSocket setup shared by the adapters that use STOMP over WebSocket. */

/**
 * Opens a WebSocket to the server and has the peer report the negotiated parameters. While a message is being handled,
 * peer.webSocketMessageType holds its type: "text" or "binary".
 */
export function openWebSocket(peer, platform, protocols) {
  const socket = platform.webSocket(peer.run.address, protocols);
  socket.addEventListener("open", () => {
    peer.emit("upgraded", { headers: { protocol: socket.protocol, extensions: socket.extensions } });
  });
  // This listener is added before the library's listener, so it runs first.
  socket.addEventListener("message", (event) => {
    peer.webSocketMessageType = typeof event.data === "string" ? "text" : "binary";
  });
  return socket;
}
