package connector

import (
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/resolve"
)

// Auto is the [Size] that is written as "auto" in the configuration file.
const Auto = config.Auto

// None turns a limit of a [QueueSetting] off, whereas a zero field inherits the limit.
const None = config.None

// AutoAge is the value of Store.MaxAge that is written as "auto" in the configuration file.
const AutoAge = config.AutoAge

// Config is the complete configuration of a [Server]. Start from [DefaultConfig], [ActiveMQProfile] or
// [RabbitMQProfile] and change the fields that you need; [New] validates the result.
//
// The yaml tags are the keys of the configuration file, which docs/reference/configuration.md lists. Comments in this
// package refer to settings by these keys: limits.body is Config.Limits.Body. Fields tagged "-" can only be set from
// Go.
type Config struct {
	// AllowInsecure allows listeners without authentication on addresses that other machines can reach. By default,
	// natstomp refuses to start if clients need no login and any listener or port of the embedded NATS server has such
	// an address. If clients must log in, this setting does not allow a port without a login. Default false.
	AllowInsecure bool `yaml:"allow_insecure"`
	// CloseOnError closes the connection after every ERROR frame, as the STOMP specification requires. If it is false,
	// the connection stays open after an ERROR that concerns only one frame, such as a denied permission. Errors of
	// framing, authentication and storage always close the connection. Clients should add a receipt header to SEND and
	// COMMIT, so that the ERROR can name the frame. Without that header, a refused COMMIT or a refused SEND outside a
	// transaction still closes the connection, because the client could miss the loss. Default true.
	CloseOnError bool `yaml:"close_on_error"`
	// Listeners configures the addresses on which natstomp accepts connections.
	Listeners Listeners `yaml:"listeners"`
	// Auth configures how clients are authenticated.
	Auth Auth `yaml:"auth"`
	// NATS configures the embedded NATS server or the connection to an external one.
	NATS NATS `yaml:"nats"`
	// Cluster joins the embedded NATS servers of several nodes into a cluster.
	Cluster Cluster `yaml:"cluster"`
	// Authz configures the policy that gives clients their permissions.
	Authz Authz `yaml:"authz"`
	// Destinations configures how STOMP destinations map to NATS subjects.
	Destinations Destinations `yaml:"destinations"`
	// Headers configures how natstomp reads headers, and the headers that it adds or verifies.
	Headers Headers `yaml:"headers"`
	// Limits sets size limits, count limits and timeouts.
	Limits Limits `yaml:"limits"`
	// MemoryLimit is the memory limit of the process. The minimum is 64MiB. 0 means no limit. Near the limit, natstomp
	// pauses publishers and closes the connections with the largest outgoing backlog. natstomp caps the total memory
	// for partly received frames and open transactions at about half of the limit. If a Go application embeds natstomp,
	// the application's memory counts toward the limit. In a container or a service with a memory limit, the natstomp
	// program uses three quarters of that limit unless this is set. Default 0.
	MemoryLimit Size `yaml:"memory_limit"`
	// Queues configures queues, the destinations under /queue.
	Queues Queues `yaml:"queues"`
	// Store configures stored topics, the destinations under /topic-store.
	Store Store `yaml:"store"`
	// ConfirmDrop allows a start whose new limits delete stored messages. Without it, such a start stops with the
	// number of messages and a code. Set ConfirmDrop to that code. It confirms only that one change, and has no effect
	// on later ones. Default empty.
	ConfirmDrop string `yaml:"confirm_drop"`
	// RPC configures request-reply messaging, the destinations under /command and /query.
	RPC RPC `yaml:"rpc"`
	// Transactions configures STOMP transactions.
	Transactions Transactions `yaml:"transactions"`
	// Log configures the log of the natstomp command. A host application sets Logger instead.
	Log Log `yaml:"log"`
	// Tracing configures OpenTelemetry tracing.
	Tracing Tracing `yaml:"tracing"`

	// Hooks are callbacks with which the host application authenticates, authorizes and observes clients. Default none.
	Hooks Hooks `yaml:"-"`
	// Exchanges maps exchange names to routing functions. For a message sent to /exchange/<name>/<key>, the function
	// registered under <name> returns up to 16 destinations, and the message is sent only to those. The client needs
	// write permission for each of them. The SEND is rejected if the function panics or returns an invalid destination.
	//
	// Message.Destination is the exchange with its routing key, regardless of how the message reached the exchange. The
	// functions are called under the same concurrency rules as [Hooks]. Default none.
	Exchanges map[string]func(*Message) []string `yaml:"-"`
	// Registerer is an additional Prometheus registry for the server's metrics. Start registers them and Shutdown
	// unregisters them. Default nil: the metrics are only served by the admin listener and by [Server.Admin].
	Registerer prometheus.Registerer `yaml:"-"`
	// Logger receives the server's log. Logging never blocks the server: records are queued and passed to the handler
	// by one goroutine at a time. Only the handler's Enabled method is called by the goroutine that logs. If the
	// handler blocks or fails, records are dropped and counted. Shutdown waits up to 1 s for queued records. Default
	// nil: the log is discarded.
	Logger *slog.Logger `yaml:"-"`
	// LogLevel is the variable that controls the level of Logger. If it is set, operators can change the level at run
	// time through the admin API. Default nil.
	LogLevel *slog.LevelVar `yaml:"-"`
	// Audit receives the audit log, which records logins, rejected requests and operator actions. Each record has the
	// attribute stream=audit. Default nil: the records go to Logger.
	Audit *slog.Logger `yaml:"-"`
	// AdminToken is a token with full access to the admin listener, in addition to listeners.admin.tokens. It must be
	// long and random. If it is set, callers on the same machine need credentials too. The natstomp command passes its
	// generated token here. Behind a load balancer, give all nodes the same token. Default: if clients must log in, a
	// random token, which [Server.AdminToken] returns; otherwise none.
	AdminToken Secret `yaml:"-"`
	// AdminTokenDirs lists directories for the token file, which gives the natstomp command full access to the admin
	// listener. If that listener requires credentials, Start writes the file (mode 0600) to the first directory that it
	// can create or write to, and Shutdown removes it. With an empty list, no file is written. Default nil: if clients
	// must log in, the directories in which the natstomp command looks; otherwise none.
	AdminTokenDirs []string `yaml:"-"`
	// Settings is the effective configuration as the admin API shows it to operators. It is only used for display.
	// Default none.
	Settings []Setting `yaml:"-"`
	// Version is the version that the CONNECTED frame reports as natstomp/<version>. Default "dev".
	Version string `yaml:"-"`
}

// Setting is one configuration value as the admin API shows it to operators.
type Setting struct {
	// Key is the path of the setting, for example "limits.body".
	Key string
	// Value is the value formatted as text. It must not contain a secret.
	Value string
	// Source is the origin of the value, for example "natstomp.yaml:12" or "default".
	Source string
}

// DefaultConfig returns the default configuration: an embedded NATS server, listeners on loopback addresses, and no
// authentication.
func DefaultConfig() Config {
	return Config{
		CloseOnError: true,
		Listeners:    config.DefaultListeners(),
		Auth:         config.DefaultAuth(),
		NATS:         config.DefaultNATS(),
		Destinations: config.DefaultDestinations(),
		Headers:      config.DefaultHeaders(),
		Limits:       config.DefaultLimits(),
		Queues:       config.DefaultQueues(),
		Store:        Store{MaxAge: AutoAge, MaxBytes: 10 << 30},
		RPC:          RPC{Timeout: 30 * time.Second},
		Transactions: Transactions{Remember: 24 * time.Hour},
		Log:          Log{Level: "info", Format: "auto"},
		Version:      "dev",
	}
}

// Validate checks every setting in c and the rules that involve several settings. It returns nil, or a [FieldErrors]
// with all errors found. It only checks values: New and Start report missing files and addresses that are in use.
func (c Config) Validate() error {
	c.NATS.Embedded.Listen = c.embeddedListenAddress()
	return resolve.Validate(resolve.ValidationInput{
		AllowInsecure: c.AllowInsecure, Listeners: c.Listeners, Auth: c.Auth, NATS: c.NATS, Authz: c.Authz,
		Destinations: c.Destinations, Limits: c.Limits, MemoryLimit: c.MemoryLimit, Queues: c.Queues, Store: c.Store,
		Headers: c.Headers, RPC: c.RPC, Transactions: c.Transactions, Log: c.Log, Tracing: c.Tracing, Cluster: c.Cluster,
		HasLoginHook: c.Hooks.Login != nil, HostAppExchanges: c.hasRouteFuncByExchange(),
		HasRefusingHook: c.Hooks.Allow != nil || c.Hooks.Frame != nil || c.Hooks.Send != nil,
	})
}

// hasRouteFuncByExchange returns a map with the same keys as c.Exchanges. Each value reports whether that exchange has
// a non-nil routing function.
func (c Config) hasRouteFuncByExchange() map[string]bool {
	hasFunc := make(map[string]bool, len(c.Exchanges))
	for name, route := range c.Exchanges {
		hasFunc[name] = route != nil
	}
	return hasFunc
}

// serverHeader returns the value of the server header of CONNECTED.
func (c Config) serverHeader() string {
	if c.Headers.ServerComment == "" {
		return "natstomp/" + c.Version
	}
	return "natstomp/" + c.Version + " (" + c.Headers.ServerComment + ")"
}

// embeddedListenAddress returns the address at which the embedded NATS server accepts native clients. "auto" becomes
// "off" if STOMP clients must log in but the NATS server has neither users nor a configuration file. An open port would
// then let native clients bypass authentication. If the configuration file requires no login, the broker may still
// close the port: see broker.Options.IsClientPortOptional.
func (c Config) embeddedListenAddress() string {
	switch {
	case c.NATS.Embedded.Listen != "auto":
		return c.NATS.Embedded.Listen
	case c.RequiresLogin() && !c.hasNativeLogin():
		return "off"
	}
	return "127.0.0.1:4222"
}

// hasNativeLogin reports whether the embedded NATS server has settings that can make native clients log in.
func (c Config) hasNativeLogin() bool {
	return len(c.NATS.Embedded.Users) > 0 || c.NATS.Embedded.ConfigFile != ""
}

// RequiresLogin reports whether clients must log in: auth.mode is not "none", a listener requires client certificates,
// or there is a Login hook.
func (c Config) RequiresLogin() bool { return c.authMode() != "none" }

// authMode returns the value of Status.AuthMode.
func (c Config) authMode() string {
	if c.Hooks.Login != nil {
		return "hook"
	}
	if c.Auth.Mode == "none" && len(resolve.ClientCAFiles(c.Listeners)) > 0 {
		return "certificates"
	}
	return c.Auth.Mode
}

// These aliases name the types used in [Config], so that a host application only needs to import this package. See
// package [config] for their documentation.
type (
	// Listeners is an alias of [config.Listeners].
	Listeners = config.Listeners
	// Listener is an alias of [config.Listener].
	Listener = config.Listener
	// TLSListener is an alias of [config.TLSListener].
	TLSListener = config.TLSListener
	// AdminListener is an alias of [config.AdminListener].
	AdminListener = config.AdminListener
	// AdminRoles is an alias of [config.AdminRoles].
	AdminRoles = config.AdminRoles
	// WSListener is an alias of [config.WSListener].
	WSListener = config.WSListener
	// WSSListener is an alias of [config.WSSListener].
	WSSListener = config.WSSListener
	// Auth is an alias of [config.Auth].
	Auth = config.Auth
	// JWT is an alias of [config.JWT].
	JWT = config.JWT
	// LDAP is an alias of [config.LDAP].
	LDAP = config.LDAP
	// Authz is an alias of [config.Authz].
	Authz = config.Authz
	// NATS is an alias of [config.NATS].
	NATS = config.NATS
	// Cluster is an alias of [config.Cluster].
	Cluster = config.Cluster
	// ClusterTLS is an alias of [config.ClusterTLS].
	ClusterTLS = config.ClusterTLS
	// NATSTLS is an alias of [config.NATSTLS].
	NATSTLS = config.NATSTLS
	// EmbeddedNATS is an alias of [config.EmbeddedNATS].
	EmbeddedNATS = config.EmbeddedNATS
	// Destinations is an alias of [config.Destinations].
	Destinations = config.Destinations
	// Subjects is an alias of [config.Subjects].
	Subjects = config.Subjects
	// Binding is an alias of [config.Binding].
	Binding = config.Binding
	// Exchange is an alias of [config.Exchange].
	Exchange = config.Exchange
	// ExchangeBinding is an alias of [config.ExchangeBinding].
	ExchangeBinding = config.ExchangeBinding
	// Headers is an alias of [config.Headers].
	Headers = config.Headers
	// Limits is an alias of [config.Limits].
	Limits = config.Limits
	// Queues is an alias of [config.Queues].
	Queues = config.Queues
	// QueueSetting is an alias of [config.QueueSetting].
	QueueSetting = config.QueueSetting
	// Store is an alias of [config.Store].
	Store = config.Store
	// RPC is an alias of [config.RPC].
	RPC = config.RPC
	// Transactions is an alias of [config.Transactions].
	Transactions = config.Transactions
	// Log is an alias of [config.Log].
	Log = config.Log
	// Tracing is an alias of [config.Tracing].
	Tracing = config.Tracing
	// Size is an alias of [config.Size].
	Size = config.Size
	// Secret is an alias of [config.Secret].
	Secret = config.Secret
	// FieldError is an alias of [config.FieldError].
	FieldError = config.FieldError
	// FieldErrors is an alias of [config.FieldErrors].
	FieldErrors = config.FieldErrors
)
