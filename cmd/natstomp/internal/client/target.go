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
	KubeMQURLVariable = "KUBEMQ_STOMP_URL" // Used where NATSTOMP_URL is not set.
	defaultURL        = "tcp://127.0.0.1:61613"
)

// Target is where a client command connects to, and as whom.
type Target struct {
	URL             *url.URL // Without user information; a port and, for WebSockets, a path are always there.
	virtualHost     string   // The header of CONNECT; empty: the URL's.
	login, passcode string
	tlsConfig       *tls.Config
}

// defaultPorts are those of the schemes.
var defaultPorts = map[string]string{"tcp": "61613", "tls": "61614", "ws": "80", "wss": "443"}

// parseTarget reads a URL. Its errors never hold a password.
func parseTarget(text string) (Target, error) {
	u, err := url.Parse(text)
	if err != nil {
		var reason *url.Error
		if errors.As(err, &reason) {
			err = reason.Err // Without the text, which may hold a password.
		}
		return Target{}, fmt.Errorf("the URL cannot be read: %w; write for instance %s", err, defaultURL)
	}
	port, known := defaultPorts[u.Scheme]
	switch {
	case !known:
		return Target{}, fmt.Errorf("the URL %s has no scheme tcp, tls, ws or wss: write for instance %s", u.Redacted(), defaultURL)
	case u.Hostname() == "":
		return Target{}, fmt.Errorf("the URL %s has no host", u.Redacted())
	case (u.Scheme == "tcp" || u.Scheme == "tls") && strings.Trim(u.Path, "/") != "":
		return Target{}, fmt.Errorf("the URL %s has a path, which only ws and wss have", u.Redacted())
	}
	t := Target{login: u.User.Username()}
	t.passcode, _ = u.User.Password()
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
