package config

// Listeners are the addresses natstomp serves; an empty address or "off" turns a listener off.
type Listeners struct {
	// TCP serves STOMP. Default 127.0.0.1:61613.
	TCP Listener `yaml:"tcp"`
	// TLS serves STOMP over TLS. Default off.
	TLS TLSListener `yaml:"tls"`
	// WS serves STOMP over WebSocket. Default 127.0.0.1:15674.
	WS WSListener `yaml:"ws"`
	// WSS serves STOMP over WebSocket and TLS. Default off.
	WSS WSListener `yaml:"wss"`
	// Admin serves the HTTP endpoints for operators. Default 127.0.0.1:8161.
	Admin AdminListener `yaml:"admin"`
}

// Listener is a plain TCP listener.
type Listener struct {
	// Address is the host:port to listen on; empty or "off" turns the listener off, port 0 lets the system choose one.
	Address string `yaml:"address"`
	// Optional lets the process go on when this listener cannot start. Default false.
	Optional bool `yaml:"optional"`
	// ProxyProtocol are the networks of proxies, such as 10.0.0.0/8, that begin each connection with the address of their client (PROXY
	// protocol, version 1 or 2). Whoever comes from elsewhere is taken for a client himself. Default none.
	ProxyProtocol []string `yaml:"proxy_protocol"`
}

// TLSListener is a STOMP listener over TLS. Off by default; 61614 by convention.
type TLSListener struct {
	// Address is the host:port to listen on; empty or "off" turns the listener off, port 0 lets the system choose one.
	Address string `yaml:"address"`
	// CertFile is the path of a PEM file with the server's certificate chain.
	CertFile string `yaml:"cert_file"`
	// KeyFile is the path of a PEM file with the key of that certificate.
	KeyFile string `yaml:"key_file"`
	// ClientCAFile is the path of a PEM file with the authorities that sign client certificates; empty asks for none.
	ClientCAFile string `yaml:"client_ca_file"`
	// Optional lets the process go on when this listener cannot start. Default false.
	Optional bool `yaml:"optional"`
	// ProxyProtocol are the networks of proxies, such as 10.0.0.0/8, that begin each connection with the address of their client (PROXY
	// protocol, version 1 or 2). Whoever comes from elsewhere is taken for a client himself. Default none.
	ProxyProtocol []string `yaml:"proxy_protocol"`
}

// AdminListener serves HTTP for operators. On this machine everybody may use it; other machines get the probes and the metrics, and
// need a token or a client certificate for the rest.
type AdminListener struct {
	// Address is the host:port to listen on; empty or "off" turns the listener off, port 0 lets the system choose one.
	Address string `yaml:"address"`
	// Optional lets the process go on when this listener cannot start. Default false.
	Optional bool `yaml:"optional"`
	// ProxyProtocol are the networks of proxies, such as 10.0.0.0/8, that begin each connection with the address of their client (PROXY
	// protocol, version 1 or 2). Whoever comes from elsewhere is taken for a client himself. Default none.
	ProxyProtocol []string `yaml:"proxy_protocol"`
	// Tokens are the operators on other machines, each as name:bcrypt hash:role with the role read or operate. Default none.
	Tokens []string `yaml:"tokens" secret:"true"`
	// ProtectMetrics has other machines show a token or a certificate for /metrics too. Default false.
	ProtectMetrics bool `yaml:"protect_metrics"`
	// CertFile is the path of a PEM file with the server's certificate chain; with it the listener speaks HTTPS.
	CertFile string `yaml:"cert_file"`
	// KeyFile is the path of a PEM file with the key of that certificate.
	KeyFile string `yaml:"key_file"`
	// ClientCAFile is the path of a PEM file with the authorities that sign certificates of operators. Who shows one may do
	// everything. Empty asks for none.
	ClientCAFile string `yaml:"client_ca_file"`
}

// WSListener is a STOMP listener over WebSocket, with TLS where it is listeners.wss.
type WSListener struct {
	// Address is the host:port to listen on; empty or "off" turns the listener off, port 0 lets the system choose one.
	Address string `yaml:"address"`
	// Paths are the URL paths at which a WebSocket is accepted. Default /stomp and /ws.
	Paths []string `yaml:"paths"`
	// SockJS is the URL path below which SockJS is served, which may be one of paths; empty or "off" for none. Default /sockjs.
	SockJS string `yaml:"sockjs"`
	// Origins are the browser origins that may connect, such as https://example.org; * is any. Empty accepts requests
	// without an origin, the listener's own host and, on loopback, any loopback origin.
	Origins []string `yaml:"origins"`
	// MaxFrame is the largest WebSocket frame that is sent; a larger message is sent in several, for clients that take only
	// small ones (Vert.x, Netty: 64 KiB). 0 sets no limit. Default 0.
	MaxFrame Size `yaml:"max_frame"`
	// CertFile is the path of a PEM file with the server's certificate chain; for listeners.wss only.
	CertFile string `yaml:"cert_file"`
	// KeyFile is the path of a PEM file with the key of that certificate; for listeners.wss only.
	KeyFile string `yaml:"key_file"`
	// Optional lets the process go on when this listener cannot start. Default false.
	Optional bool `yaml:"optional"`
	// ProxyProtocol are the networks of proxies, such as 10.0.0.0/8, that begin each connection with the address of their client (PROXY
	// protocol, version 1 or 2). Whoever comes from elsewhere is taken for a client himself. Default none.
	ProxyProtocol []string `yaml:"proxy_protocol"`
}

// DefaultListeners returns the default settings of the section listeners.
func DefaultListeners() Listeners {
	return Listeners{
		TCP:   Listener{Address: "127.0.0.1:61613"},
		WS:    WSListener{Address: "127.0.0.1:15674", Paths: []string{"/stomp", "/ws"}, SockJS: "/sockjs"},
		WSS:   WSListener{Paths: []string{"/stomp", "/ws"}, SockJS: "/sockjs"},
		Admin: AdminListener{Address: "127.0.0.1:8161"},
	}
}
