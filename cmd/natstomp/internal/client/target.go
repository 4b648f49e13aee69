package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
)

const (
	// KubeMQURLEnvVar is KubeMQ's environment variable for the server URL. It is used if NATSTOMP_URL is not set.
	KubeMQURLEnvVar = "KUBEMQ_STOMP_URL"
	defaultURL      = "tcp://127.0.0.1:61613"
)

// Target describes the server that a client command connects to, and the credentials to log in with.
type Target struct {
	URL             *url.URL // has no user information, always has a port, and has a path for ws and wss
	VirtualHost     string   // the host header of CONNECT; if empty, "/" is sent
	Login, Passcode string
	TLSConfig       *tls.Config
}

// defaultPorts maps each supported URL scheme to its default port.
var defaultPorts = map[string]string{"tcp": "61613", "tls": "61614", "ws": "80", "wss": "443"}

// parseTarget parses a server URL and fills in the default port and path. Its errors never contain the password.
func parseTarget(rawURL string) (Target, error) {
	u, err := url.Parse(rawURL)
	if err != nil {
		var urlErr *url.Error
		if errors.As(err, &urlErr) {
			err = urlErr.Err // A url.Error quotes the URL, which may contain a password.
		}
		return Target{}, fmt.Errorf("invalid URL: %w (example: %s)", err, defaultURL)
	}
	port, isKnownScheme := defaultPorts[u.Scheme]
	switch {
	case !isKnownScheme:
		return Target{}, fmt.Errorf("invalid URL %s: the scheme must be tcp, tls, ws or wss (example: %s)", u.Redacted(), defaultURL)
	case u.Hostname() == "":
		return Target{}, fmt.Errorf("invalid URL %s: missing host", u.Redacted())
	case (u.Scheme == "tcp" || u.Scheme == "tls") && strings.Trim(u.Path, "/") != "":
		return Target{}, fmt.Errorf("invalid URL %s: only ws and wss URLs can have a path", u.Redacted())
	}
	t := Target{Login: u.User.Username()}
	t.Passcode, _ = u.User.Password()
	u.User = nil
	if u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), port)
	}
	if strings.HasPrefix(u.Scheme, "ws") && u.Path == "" {
		u.Path = "/stomp"
	}
	t.URL = u
	return t, nil
}
