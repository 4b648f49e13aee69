package broker

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/natscontext"
	"golang.org/x/net/proxy"

	"github.com/natstomp/natstomp/bridge/network"
	"github.com/natstomp/natstomp/connector/textfile"
)

const (
	// dialTimeout limits one attempt to connect to one server.
	dialTimeout = 3 * time.Second
	// A server counts as dead after maxPingsOutstanding unanswered pings, which are sent every pingInterval.
	pingInterval        = 5 * time.Second
	maxPingsOutstanding = 2
)

// startExternal creates the connections to an external NATS server. If the server is down, they connect as soon as it
// is available.
func (b *Broker) startExternal() error {
	e, err := newExternalNATS(b.cfg)
	if err != nil {
		return err
	}
	b.external = e
	b.connGroup = newConnGroup(b.log, b.conns())
	for _, m := range b.connGroup.members {
		nc, err := e.connect(append(b.commonOptions(m.role), b.connGroup.options(m.role, e.urls())...))
		if err != nil {
			return fmt.Errorf("connecting to NATS: %w", err)
		}
		if err := m.conn.start(nc); err != nil {
			return fmt.Errorf("subscribing to NATS replies: %w", err)
		}
		b.connGroup.add(m.role, nc)
	}
	b.JS, err = e.newJetStream(b.ControlConn.Conn)
	return err
}

// externalNATS holds the settings for connecting to an external NATS server.
type externalNATS struct {
	cfg      Config               // with the login and the TLS settings of the context, unless it has its own
	settings natscontext.Settings // from the NATS CLI context, if there is one
	// placedReplicas is the highest replica count whose probe has succeeded. See Broker.findReplicaCount.
	placedReplicas int
}

func newExternalNATS(cfg Config) (e *externalNATS, err error) {
	e = &externalNATS{cfg: cfg}
	if cfg.Context != "" {
		if e.settings, err = readNATSContext(cfg.Context); err != nil {
			return nil, fmt.Errorf("nats.context: %w", err)
		}
		e.applyContext()
	}
	return e, nil
}

// applyContext takes the login and the TLS settings that the configuration lacks from the context. natscontext.Connect
// would read the context and its files itself, without a size limit and only as plain UTF-8.
func (e *externalNATS) applyContext() {
	c, s := &e.cfg, e.settings
	if c.Creds+c.NKey+c.User+c.Token == "" {
		c.User, c.Password = s.User, s.Password
		c.Creds = expandHome(os.ExpandEnv(s.Creds))
		c.NKey = expandHome(s.NKey)
		c.Token = s.Token
	}
	if c.TLS.CertFile == "" && s.Cert != "" && s.Key != "" {
		c.TLS.CertFile, c.TLS.KeyFile = expandHome(s.Cert), expandHome(s.Key)
	}
	c.TLS.CAFile = cmp.Or(c.TLS.CAFile, expandHome(s.CA))
	c.TLS.First = c.TLS.First || s.TLSFirst
}

// expandHome replaces a leading ~ in a path of a context, as the NATS CLI does.
func expandHome(path string) string {
	if rest, ok := strings.CutPrefix(path, "~"); ok {
		if u, err := user.Current(); err == nil {
			return u.HomeDir + rest
		}
	}
	return path
}

// urls returns the servers to try. The setting nats.url takes precedence over the URL of the context.
func (e *externalNATS) urls() []string {
	urlList := e.cfg.URL
	if urlList == "" {
		urlList = e.settings.URL
	}
	var urls []string
	for u := range strings.SplitSeq(urlList, ",") {
		if u = strings.TrimSpace(u); u != "" {
			urls = append(urls, u)
		}
	}
	if len(urls) == 0 {
		urls = []string{nats.DefaultURL} // The NATS CLI uses the same default for a context without a URL.
	}
	return urls
}

// redactedURLs returns the URLs without their credentials.
func (e *externalNATS) redactedURLs() []string {
	urls := e.urls()
	for i, text := range urls {
		urls[i] = urlCredentialsPattern.ReplaceAllString(text, "$1")
	}
	return urls
}

// urlCredentialsPattern matches a URL up to its host. nats.go also accepts a URL without a scheme.
var urlCredentialsPattern = regexp.MustCompile(`^(\w+://)?.*@`)

func (e *externalNATS) connect(opts []nats.Option) (*nats.Conn, error) {
	configuredOpts, err := e.options()
	if err != nil {
		return nil, err
	}
	return nats.Connect(strings.Join(e.urls(), ","), append(configuredOpts, opts...)...)
}

// options returns the credentials and the settings for TLS and dialing. Files are read again for each attempt to
// connect, so that they can be renewed while natstomp runs.
func (e *externalNATS) options() ([]nats.Option, error) {
	c := e.cfg
	opts := []nats.Option{
		nats.RetryOnFailedConnect(true),
		// Keep reconnecting after a rejected login, because the credentials may be renewed while natstomp runs.
		nats.IgnoreAuthErrorAbort(),
		nats.Timeout(dialTimeout),
		nats.PingInterval(pingInterval),
		nats.MaxPingsOutstanding(maxPingsOutstanding),
		// Limit how long a write to the socket may block, because nats.go holds the connection's lock during the write.
		nats.FlusherTimeout(maxPingsOutstanding * pingInterval),
	}
	switch {
	case c.User != "":
		opts = append(opts, nats.UserInfo(c.User, c.Password))
	case c.Creds != "":
		opts = append(opts, credentialsOption(c.Creds))
	case c.NKey != "":
		opts = append(opts, nkeyOption(c.NKey))
	}
	if c.Token != "" {
		opts = append(opts, nats.Token(c.Token))
	}
	if c.TLS.CAFile != "" || c.TLS.CertFile != "" {
		opts = append(opts, tlsOption(c.TLS))
	}
	if e.settings.InboxPrefix != "" {
		opts = append(opts, nats.CustomInboxPrefix(e.settings.InboxPrefix))
	}
	if e.settings.SocksProxy != "" {
		proxyURL, err := url.Parse(e.settings.SocksProxy)
		if err != nil {
			return nil, errors.New("nats.context: socks_proxy is not a URL") // The error would show its password.
		}
		dialer, err := proxy.FromURL(proxyURL, proxy.Direct)
		if err != nil {
			return nil, fmt.Errorf("nats.context: socks_proxy: %w", err)
		}
		opts = append(opts, nats.SetCustomDialer(dialer))
	}
	if c.TLS.First {
		opts = append(opts, nats.TLSHandshakeFirst())
	}
	if network.Simulated != nil {
		opts = append(opts, nats.SetCustomDialer(network.Simulated))
	}
	return append(opts, requireTLS12), nil
}

func requireTLS12(o *nats.Options) error {
	if o.TLSConfig != nil {
		o.TLSConfig.MinVersion = max(o.TLSConfig.MinVersion, tls.VersionTLS12)
	}
	return nil
}

// newJetStream returns the JetStream API for nc. It uses the first of these settings that is present: the domain in
// natstomp's configuration, the API prefix of the NATS CLI context, the domain of the NATS CLI context.
func (e *externalNATS) newJetStream(nc *nats.Conn) (jetstream.JetStream, error) {
	switch {
	case e.cfg.Domain != "":
		return jetstream.NewWithDomain(nc, e.cfg.Domain)
	case e.settings.JSAPIPrefix != "":
		return jetstream.NewWithAPIPrefix(nc, e.settings.JSAPIPrefix)
	case e.settings.JSDomain != "":
		return jetstream.NewWithDomain(nc, e.settings.JSDomain)
	}
	return jetstream.New(nc)
}

// moveHostToFront returns urls with the URL of host in first place. The other URLs keep their order.
func moveHostToFront(urls []string, host string) []string {
	i := slices.IndexFunc(urls, func(text string) bool { return hostPort(text) == host })
	if i <= 0 {
		return urls
	}
	return slices.Concat(urls[i:i+1], urls[:i], urls[i+1:])
}

// hostPort returns the host:port of a server URL, with the same default ports as nats.go.
func hostPort(rawURL string) string {
	if !strings.Contains(rawURL, "://") {
		rawURL = "nats://" + rawURL
	}
	u, err := url.Parse(rawURL)
	if err != nil {
		return ""
	}
	if u.Port() == "" {
		switch u.Scheme {
		case "ws":
			return u.Host + ":80"
		case "wss":
			return u.Host + ":443"
		}
		return u.Host + ":4222"
	}
	return u.Host
}

// readNATSContext reads a context of the NATS CLI, given by name or by absolute path. It returns an error if the
// context uses a login method that natstomp does not support. Ignoring that method could make natstomp log in with the
// wrong credentials.
func readNATSContext(name string) (natscontext.Settings, error) {
	var s natscontext.Settings
	path, err := natsContextPath(name)
	if err != nil {
		return s, err
	}
	data, err := textfile.Read(path, textfile.MaxSize)
	if errors.Is(err, fs.ErrNotExist) {
		return s, fmt.Errorf("context %q not found; run 'nats context ls' to list the available contexts", name)
	}
	if err != nil {
		return s, fmt.Errorf("reading context %q: %w", name, err)
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return s, fmt.Errorf("context %q is not a valid NATS CLI context file: %w", name, err)
	}
	for _, unsupported := range []struct{ key, value, hint string }{
		{"nsc", s.NSCLookup, "export a credentials file with nsc and set creds to its path"},
		{"user_jwt", s.UserJwt, "use creds with a file that contains the JWT and its key"},
		{"windows_cert_store", s.WinCertStoreType, "use cert and key instead"},
	} {
		if unsupported.value != "" {
			return s, fmt.Errorf("context %q sets %s, which is not supported; %s", name, unsupported.key, unsupported.hint)
		}
	}
	return s, nil
}

// natsContextPath returns the file in which the NATS CLI stores a context.
func natsContextPath(name string) (string, error) {
	if filepath.IsAbs(name) {
		return name, nil
	}
	if strings.Contains(name, "..") || strings.ContainsRune(name, filepath.Separator) {
		return "", fmt.Errorf("%q must be a context name or an absolute path", name)
	}
	dir := os.Getenv("XDG_CONFIG_HOME")
	if dir == "" {
		u, err := user.Current()
		if err != nil {
			return "", err
		}
		dir = filepath.Join(u.HomeDir, ".config")
	}
	return filepath.Join(dir, "nats", "context", name+".json"), nil
}
