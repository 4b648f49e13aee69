// Package listen presents every transport that STOMP runs over as a net.Conn, so that the session code is independent
// of the transport. It implements TLS with certificate reloading, the PROXY protocol, WebSocket (RFC 6455, with the
// subprotocol names registered for STOMP 1.0 to 1.2) and SockJS (protocol 0.3.3). It also limits the connections that
// have not logged in; see pending_pool.go.
//
// Each transport has its own files. Start with websocket.go or tls.go.
package listen
