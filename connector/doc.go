// Package connector is a STOMP server backed by NATS. The natstomp command is built on it, and any Go program (the
// host application) can embed it.
//
// # Getting started
//
// With [DefaultConfig], a [Server] runs an embedded NATS server and serves STOMP on 127.0.0.1:61613. This example
// instead serves STOMP over WebSocket from the host application's HTTP server. Error handling is omitted.
//
//	cfg := connector.DefaultConfig()
//	cfg.Listeners = connector.Listeners{} // Disable the built-in listeners.
//	cfg.Hooks.Login = func(ctx context.Context, l *connector.Login) (*connector.User, error) {
//		name, ok := userFromCookie(l.Request)
//		if !ok {
//			return nil, connector.Refuse("please log in")
//		}
//		return &connector.User{Name: name}, nil
//	}
//	server, err := connector.New(cfg) // Validates cfg, but does not start the server.
//	err = server.Start(ctx)
//	mux.Handle("/stomp", server.WebSocket())
//
//	// Send a message to ann's subscriptions to /user/queue/news.
//	_, err = server.PublishToUser(ctx, "ann", "/queue/news", nil, []byte("hello"))
//
//	err = server.Shutdown(ctx)
//
// The embedded NATS server stores its data in ./natstomp-data (cfg.NATS.Embedded.StoreDir). To serve STOMP over TCP
// as well, set cfg.Listeners.TCP.Address. Package [github.com/natstomp/natstomp/connector/config] documents the fields
// of each configuration section.
//
// # Security
//
// A Login hook only identifies clients. They can use every destination until you add an Allow hook or a policy.
//
// Two ports bypass all hooks, so a Login hook changes their defaults. The port for native NATS clients is closed. To
// open it, set cfg.NATS.Embedded.Users. The admin listener (127.0.0.1:8161) needs credentials, such as the result of
// [Server.AdminToken], for everything but health probes and metrics.
//
// # Several nodes
//
// Servers (nodes) that use the same NATS server share all destinations. For two nodes, let the second one connect to
// the embedded server of the first:
//
//	first.NATS.Embedded.Listen = "10.0.0.1:4222"
//	first.NATS.Embedded.Users = []string{"node:" + password}
//
//	second.NATS.URL = "nats://10.0.0.1:4222"
//	second.NATS.User, second.NATS.Password = "node", password
//
// The second node then depends on the first. For high availability, set cfg.Cluster on three nodes, or connect all
// nodes to an external NATS cluster.
//
// Hooks run only on the client's node, so give all nodes the same hooks. For a logout, revoke the credentials in
// storage that all nodes read, and then call [Server.DisconnectUser].
//
// # Destinations
//
// The prefix of a destination determines how a message is delivered:
//
//	/topic/news        to all current subscribers; /topic/> subscribes to all topics
//	/topic-store/news  like a topic, but also stored for Server.History and for later subscribers
//	/queue/orders      stored until one subscriber has consumed it
//	/user/queue/news   to the connections of one user; see Server.PublishToUser
//	/query/stock       to one responder, which sends a reply; /command/ works the same way
//	/temp-queue/r      only to the connection that named it in a reply-to header; see Server.Respond
//
// Names are case-sensitive, and both slashes and dots separate their parts. In a subscription to a topic, * matches one
// part, and > or # matches the rest. A destination has several spellings, so protect it with [Access.Overlaps].
//
// To receive the stored messages of a /topic-store destination before the new ones, a client subscribes with the header
// x-start. Its values include first, last:20 (the newest 20 messages), age:1h and seq:<n>.
//
// # Overview of the API
//
//   - Clients connect through the listeners in [Config], or through [Server.Serve], [Server.WebSocket] and
//     [Server.SockJS].
//   - [Hooks] authenticate, authorize and observe clients.
//   - The host application sends messages with [Server.Publish], [Server.PublishJSON], [Server.PublishToUser] and
//     [Server.PublishToSession], and receives them with [Server.Subscribe] and [Server.History].
//   - [Server.Request] sends a request and waits for the reply, and [Server.Respond] replies to requests.
//   - [Server.Connections] and [Server.Presence] list the connected clients. [Server.Disconnect] closes a session, and
//     [Server.DisconnectUser] logs a user out on all nodes.
//   - [Server.Ready], [Server.Status] and [Server.Admin] support monitoring.
//
// All exported methods are safe for concurrent use.
//
// The repository has complete programs in the examples directory. See docs/guides/embedding.md for a guide to them, and
// docs/reference/destinations.md for all kinds of destinations.
//
// To read the source, start with server.go.
package connector
