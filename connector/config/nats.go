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
	// URL is a comma-separated list of the URLs of external NATS servers. Default empty: use the embedded server.
	URL string `yaml:"url"`
	// Context is the name of a context of the nats command-line tool to take the connection settings from. Default
	// empty.
	Context string `yaml:"context"`
	// Creds is the path of a NATS credentials file. Default empty.
	Creds string `yaml:"creds"`
	// NKey is the path of an NKey seed file. Default empty.
	NKey string `yaml:"nkey"`
	// User is the user name for logging in to an external NATS server. Default empty.
	User string `yaml:"user"`
	// Password is the password of nats.user. Default empty.
	Password string `yaml:"password" secret:"true"`
	// Token is the token for logging in to an external NATS server. Default empty.
	Token string `yaml:"token" secret:"true"`
	// TLS configures TLS for the connection to an external NATS server.
	TLS NATSTLS `yaml:"tls"`
	// Domain is the JetStream domain. Default empty.
	Domain string `yaml:"domain"`
	// Replicas is the number of replicas of the streams that natstomp creates on an external NATS server: auto, 1, 3 or
	// 5. Default auto.
	Replicas string `yaml:"replicas"`
	// Durability is the durability that the CONNECTED frame reports when an external NATS server is used. Default
	// empty: report nats;r=<replicas>.
	Durability string `yaml:"durability"`
	// PublishTimeout is how long a SEND to a stored destination waits for the PubAck from JetStream. Default 15 s.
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
			Listen:     "127.0.0.1:4222",
			Durability: DurabilityFsync,
		},
	}
}

// External reports whether n names an external NATS server, by URL or by context.
func (n NATS) External() bool { return n.URL != "" || n.Context != "" }

// NATSTLS configures TLS for the connection to an external NATS server. All fields are unset by default.
type NATSTLS struct {
	// CAFile is the path of a PEM file with the certificate authorities to trust. If it is empty, the system's
	// authorities are used.
	CAFile string `yaml:"ca_file"`
	// CertFile is the path of a PEM file with the client certificate.
	CertFile string `yaml:"cert_file"`
	// KeyFile is the path of a PEM file with the private key of the client certificate.
	KeyFile string `yaml:"key_file"`
	// First performs the TLS handshake before the server sends its INFO message. Default false.
	First bool `yaml:"first"`
}

// EmbeddedNATS configures the NATS server that runs inside the natstomp process.
type EmbeddedNATS struct {
	// StoreDir is the directory in which JetStream stores its data. Default ./natstomp-data.
	StoreDir string `yaml:"store_dir"`
	// Listen is the host:port on which native NATS clients can connect, or "off". Default 127.0.0.1:4222.
	Listen string `yaml:"listen"`
	// Users are the "name:password" credentials with which native NATS clients log in. Default none.
	Users []string `yaml:"users" secret:"true"`
	// Durability is where a stored message must be before its RECEIPT is sent: fsync (synced to disk), os (written to
	// the operating system) or memory. Default fsync.
	Durability string `yaml:"durability"`
	// ConfigFile is the path of a nats-server configuration file for any other server settings. Default empty.
	ConfigFile string `yaml:"config_file"`
}
