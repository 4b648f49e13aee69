package connector

import "github.com/natstomp/natstomp/bridge/warning"

// Status describes a started [Server]. It contains no secrets.
type Status struct {
	// Listeners lists the listeners that were opened, in the order of the fields of Config.Listeners.
	Listeners []ListenerStatus
	// FailedListeners maps the name of each optional listener that failed to start, such as "tls", to a description of
	// the failure. Such a listener is not retried, and does not affect readiness.
	FailedListeners map[string]string
	// NATS describes the NATS server in use.
	NATS NATSStatus
	// Durability is the durability that the CONNECTED frame announces. For an embedded NATS server it is "fsync", "os"
	// or "memory". In a cluster it is "fsync;r=<replicas>", and for an external server "nats;r=<replicas>".
	Durability string
	// AuthMode is "hook" with a Login hook, "certificates" if client certificates are the only login, and otherwise the
	// value of auth.mode, such as "none" or "users,jwt".
	AuthMode string
	// NotReadyReason is the text of the error from [Server.Ready], or empty if the Server is ready.
	NotReadyReason string
}

// ListenerStatus describes an open listener.
type ListenerStatus struct {
	// Name is the listener's key in the configuration, for example "tcp" or "admin". It is "program" for a listener
	// passed to [Server.Serve].
	Name string
	// Address is the bound address. If the configured port is 0, it contains the port that the operating system chose.
	Address string
}

// NATSStatus describes the NATS server that a [Server] uses.
type NATSStatus struct {
	// Mode is "embedded" for a single node, "cluster" for a node of an embedded cluster, or "external".
	Mode string
	// ServerVersion is the version of the NATS server, for example "2.15.3". It is empty while disconnected.
	ServerVersion string
	// ServerName and Cluster are the names of the NATS server and of its cluster. Cluster is empty for a standalone
	// server.
	ServerName, Cluster string
	// Address lists the URLs of an external NATS server, without credentials. It is empty for an embedded server.
	Address string
	// Replicas is the number of replicas for new streams in a cluster or on an external NATS server. It is 0
	// while the number is unknown, and for a single node.
	Replicas int
	// ClientAddress is the address at which native NATS clients can connect to the embedded server. It is empty if that
	// port is disabled.
	ClientAddress string
	// StoreDir is the absolute path of the embedded server's storage directory. It is empty for an external server.
	StoreDir string
}

// Status returns the Server's listener addresses, NATS connection and readiness. Call it only after Start has
// succeeded.
func (s *Server) Status() Status {
	status := Status{
		FailedListeners: make(map[string]string),
		NATS: NATSStatus{
			Mode:          s.natsMode(),
			ServerVersion: s.broker.ServerVersion(),
			ServerName:    s.broker.ServerName(),
			Cluster:       s.broker.DataConn.ConnectedClusterName(),
			Address:       s.broker.ExternalURLs(),
			Replicas:      s.broker.Replicas(),
			ClientAddress: s.broker.NativeClientAddress(),
			StoreDir:      s.broker.StoreDir(),
		},
		Durability: s.broker.Durability(),
		AuthMode:   s.cfg.authMode(),
	}
	if err := s.Ready(); err != nil {
		status.NotReadyReason = err.Error()
	}
	for _, w := range s.bridge.Warnings.List() {
		if w.Kind == warning.FailedListener {
			status.FailedListeners[w.Key] = w.Text
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.listeners {
		status.Listeners = append(status.Listeners, ListenerStatus{Name: l.name, Address: l.Addr().String()})
	}
	return status
}
