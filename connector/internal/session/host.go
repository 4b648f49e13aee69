package session

import (
	"fmt"
	"log/slog"
	"strings"
	"unicode/utf8"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
)

// maxDefaultHostNameLength is the limit on a stored name of the default host in bytes. It has room for a DNS name.
const maxDefaultHostNameLength = 255

// selectHost returns the virtual host that the value of a host header names, and the router for its clients.
func (c *Conn) selectHost(name string) (router.Host, *router.Router, error) {
	host := c.env.hostNamed(name)
	switch r, isKnown := c.env.routersByHost[host]; {
	case c.transport == InProcess: // The host application and operators name the host in each destination.
		return "", c.env.Router, nil
	case isKnown:
		return host, r, nil
	case c.nats != nil:
		return "", nil, clienterr.Newf("the user name starts with %q, which is not a virtual host of this server", clienterr.Sanitize(name))
	case c.env.Dialect.NamesVirtualHost(name, c.env.Router.HasHosts()):
		return "", c.env.routersByHost[""], c.checkIsDefaultHost(name)
	}
	return "", c.env.routersByHost[""], nil // Many clients send the address of the broker.
}

// hostNamed is like router.HostNamed, but also knows destinations.default_host.
func (env *Env) hostNamed(name string) router.Host {
	if strings.TrimPrefix(name, "/") == env.DefaultHostName {
		return ""
	}
	return router.HostNamed(name)
}

// checkIsDefaultHost returns an error unless a virtual host that is not listed is the default host. While no hosts are
// configured, the first name that a client uses becomes that of the default host.
func (c *Conn) checkIsDefaultHost(header string) (err error) {
	name, defaultName := strings.TrimPrefix(header, "/"), c.env.DefaultHostName
	switch {
	case defaultName != "":
	case c.env.Router.HasHosts() || len(name) > maxDefaultHostNameLength || !utf8.ValidString(name):
		defaultName, err = c.env.Backend.DefaultHostName()
	default:
		defaultName, err = c.env.Backend.NameDefaultHost(name)
	}
	if err != nil || defaultName == name {
		return err
	}
	advice := "add it to destinations.hosts, or send / for the default host"
	if defaultName != "" {
		advice = fmt.Sprintf("the default host is %q, so add the new name to destinations.hosts, "+
			"or rename the default host with destinations.default_host", clienterr.Sanitize(defaultName))
	}
	return clienterr.Newf("header host is %q, which is not a virtual host of this server; %s", clienterr.Sanitize(header), advice)
}

// mayExpectOwnHost reports whether a client that is in the default host has asked for another one.
func (c *Conn) mayExpectOwnHost(name []byte) bool {
	if c.env.Dialect == headers.RabbitMQ { // selectHost has refused any other host.
		return false
	}
	if c.env.Router.HasHosts() {
		return c.transport != InProcess && c.identity.host != c.env.hostNamed(string(name))
	}
	if c.nats != nil || c.env.Dialect.IgnoresHost(string(name)) {
		return false
	}
	return c.env.Logs.Compatibility.IsAnotherHost(name)
}

// Host returns the virtual host of the connection. It is valid once the login has been accepted.
func (c *Conn) Host() router.Host { return c.identity.host }

// hostAttr returns the attribute that names the virtual host in the audit log. Loggers omit that of the default host.
func (c *Conn) hostAttr() slog.Attr {
	if c.identity.host == "" {
		return slog.Attr{}
	}
	return slog.String("host", c.identity.host.Name())
}

// parser returns the parser for the destinations of the connection's frames.
func (c *Conn) parser() access.Parser {
	p := c.env.Parser()
	p.Router, p.StompResponders = c.identity.router, p.StompResponders || c.nats != nil
	p.Queues = c.env.Backend
	return p
}

// replayStart is like headers.ReplayStart, for a subscription to route. It refuses a position that JetStream would
// count in the messages of all hosts.
func (c *Conn) replayStart(f *frame.Frame, route *router.Route) (*stream.StartPosition, error) {
	start, err := headers.ReplayStart(f)
	countsBack := start != nil && (start.Kind == stream.StartLast || start.Kind == stream.StartNewest)
	if countsBack && route.ReachesOtherHosts() && c.env.Router.HasHosts() {
		return nil, clienterr.Newf("a topic that starts with a wildcard cannot start at its last messages in the default host, " +
			"because the server has virtual hosts; name the first token, or use another start position")
	}
	return start, err
}
