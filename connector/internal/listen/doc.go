// Package listen presents every transport that STOMP runs over as a net.Conn, so that the session code is independent
// of the transport. It implements TLS with certificate reloading, the PROXY protocol, WebSocket (RFC 6455, with the
// subprotocol names registered for STOMP 1.0 to 1.2) and SockJS (protocol 0.3.3).
package listen
