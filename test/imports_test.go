package test

// layers orders the product packages from top to bottom. A package may import the packages of its own layer and of the
// layers below it. A path that ends in "/..." stands for that package and all packages below it.
var layers = [][]string{
	{"cmd/natstomp/...", "policies"},
	{"connector"},
	{"connector/internal/operator", "connector/internal/admin"},
	{"connector/internal/connections"},
	{"connector/internal/session"},
	{"connector/access"},
	{"connector/internal/backend", "connector/internal/gateway", "connector/internal/headers", "connector/internal/socket", "connector/resolve"},
	{"connector/internal/memlimit", "connector/internal/clienterr", "connector/internal/listen", "connector/internal/metrics", "connector/internal/overflow"},
	{"authz", "connector/auth", "connector/logging", "connector/stompws", "connector/internal/ipgroup"},
	{"bridge/backup", "bridge/storecheck", "bridge/transaction"},
	{"bridge"},
	{"bridge/queue", "bridge/sessionqueue", "bridge/storedtopic", "bridge/topic"},
	{"bridge/cluster"},
	{"bridge/stream"},
	{"bridge/dispatch", "bridge/rpc"},
	{"bridge/broker", "bridge/dataformat", "bridge/internal/..."},
	{"bridge/certexpiry", "bridge/message", "bridge/network", "bridge/share", "bridge/warning"},
	{"router/..."},
	{"connector/adminapi", "connector/config", "connector/frame", "connector/safetext", "connector/textfile"},
	{"connector/bufferpool"},
}

// importersByLibrary lists, for each third-party library, the product packages that may import it. The longest matching
// path applies. Add a library here when you introduce it.
var importersByLibrary = map[string][]string{
	"github.com/nats-io/nats.go":                 {"bridge/..."},
	"github.com/nats-io/nats-server/v2":          {"bridge/backup", "bridge/broker", "bridge/cluster", "bridge/dataformat", fieldsPackage},
	"github.com/nats-io/nkeys":                   {"bridge/broker"},
	"github.com/synadia-io/orbit.go/natscontext": {"bridge/broker"},
	"github.com/minio/highwayhash":               {"bridge/internal/nodestore"},
	"github.com/klauspost/compress":              {"bridge/backup"},
	"github.com/casbin/casbin/v2":                {"authz"},
	"github.com/golang-jwt/jwt/v5":               {"connector/auth"},
	"github.com/go-ldap/ldap/v3":                 {"connector/auth"},
	"github.com/MicahParks/keyfunc/v3":           {"connector/auth"},
	"github.com/prometheus/client_golang":        {"connector", "connector/internal/metrics"},
	"go.opentelemetry.io/otel":                   {"cmd/natstomp", "connector", "connector/config", "connector/internal/session"},
	"go.opentelemetry.io/otel/sdk":               {"cmd/natstomp"},
	"go.opentelemetry.io/otel/exporters":         {"cmd/natstomp"},
	"github.com/gobwas/ws":                       {"connector/stompws"},
	"github.com/pires/go-proxyproto":             {"connector/internal/listen"},
	"github.com/cenkalti/backoff/v7":             {"bridge/broker", "cmd/natstomp/...", "connector"},
	"github.com/HdrHistogram/hdrhistogram-go":    {"cmd/natstomp/..."},
	"github.com/agnivade/levenshtein":            {"cmd/natstomp/..."},
	"github.com/KimMachineGun/automemlimit":      {"cmd/natstomp"},
	"github.com/magiconair/properties":           {"cmd/natstomp/internal/command/migrate/importer"},
	"github.com/spf13":                           {"cmd/natstomp/..."},
	"go.yaml.in/yaml/v4":                         {"cmd/natstomp/..."},
	"golang.org/x/crypto":                        {"bridge/internal/nodestore", "connector/auth"},
	"golang.org/x/net":                           {"cmd/natstomp/internal/command/migrate/importer"},
	"golang.org/x/net/proxy":                     {"bridge/broker"},
	"golang.org/x/sync":                          {"bridge/..."},
	"golang.org/x/sys":                           {"bridge/...", "cmd/natstomp/...", "connector/internal/listen"},
	"golang.org/x/term":                          {"cmd/natstomp/..."},
	"golang.org/x/text":                          {"authz", "cmd/natstomp/internal/command/migrate/importer", "connector/textfile"},
}

// fieldsPackage is the only package that may touch the private fields and variables of nats-server.
const fieldsPackage = "bridge/internal/natsfields"

// unsafeImporters lists the product code that may import unsafe, without which no private field can be read.
var unsafeImporters = []string{fieldsPackage + "/...", "bridge/internal/fsync/aio_linux.go"}
