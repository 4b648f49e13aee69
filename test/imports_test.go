package test

// allowedImports lists, for each product package, the packages of this module that it may import. A package that is not
// listed may import none. A path that ends in "/..." stands for all packages below it.
//
// Imports point one way: from cmd to connector to bridge to router. The exceptions are connector/frame and
// connector/config, which import no other package of the module and may be used from anywhere. No package below
// connector imports connector itself, so a session cannot reach the Server.
var allowedImports = map[string][]string{
	"cmd/natstomp":                 {"cmd/natstomp/internal/...", "connector", "connector/localtoken", "connector/logqueue"},
	"cmd/natstomp/internal/client": {"cmd/natstomp/internal/cli", "connector/frame", "connector/stompws"},
	"cmd/natstomp/internal/command/admin": {
		"authz", "cmd/natstomp/internal/cli", "cmd/natstomp/internal/settings", "connector/localtoken",
	},
	"cmd/natstomp/internal/command/bench": {
		"cmd/natstomp/internal/cli", "cmd/natstomp/internal/client", "connector/frame",
	},
	"cmd/natstomp/internal/command/credentials": {
		"cmd/natstomp/internal/cli", "cmd/natstomp/internal/settings", "connector/auth", "connector/localtoken",
	},
	"cmd/natstomp/internal/command/message": {
		"cmd/natstomp/internal/cli", "cmd/natstomp/internal/client", "connector/frame",
	},
	"cmd/natstomp/internal/command/policy": {
		"authz", "bridge/broker", "cmd/natstomp/internal/cli", "cmd/natstomp/internal/command/admin",
		"cmd/natstomp/internal/settings", "connector", "connector/resolve", "policies", "bridge/natserr",
	},
	"cmd/natstomp/internal/command/token": {
		"cmd/natstomp/internal/cli", "cmd/natstomp/internal/settings", "connector", "connector/auth",
		"connector/resolve",
	},
	"cmd/natstomp/internal/settings": {
		"authz", "cmd/natstomp/internal/cli", "connector", "connector/auth", "connector/resolve",
	},
	"connector": {
		"bridge/backup",
		"authz", "bridge", "bridge/broker", "bridge/fairqueue", "bridge/nodes", "bridge/redo", "bridge/user", "connector/auth",
		"bridge/message", "bridge/storecheck", "bridge/peertoken", "bridge/warning", "bridge/cluster", "bridge/natserr",
		"connector/config", "connector/frame", "connector/internal/...", "connector/localtoken", "connector/logqueue", "connector/resolve",
		"router",
	},
	"connector/auth":              {"connector/internal/ipgroup"},
	"connector/internal/loglimit": {"connector/internal/ipgroup"},
	"connector/internal/pending":  {"connector/internal/ipgroup"},
	"connector/internal/metrics":  {"bridge/natserr"},
	"connector/internal/admin":    {"bridge/natserr", "connector/internal/pending"},
	"connector/internal/backend": {
		"bridge/sessionqueue",
		"bridge/replay",
		"bridge", "bridge/broker", "bridge/browse", "bridge/message", "bridge/redo", "bridge/rpc", "bridge/stream",
		"connector/frame", "router",
	},
	"connector/internal/clienterr": {
		"bridge/backup",
		"bridge/sessionqueue",
		"bridge", "bridge/broker", "bridge/redo", "bridge/rpc", "bridge/stream", "connector/frame", "router",
		"bridge/share", "router/exchange",
	},
	"connector/internal/compatlog": {"connector/internal/admin", "connector/internal/clienterr", "router/compat"},
	"connector/internal/headers": {
		"bridge/message", "bridge/queueargs", "router/exchange",
		"bridge", "bridge/stream", "connector/config", "connector/frame", "connector/internal/clienterr", "router",
		"router/compat",
		"bridge/replay",
	},
	"connector/internal/listen": {"connector/internal/pending", "connector/stompws"},
	"connector/internal/operator": {
		"bridge/backup",
		"bridge/browse", "bridge/durable", "bridge/queueargs", "bridge/queueedit", "bridge/share", "connector/internal/clienterr",
		"authz", "bridge", "bridge/broker", "bridge/message", "bridge/monitor", "bridge/nodes", "bridge/redo", "bridge/sessionqueue", "bridge/stream",
		"connector/config", "connector/frame", "connector/internal/admin", "connector/internal/metrics",
		"connector/internal/hooks", "bridge/cluster", "bridge/natserr",
		"connector/internal/registry", "connector/internal/session", "connector/resolve", "router",
	},
	"connector/internal/outbox": {
		"bridge/stream", "connector/frame", "connector/internal/traffic",
	},
	"connector/internal/receipts": {"bridge/stream", "connector/frame"},
	"connector/internal/registry": {
		"bridge/redo", "bridge/user", "connector/config", "connector/frame", "connector/internal/admin",
		"connector/internal/backend", "connector/internal/clienterr", "connector/internal/metrics",
		"connector/internal/listen", "connector/internal/pending", "connector/internal/socket",
		"connector/internal/pressure", "connector/internal/session", "connector/internal/traffic", "router",
		"bridge/share", "connector/internal/subquota",
	},
	"connector/internal/session": {
		"connector/internal/compatlog",
		"bridge/queueargs",
		"authz", "bridge", "bridge/browse", "bridge/message", "bridge/redo", "bridge/rpc", "bridge/stream",
		"bridge/share",
		"bridge/user", "connector/auth", "connector/config", "connector/frame", "connector/internal/ackwindow",
		"connector/internal/admin", "connector/internal/backend", "connector/internal/clienterr",
		"connector/internal/headers", "connector/internal/listen", "connector/internal/loglimit",
		"connector/internal/metrics", "connector/internal/outbox", "connector/internal/pressure",
		"connector/internal/closecause", "connector/internal/framelimits", "connector/internal/hooks",
		"connector/internal/incoming", "connector/internal/login", "connector/internal/txbuffer",
		"connector/internal/receipts", "connector/internal/socket", "connector/internal/tracing", "connector/internal/ondemand",
		"connector/internal/traffic", "connector/resolve", "router", "router/exchange", "router/selector",
		"bridge/replay", "bridge/fairqueue", "connector/internal/subquota", "connector/internal/failures", "router/compat",
	},
	"connector/internal/subquota":    {"bridge/share", "connector/internal/clienterr", "router"},
	"connector/internal/failures":    {},
	"connector/internal/closecause":  {"bridge/stream", "connector/internal/clienterr"},
	"connector/internal/framelimits": {"connector/config", "connector/frame", "connector/internal/clienterr"},
	"connector/internal/hooks": {
		"authz", "connector/auth", "connector/frame", "connector/internal/admin", "connector/internal/clienterr",
		"connector/internal/closecause", "router",
	},
	"connector/internal/incoming": {"connector/internal/clienterr", "router"},
	"connector/internal/login": {
		"connector/auth", "connector/frame", "connector/internal/listen", "connector/internal/socket",
	},
	"connector/internal/txbuffer": {"connector/config", "connector/internal/clienterr", "connector/internal/socket"},
	"connector/internal/socket": {
		"connector/frame", "connector/internal/clienterr", "connector/internal/listen",
		"connector/internal/pressure",
	},
	"connector/internal/tracing": {
		"bridge/stream", "connector/frame", "connector/internal/clienterr",
	},
	"connector/internal/traffic": {
		"connector/frame", "connector/internal/listen", "connector/internal/metrics", "connector/internal/socket",
		"router",
	},
	"connector/internal/validate": {
		"bridge/message", "connector/auth", "connector/config", "connector/resolve", "router", "router/exchange",
	},
	"connector/resolve": {
		"bridge/sessionqueue",
		"bridge/queueargs",
		"authz", "bridge", "bridge/stream", "connector/auth", "connector/config", "router", "router/exchange",
	},
	"bridge/backup": {
		"bridge", "bridge/broker", "bridge/cluster", "bridge/durable", "bridge/internal/parallel", "bridge/nodes", "bridge/redo",
		"bridge/sessionqueue", "bridge/stream", "router",
	},
	"bridge/backlog": {"bridge/broker", "bridge/message", "bridge/stream", "bridge/warning", "router"},
	"bridge": {
		"bridge/sessionqueue",
		"bridge/dispatch", "bridge/fairqueue",
		"bridge/queueargs", "bridge/queuelength",
		"bridge/internal/lazy", "bridge/internal/parallel", "bridge/internal/window",
		"bridge/backlog", "bridge/durable",
		"bridge/clusterlock", "bridge/queuetable", "bridge/queueusage", "bridge/share",
		"bridge/broker", "bridge/browse", "bridge/message", "bridge/rpc", "bridge/stream", "connector/frame",
		"bridge/internal/msgsize", "bridge/internal/resend", "bridge/livetopic", "bridge/replay",
		"bridge/fanout", "bridge/native", "bridge/pacer", "bridge/warning", "router",
	},
	"bridge/broker":             {"bridge/internal/barrier", "bridge/internal/fsync", "bridge/internal/nodestore", "connector/config"},
	"bridge/internal/nodestore": {"bridge/internal/fsync", "connector/config"},
	"bridge/browse":             {"bridge/broker", "bridge/message", "bridge/stream", "router"},
	"bridge/cluster":            {"bridge/broker", "bridge/warning"},
	"bridge/clusterlock":        {"bridge/broker", "bridge/stream"},
	"bridge/dispatch":           {"bridge/broker", "bridge/fairqueue", "bridge/message", "router/selector"},
	"bridge/fanout":             {"bridge/fairqueue", "bridge/message", "router", "router/selector"},
	"bridge/internal/msgsize":   {"bridge/broker"},
	"bridge/internal/readlimit": {"bridge/fairqueue"},
	"bridge/internal/resend":    {"bridge/broker"},
	"bridge/internal/rotation":  {},
	"bridge/internal/barrier":   {},
	"bridge/internal/lazy":      {},
	"bridge/internal/window":    {"bridge/broker"},
	"bridge/internal/withhold":  {},
	"bridge/internal/nackbatch": {},
	"bridge/livetopic":          {"bridge/broker", "bridge/fanout", "bridge/message", "bridge/rpc", "bridge/stream", "router"},
	"bridge/message":            {"bridge/fairqueue", "connector/frame", "router", "router/selector"},
	"bridge/markers":            {"bridge/broker", "bridge/browse", "bridge/stream"},
	"bridge/monitor":            {"bridge/broker", "bridge/browse", "bridge/markers", "bridge/queueargs", "bridge/stream", "router"},
	"bridge/native":             {"bridge/broker", "bridge/warning", "router"},
	"bridge/nodes":              {"bridge/broker"},
	"bridge/pacer":              {},
	"bridge/queueargs":          {},
	"bridge/queueedit":          {"bridge", "bridge/broker", "bridge/queueargs", "bridge/stream", "router"},
	"bridge/queuelength":        {"bridge/broker", "bridge/browse", "bridge/internal/window", "bridge/message", "bridge/queueargs", "bridge/stream"},
	"bridge/queuetable":         {"bridge/share"},
	"bridge/sessionqueue":       {"bridge/broker", "bridge/browse", "bridge/message", "bridge/share", "bridge/stream", "router"},
	"bridge/queueusage":         {"bridge/broker", "bridge/clusterlock", "bridge/stream"},
	"bridge/redo": {
		"bridge/browse", "bridge/markers", "bridge/queueargs",
		"bridge/internal/msgsize", "bridge/internal/window", "bridge/warning",
		"bridge", "bridge/broker", "bridge/message", "bridge/share", "bridge/stream", "router",
	},
	"bridge/durable": {
		"bridge/backlog", "bridge/broker", "bridge/browse", "bridge/dispatch", "bridge/message", "bridge/share", "bridge/stream",
		"router", "router/selector",
	},
	"bridge/rpc":        {"bridge/broker", "bridge/message", "connector/frame", "router"},
	"bridge/storecheck": {"bridge", "bridge/broker", "bridge/sessionqueue", "bridge/stream", "bridge/warning", "connector/config", "router"},
	"bridge/stream": {
		"bridge/dispatch",
		"bridge/fairqueue", "bridge/internal/msgsize", "bridge/internal/rotation", "bridge/internal/window", "bridge/internal/withhold",
		"bridge/broker", "bridge/internal/nackbatch", "bridge/internal/resend", "bridge/message", "router",
		"bridge/internal/nodestore", "bridge/internal/readlimit", "bridge/replay",
	},
	"bridge/user":     {"bridge/broker", "bridge/message", "connector/frame", "router"},
	"router":          {"router/compat"},
	"router/exchange": {"router"},
	"bridge/warning":  {"bridge/natserr"},
}

// allowedImportersByLibrary lists, for each third-party library, the product packages that may import it. The longest
// matching path applies. Add a library here when you introduce it.
var allowedImportersByLibrary = map[string][]string{
	"github.com/nats-io/nats.go": {
		"bridge/backup", "bridge/internal/barrier", "bridge/markers",
		"bridge/queueargs", "bridge/queueedit", "bridge/queuelength",
		"bridge/internal/window", "bridge/peertoken",
		"bridge/backlog", "bridge/durable",
		"bridge/clusterlock", "bridge/dispatch", "bridge/queueusage", "bridge/sessionqueue",
		"bridge/storecheck", "bridge/cluster", "bridge/natserr",
		"bridge", "bridge/broker", "bridge/browse", "bridge/internal/resend", "bridge/message", "bridge/monitor",
		"bridge/nodes", "bridge/redo", "bridge/rpc", "bridge/stream", "bridge/user",
		"bridge/fanout", "bridge/internal/msgsize", "bridge/livetopic", "bridge/replay",
	},
	"github.com/klauspost/compress":              {"bridge/backup"},
	"github.com/nats-io/nats-server/v2":          {"bridge/backup", "bridge/broker", "bridge/cluster"},
	"github.com/synadia-io/orbit.go/natscontext": {"bridge/broker"},
	"github.com/casbin/casbin/v2":                {"authz"},
	"github.com/golang-jwt/jwt/v5":               {"connector/auth"},
	"github.com/MicahParks/keyfunc/v3":           {"connector/auth"},
	"github.com/prometheus/client_golang":        {"connector/internal/metrics"},
	"github.com/prometheus/client_golang/prometheus": {
		"connector", "connector/internal/metrics",
	},
	"github.com/prometheus/client_golang/prometheus/promhttp": {
		"connector/internal/metrics",
	},
	"go.opentelemetry.io/otel": {
		"cmd/natstomp", "connector", "connector/config", "connector/internal/session", "connector/internal/tracing",
	},
	"go.opentelemetry.io/otel/sdk":       {"cmd/natstomp"},
	"go.opentelemetry.io/otel/exporters": {"cmd/natstomp"},
	"github.com/gobwas/ws":               {"connector/stompws"},
	"github.com/pires/go-proxyproto":     {"connector/internal/listen"},
	"github.com/fsnotify/fsnotify":       {"authz"},
	"github.com/cenkalti/backoff/v5": {
		"bridge/broker", "cmd/natstomp/internal/command/policy", "connector",
	},
	"github.com/HdrHistogram/hdrhistogram-go": {
		"cmd/natstomp/internal/command/bench",
	},
	"github.com/agnivade/levenshtein": {"cmd/natstomp/internal/settings"},
	"github.com/spf13/cobra":          {"cmd/natstomp", "cmd/natstomp/internal/..."},
	"github.com/spf13/pflag":          {"cmd/natstomp/internal/settings"},
	"go.yaml.in/yaml/v3": {
		"cmd/natstomp/internal/command/policy", "cmd/natstomp/internal/settings",
	},
	"golang.org/x/crypto": {"connector/auth"},
	"golang.org/x/sync":   {"bridge", "bridge/broker", "bridge/durable", "bridge/internal/parallel", "bridge/monitor", "bridge/pacer", "bridge/redo", "bridge/sessionqueue"},
	"golang.org/x/sys": {
		"bridge/broker", "bridge/internal/fsync", "cmd/natstomp/internal/command/message",
		"connector/internal/listen",
	},
	"golang.org/x/term": {
		"cmd/natstomp/internal/cli", "cmd/natstomp/internal/command/admin",
	},
}
