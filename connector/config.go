package connector

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/validate"
)

// Config is the whole configuration of a Server. Start from DefaultConfig; New validates it. The yaml tags are the
// keys of the configuration file; fields without one are for host programs only.
type Config struct {
	// AllowInsecure lets listeners without authentication bind addresses other than loopback. Default false.
	AllowInsecure bool `yaml:"allow_insecure"`
	// Listeners are the addresses natstomp serves.
	Listeners config.Listeners `yaml:"listeners"`
	// Auth says who a client is.
	Auth config.Auth `yaml:"auth"`
	// NATS says which NATS natstomp works on.
	NATS config.NATS `yaml:"nats"`
	// Authz says who may do what.
	Authz config.Authz `yaml:"authz"`
	// Destinations maps destinations onto subjects.
	Destinations config.Destinations `yaml:"destinations"`
	// Limits guard memory and time.
	Limits config.Limits `yaml:"limits"`
	// MemoryLimit is the memory near which publishers are paused and the longest queues to clients closed, at least 64MiB;
	// 0 turns it off. Half of it is for unfinished frames and open transactions. It is compared with what the Go runtime has in the
	// whole process, a host program's memory included. Default 0.
	MemoryLimit config.Size `yaml:"memory_limit"`
	// Queues configures /queue.
	Queues config.Queues `yaml:"queues"`
	// Store configures /topic-store.
	Store config.Store `yaml:"store"`
	// RPC configures /command and /query.
	RPC config.RPC `yaml:"rpc"`
	// Transactions configures COMMIT.
	Transactions config.Transactions `yaml:"transactions"`
	// Log configures the process log.
	Log config.Log `yaml:"log"`
	// Tracing configures OpenTelemetry.
	Tracing config.Tracing `yaml:"tracing"`

	// Hooks are functions of the host program that decide about clients, and watch them. Default none.
	Hooks Hooks `yaml:"-"`
	// Exchanges are functions of the host program that say where a message goes that is sent to /exchange/<name>/<key>, by the names of the
	// exchanges: to at most 16 destinations, each of which the client must be allowed to write to. It goes nowhere else. A panic, or what is no destination, refuses the
	// SEND. Message.Destination is the exchange with its key, however the message came there. They are called as Hooks are. Default none.
	Exchanges map[string]func(*Message) []string `yaml:"-"`
	// Registerer gets the metrics too that Admin serves; from Start to Shutdown. Default nil: Admin alone shows them.
	Registerer prometheus.Registerer `yaml:"-"`
	// Logger receives the log of the server. Nothing waits for it: its handler takes records from one goroutine at a time (only
	// Enabled is asked by whoever logs), and what it does not take, since it blocks or fails, is dropped and counted. Shutdown waits for the last records up to a second. Default:
	// discard.
	Logger *slog.Logger `yaml:"-"`
	// LogLevel is the level of Logger, which operators may change while the server runs. Default nil: they cannot.
	LogLevel *slog.LevelVar `yaml:"-"`
	// Audit receives the audit log, each record with stream=audit: who came, what was refused, what an operator did. Default:
	// Logger.
	Audit *slog.Logger `yaml:"-"`
	// Settings are what operators see as the configuration in force; nothing else depends on them. Default none.
	Settings []Setting `yaml:"-"`
	// Version is what CONNECTED shows as natstomp/<version>. Default "dev".
	Version string `yaml:"-"`
}

// Setting is a key of a configuration as operators see it.
type Setting struct {
	// Key is its path, such as limits.body.
	Key string
	// Value is the text of the value. It must hold no secret.
	Value string
	// Source says where the value comes from, such as natstomp.yaml:12, or default.
	Source string
}

// DefaultConfig returns the defaults: everybody is let in, from this machine, and the NATS is embedded.
func DefaultConfig() Config {
	return Config{
		Listeners:    config.DefaultListeners(),
		Auth:         config.DefaultAuth(),
		NATS:         config.DefaultNATS(),
		Destinations: config.DefaultDestinations(),
		Limits:       config.DefaultLimits(),
		Queues:       config.DefaultQueues(),
		Store:        config.Store{MaxAge: 7 * 24 * time.Hour, MaxBytes: 10 << 30},
		RPC:          config.RPC{Timeout: 30 * time.Second},
		Transactions: config.Transactions{Remember: 24 * time.Hour},
		Log:          config.Log{Level: "info", Format: "auto"},
		Version:      "dev",
	}
}

// Validate checks every key of c and the rules between keys. It returns nil, or FieldErrors with every error that it
// found. It checks values only: missing files and occupied addresses are reported by New and Start.
func (c Config) Validate() error {
	return validate.Check(validate.Input{
		AllowInsecure: c.AllowInsecure, Listeners: c.Listeners, Auth: c.Auth, NATS: c.NATS, Authz: c.Authz,
		Destinations: c.Destinations, Limits: c.Limits, MemoryLimit: c.MemoryLimit, Queues: c.Queues, Store: c.Store,
		RPC: c.RPC, Transactions: c.Transactions, Log: c.Log, Tracing: c.Tracing,
		HasLoginHook: c.Hooks.Login != nil, HostExchanges: c.hostExchanges(),
	})
}

// hostExchanges returns the names in c.Exchanges. The value is false for a name whose function is nil.
func (c Config) hostExchanges() map[string]bool {
	names := make(map[string]bool, len(c.Exchanges))
	for name, route := range c.Exchanges {
		names[name] = route != nil
	}
	return names
}

// embeddedPort is the address of the embedded NATS server's port. Nobody must get past the logins of STOMP clients there:
// without users or a configuration of its own the port is off (DESIGN section 6).
func (c Config) embeddedPort() string {
	e := c.NATS.Embedded
	if c.Auth.Mode != "none" && len(e.Users) == 0 && e.ConfigFile == "" {
		return "off"
	}
	return e.Listen
}

// The types of the fields of Config. Package config documents them.
type (
	Listeners       = config.Listeners
	Listener        = config.Listener
	TLSListener     = config.TLSListener
	AdminListener   = config.AdminListener
	WSListener      = config.WSListener
	Auth            = config.Auth
	JWT             = config.JWT
	Authz           = config.Authz
	NATS            = config.NATS
	NATSTLS         = config.NATSTLS
	EmbeddedNATS    = config.EmbeddedNATS
	Destinations    = config.Destinations
	Subjects        = config.Subjects
	Binding         = config.Binding
	Exchange        = config.Exchange
	ExchangeBinding = config.ExchangeBinding
	Limits          = config.Limits
	Queues          = config.Queues
	QueueSetting    = config.QueueSetting
	Store           = config.Store
	RPC             = config.RPC
	Transactions    = config.Transactions
	Log             = config.Log
	Tracing         = config.Tracing
	Size            = config.Size
	Secret          = config.Secret
	FieldError      = config.FieldError
	FieldErrors     = config.FieldErrors
)

// Auto is the Size whose text is "auto".
const Auto = config.Auto
