package config

// Listeners configures the addresses that natstomp listens on. An empty address or "off" disables a listener.
type Listeners struct {
	// TCP serves STOMP. Default 127.0.0.1:61613.
	TCP Listener `yaml:"tcp"`
	// TLS serves STOMP over TLS. Default off.
	TLS TLSListener `yaml:"tls"`
	// WS serves STOMP over WebSocket. Default 127.0.0.1:15674.
	WS WSListener `yaml:"ws"`
	// WSS serves STOMP over WebSocket with TLS. Default off.
	WSS WSSListener `yaml:"wss"`
	// NATS is the NATS gateway, which serves NATS clients with the same logins and the same policy as STOMP clients. It
	// requires TLS if it has a certificate. While it has an address, the WebSocket listeners accept NATS clients at
	// /nats. Default off.
	NATS TLSListener `yaml:"nats"`
	// Admin serves the admin API, the web UI, the health probes and the metrics. Default 127.0.0.1:8161.
	Admin AdminListener `yaml:"admin"`
	// Optional lets natstomp start even if listeners fail to start. It then runs without them. Default false.
	Optional bool `yaml:"optional"`
}

// NATSWebSocketPath is the URL path at which the WebSocket listeners serve the NATS gateway.
const NATSWebSocketPath = "/nats"

// DefaultListeners returns the defaults of the listeners section.
func DefaultListeners() Listeners {
	return Listeners{
		TCP:   Listener{Address: "127.0.0.1:61613"},
		WS:    WSListener{Address: "127.0.0.1:15674", Paths: []string{"/stomp", "/ws"}, SockJS: "/sockjs"},
		Admin: AdminListener{Address: "127.0.0.1:8161"},
	}
}

// Listener configures a plain TCP listener.
type Listener struct {
	// Address is the host:port to listen on. An empty value or "off" disables the listener. Port 0 selects a free port.
	Address string `yaml:"address"`
	// ProxyProtocol lists the networks of trusted proxies, such as 10.0.0.0/8. Connections from these networks must
	// start with a PROXY protocol header (version 1 or 2), which carries the client's address. Other connections are
	// treated as direct clients. Default none.
	ProxyProtocol []string `yaml:"proxy_protocol"`
}

// TLSListener configures listeners.tls, whose conventional port is 61614, and listeners.nats.
type TLSListener struct {
	// Address is the host:port to listen on. An empty value or "off" disables the listener. Port 0 selects a free port.
	Address string `yaml:"address"`
	// CertFile is the path of a PEM file with the server's certificate chain.
	CertFile string `yaml:"cert_file"`
	// KeyFile is the path of a PEM file with the private key of the server's certificate.
	KeyFile string `yaml:"key_file"`
	// ClientCAFile is the path of a PEM file with the certificate authorities that sign client certificates. If you set
	// this path, every client must present a certificate. Otherwise natstomp does not ask clients for a certificate.
	ClientCAFile string `yaml:"client_ca_file"`
	// ProxyProtocol lists the networks of trusted proxies, such as 10.0.0.0/8. Connections from these networks must
	// start with a PROXY protocol header (version 1 or 2), which carries the client's address. Other connections are
	// treated as direct clients. Default none.
	ProxyProtocol []string `yaml:"proxy_protocol"`
}

// AdminListener configures the HTTP listener for operators. Every caller can read the health probes and the metrics,
// and needs a token, a login or a client certificate for all other endpoints. If clients need no login and there is no
// token, requests from the local machine have full access without credentials.
type AdminListener struct {
	// Address is the host:port to listen on. An empty value or "off" disables the listener. Port 0 selects a free port.
	Address string `yaml:"address"`
	// ProxyProtocol lists the networks of trusted proxies, such as 10.0.0.0/8. Connections from these networks must
	// start with a PROXY protocol header (version 1 or 2), which carries the client's address. Other connections are
	// treated as direct clients. Default none.
	ProxyProtocol []string `yaml:"proxy_protocol"`
	// Tokens are the admin tokens, which give access to the admin listener. Each entry has the form
	// name:bcrypt-hash:role and contains the hash of one token. The role is "read" (view only) or "operate" (full
	// access). Once a token is configured, callers on the same machine need credentials too. "natstomp admin-token"
	// creates an entry. If the list is empty, "natstomp serve" generates a token if clients must log in or other
	// machines can reach the listener. Default none.
	Tokens []string `yaml:"tokens" secret:"true"`
	// Roles lets people sign in with the logins of STOMP clients.
	Roles AdminRoles `yaml:"roles"`
	// Hostnames lists the DNS names under which browsers open the web UI, such as console.example.com. Under any other
	// name, a person who has signed in with a login cannot make changes, and a listener on a loopback address refuses
	// all requests. IP addresses, localhost and the name in "address" always work. Default none.
	Hostnames []string `yaml:"hostnames"`
	// ProtectMetrics makes /metrics require the same credentials as the admin API. Default false.
	ProtectMetrics bool `yaml:"protect_metrics"`
	// CertFile is the path of a PEM file with the server's certificate chain. Setting it enables HTTPS.
	CertFile string `yaml:"cert_file"`
	// KeyFile is the path of a PEM file with the private key of the server's certificate.
	KeyFile string `yaml:"key_file"`
	// ClientCAFile is the path of a PEM file with the certificate authorities that sign operators' client certificates.
	// A certificate from these authorities grants full access. If the setting is empty, clients are not asked for a
	// certificate.
	ClientCAFile string `yaml:"client_ca_file"`
}

// AdminRoles says which users may sign in to the admin listener with their STOMP login. It lists roles from the users
// file, the directory or a JWT, without the prefix "role:". A user gets the first of operate, read and team that lists
// one of the user's roles. Other users cannot sign in.
type AdminRoles struct {
	// Operate lists the roles whose users get full access to the whole broker, whatever the policy says. Default none.
	Operate []string `yaml:"operate"`
	// Read lists the roles whose users can view the whole broker, including all messages. Default none.
	Read []string `yaml:"read"`
	// Team lists the roles whose users see and do only what the policy allows them over STOMP. Default none.
	Team []string `yaml:"team"`
}

// IsEmpty reports whether no role may sign in.
func (r AdminRoles) IsEmpty() bool { return len(r.Operate)+len(r.Read)+len(r.Team) == 0 }

// WSListener configures the listener for STOMP over WebSocket. Paths, SockJS, Origins and MaxFrame also apply to
// listeners.wss, even if this listener is off.
type WSListener struct {
	// Address is the host:port to listen on. An empty value or "off" disables the listener. Port 0 selects a free port.
	Address string `yaml:"address"`
	// Paths are the URL paths that accept WebSocket connections, also on listeners.wss. A path that ends with a slash
	// also matches all paths below it. Default /stomp and /ws.
	Paths []string `yaml:"paths"`
	// SockJS is the URL path prefix for SockJS, a browser library that can fall back from WebSocket to HTTP. If
	// WebSocket clients that do not use SockJS also connect to this path, add the path to the listener's "paths"
	// setting. An empty value or "off" disables SockJS. Default /sockjs.
	SockJS string `yaml:"sockjs"`
	// Origins are the browser origins that may connect, such as https://example.org, or * for any origin. If the list
	// is empty, the rule depends on how clients log in. If auth.mode is not "none", any web page can connect. If
	// it is "none", or if auth.default_user is set, a page must come from the IP address or localhost name to which it
	// connects, on any port. If logins can use a cookie, a client certificate, an "Authorization" header or a Login
	// hook, the page's host and port must match the request's "Host" header. In the last two cases, a listener on a
	// loopback address instead accepts the pages that were loaded from localhost or a loopback address. Clients that
	// send no "Origin" header can always connect. The setting also applies to listeners.wss.
	Origins []string `yaml:"origins"`
	// MaxFrame is the maximum size of an outgoing WebSocket frame. natstomp splits a larger message into several
	// WebSocket frames. Set this limit for client libraries that accept only small frames, such as Netty (64 KiB). 0
	// means no limit. Default 0.
	MaxFrame Size `yaml:"max_frame"`
	// ProxyProtocol lists the networks of trusted proxies, such as 10.0.0.0/8. Connections from these networks must
	// start with a PROXY protocol header (version 1 or 2), which carries the client's address. Other connections are
	// treated as direct clients. Default none.
	ProxyProtocol []string `yaml:"proxy_protocol"`
}

// WSSListener configures the listener for STOMP over WebSocket with TLS. It takes its other settings from [WSListener].
type WSSListener struct {
	// Address is the host:port to listen on. An empty value or "off" disables the listener. Port 0 selects a free port.
	Address string `yaml:"address"`
	// CertFile is the path of a PEM file with the server's certificate chain.
	CertFile string `yaml:"cert_file"`
	// KeyFile is the path of a PEM file with the private key of the server's certificate.
	KeyFile string `yaml:"key_file"`
	// ProxyProtocol lists the networks of trusted proxies, such as 10.0.0.0/8. Connections from these networks must
	// start with a PROXY protocol header (version 1 or 2), which carries the client's address. Other connections are
	// treated as direct clients. Default none.
	ProxyProtocol []string `yaml:"proxy_protocol"`
}
