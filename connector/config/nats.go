package config

import "time"

// Durability levels of the embedded NATS server. A level defines where a message is stored when JetStream confirms it
// with a PubAck.
const (
	// DurabilityFsync means that the message is synced to disk. This holds only for natstomp's own connections. Native
	// NATS clients get the guarantee of DurabilityOS.
	DurabilityFsync = "fsync"
	// DurabilityOS means that the message has been written to the operating system and is synced to disk once a second.
	DurabilityOS = "os"
	// DurabilityMemory means that the message is stored in memory only.
	DurabilityMemory = "memory"
)

// NATS selects and configures the NATS server that natstomp uses. If URL and Context are empty, natstomp runs an
// embedded server.
type NATS struct {
	// URL is a comma-separated list of the URLs of external NATS servers. If both nats.url and nats.context are empty,
	// natstomp runs an embedded NATS server. Default empty.
	URL string `yaml:"url"`
	// Context is the name of a context, which is a connection profile saved by "nats", the command-line tool of NATS.
	// natstomp connects to external NATS with the settings of that context. Default empty.
	Context string `yaml:"context"`
	// Creds is the path of a credentials (.creds) file for logging in to external NATS. Default empty.
	Creds string `yaml:"creds"`
	// NKey is the path of a file with an NKey seed, which is a private key for logging in to external NATS. Default
	// empty.
	NKey string `yaml:"nkey"`
	// User is the user name for logging in to an external NATS server. Default empty.
	User string `yaml:"user"`
	// Password is the password of nats.user. Default empty.
	Password string `yaml:"password" secret:"true"`
	// Token is the token for logging in to an external NATS server. Default empty.
	Token string `yaml:"token" secret:"true"`
	// TLS configures TLS for the connection to an external NATS server.
	TLS NATSTLS `yaml:"tls"`
	// Domain is the JetStream domain to use. A domain names one of several separate JetStream systems in a NATS
	// deployment. Leave the setting empty if your deployment has only one JetStream system. Default empty.
	Domain string `yaml:"domain"`
	// Replicas is the number of copies that a cluster or external NATS keeps of each new stream. For example, each
	// queue is one stream. The values are 1, 3, 5 and "auto". With "auto", natstomp uses 3, or as many as external
	// NATS can hold if that is fewer. The embedded cluster does not accept 1. Default auto.
	Replicas string `yaml:"replicas"`
	// PublishTimeout is how long natstomp waits for JetStream to store a message. If the message is not confirmed
	// within this time, the sender receives an ERROR frame. Default 15 s.
	PublishTimeout time.Duration `yaml:"publish_timeout"`
	// Embedded configures the embedded NATS server.
	Embedded EmbeddedNATS `yaml:"embedded"`
}

// DefaultNATS returns the defaults of the nats section: an embedded server that syncs messages to disk and accepts
// native NATS clients on a loopback address.
func DefaultNATS() NATS {
	return NATS{
		Replicas:       "auto",
		PublishTimeout: 15 * time.Second,
		Embedded: EmbeddedNATS{
			StoreDir:   "./natstomp-data",
			Listen:     "auto",
			Durability: DurabilityFsync,
		},
	}
}

// External reports whether n names an external NATS server, by URL or by context.
func (n NATS) External() bool { return n.URL != "" || n.Context != "" }

// NATSTLS configures TLS for the connection to an external NATS server. All fields are unset by default.
type NATSTLS struct {
	// CAFile is the path of a PEM file with the certificate authorities to trust. If the setting is empty, the system's
	// authorities are used.
	CAFile string `yaml:"ca_file"`
	// CertFile is the path of a PEM file with the client certificate.
	CertFile string `yaml:"cert_file"`
	// KeyFile is the path of a PEM file with the private key of the client certificate.
	KeyFile string `yaml:"key_file"`
	// First starts the TLS handshake immediately after connecting. Enable this setting if the configuration of the NATS
	// server sets handshake_first. Default false.
	First bool `yaml:"first"`
}

// EmbeddedNATS configures the NATS server that runs inside the natstomp process.
type EmbeddedNATS struct {
	// StoreDir is the data directory, in which the embedded NATS server stores messages. Default ./natstomp-data.
	StoreDir string `yaml:"store_dir"`
	// Listen is the host:port on which the embedded NATS server accepts native NATS clients, which use the NATS
	// protocol instead of STOMP. The value "off" disables the port. The value "auto" means 127.0.0.1:4222, or "off" if
	// STOMP clients must log in and there are no users for native clients. Port 0 selects a free port. If STOMP clients
	// must log in, an address requires users in nats.embedded.users or nats.embedded.config_file. Default "auto".
	Listen string `yaml:"listen"`
	// Users are the credentials with which native NATS clients log in. Each entry has the form name:password. Default
	// none.
	Users []string `yaml:"users" secret:"true"`
	// Durability is how safely a message is stored before natstomp confirms the SEND with a RECEIPT. The values are
	// "fsync" (synced to disk), "os" (written to the operating system's cache and synced once a second) and "memory"
	// (lost on restart). A cluster always syncs to disk. Default fsync.
	Durability string `yaml:"durability"`
	// ConfigFile is the path of a file with additional settings for the embedded NATS server, in the configuration
	// format of NATS. Only some of its blocks are accepted. Default empty.
	ConfigFile string `yaml:"config_file"`
}
