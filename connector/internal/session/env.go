package session

import (
	"context"
	"log/slog"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/overflow"
	"github.com/natstomp/natstomp/connector/logging"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// Env is everything that the connections of one server share. It must not be copied.
type Env struct {
	Settings
	Services
	SharedState

	routersByHost map[router.Host]*router.Router // for clients; it never changes
}

// NewEnv returns the environment of a server. The caller may complete its Services until it admits a connection.
func NewEnv(settings Settings, services Services) *Env {
	env := &Env{Settings: settings, Services: services, routersByHost: map[router.Host]*router.Router{}}
	for _, host := range settings.Router.Hosts() {
		env.routersByHost[host] = settings.Router.ForHost(host)
	}
	env.MaxBodyBytes.Store(int64(settings.Limits.Body))
	for p := range env.storeTimers {
		env.storeTimers[p] = services.Metrics.Timer(router.Pattern(p).String())
	}
	return env
}

// Settings are the parts of the configuration that connections read. They never change.
type Settings struct {
	DefaultHostName string // destinations.default_host, without a leading slash
	Limits          config.Limits
	Queues          config.Queues
	RPC             config.RPC
	Transactions    config.Transactions
	TokenCookie     string          // the setting auth.jwt.cookie, which names the cookie that holds a token
	ServerHeader    string          // the value of the server header of CONNECTED
	StoredTopics    []string        // the subjects of the setting destinations.stored_topics
	DeclaredQueues  map[string]bool // queues.declare and, if access is restricted, the shared dead-letter queues
	VerifyUserID    bool            // headers.verify_user_id is set, and clients must log in
	IsJMS           bool            // the setting headers.jms
	AddsUserID      bool            // headers.jmsx_user_id is set, and clients must log in
	Dialect         headers.Dialect // the setting headers.dialect
	CloseOnError    bool            // the setting close_on_error
	// OverflowThresholdBytes is the size of the outbox from which topic messages go to the overflow, if that has ample
	// room. It is at most limits.pending_bytes.
	OverflowThresholdBytes int
	// IsSingleNode is true if NATS is embedded and not part of a cluster.
	IsSingleNode bool
	// Store holds the limits of stored topics and durable subscriptions.
	Store config.Store
	// RedeliverTopics is the setting destinations.redeliver_topics.
	RedeliverTopics bool
	// MessageDefaults is the setting headers.message_defaults.
	MessageDefaults *message.DefaultHeaders
	// Router and Exchanges are compiled from the destinations section.
	Router    *router.Router
	Exchanges exchange.Set
}

// Parser returns the parser for the destinations of operators, which may name a virtual host.
func (s *Settings) Parser() access.Parser {
	return access.Parser{
		Router: s.Router, Exchanges: s.Exchanges, Dialect: string(s.Dialect), MaxLength: s.Limits.Destination,
		StompResponders: s.RPC.StompResponders,
	}
}

// Services are the parts of the server that connections call. The fields do not change once a connection has been
// admitted.
type Services struct {
	Backend   backend.Backend
	Watches   *queue.Watches   // receives the events of the queues that operators watch
	Overflow  *overflow.Store  // nil if topic messages cannot wait on disk
	Scheduler *share.Scheduler // runs selectors and /user deliveries separately for each user

	// Authentication and authorization.
	AuthService   *auth.Service
	LoginThrottle *auth.LoginThrottle
	Authorizer    *authz.Authorizer // nil if every client may do everything

	// Callbacks into the server and the host application.
	Hooks Hooks
	// RouteExchange returns the destinations for a message that was sent to an exchange of the host application.
	RouteExchange func(c *Conn, name string, m *HookMessage) []string
	// NewPublicSession creates the value that represents a connection to the host application.
	NewPublicSession func(c *Conn) any
	// CheckAvailable returns nil if the server can accept a CONNECT, and otherwise the reason why it cannot.
	CheckAvailable func() error
	// ReadQueueStatistics returns the current figures of all queues. It may block for seconds. The caller must not
	// modify the result.
	ReadQueueStatistics func(ctx context.Context, withVirtualQueues bool) ([]metrics.Queue, error)
	// RecordRefusal records an ERROR that a client received, for the admin API.
	RecordRefusal func(adminapi.Refusal)

	// Logs, metrics and traces.
	Logs    Logs
	Metrics *metrics.Metrics
	Tracer  trace.Tracer // nil if tracing is off
	// storeTimers measure how long it takes to store a SEND. There is one for each kind of destination.
	storeTimers [NumPatterns]*metrics.Timer

	// The enforcement of memory_limit. These fields are nil without that setting.
	MemoryGuard        *memlimit.Guard
	MemoryBudget       *memlimit.Budget // for incomplete frames and open transactions
	SubscriptionMemory *memlimit.Ledger
}

// SharedState holds the flags and counters that change while the server runs. All of them are safe for concurrent use.
type SharedState struct {
	// The server changes the fields in this group.
	Stopping                   atomic.Bool  // the server has begun to shut down
	Draining                   atomic.Bool  // an operator has drained the node, so it accepts no clients
	MaxBodyBytes               atomic.Int64 // the maximum body size in bytes: limits.body, or less if NATS requires it
	InProcessSubscriptionCount atomic.Int32 // the number of subscriptions of the host application

	// The connections change the fields in this group.
	Stats              Stats
	failuresPerMessage failureCounter // counts the NACKs and ack timeouts of each message
	// disconnectsPerMessage counts, for each message, how often a client disconnected abruptly while this message was
	// its oldest unacked message. A high count suggests that the message crashes its consumers.
	disconnectsPerMessage failureCounter
	subscriberCounts      subscriberCounts
	namedQueues           namedQueueTable
	topicOverlaps         memlimit.Overlaps
}

// Logs are the two logs of a server, with the limiters that keep clients from flooding them.
type Logs struct {
	Log, Audit               *slog.Logger
	LogLimiter, AuditLimiter *logging.ClientLimiter
	// AuthFailureLimiter limits the audit records of failed logins. Its events are a code, a space and the user.
	AuthFailureLimiter *logging.Limiter
	// Compatibility records the compatibility warnings, and writes the first of each kind to Log.
	Compatibility *headers.WarningLog
}
