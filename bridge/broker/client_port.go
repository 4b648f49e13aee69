package broker

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/nats-io/nats-server/v2/server"
)

// configureClientPort sets the address for native NATS clients. opts must already have its users.
func configureClientPort(opts *server.Options, address string, o Options) (err error) {
	hasLogin := len(opts.Users) > 0 || opts.Authorization != "" || o.isCertificateLogin(opts.TLSConfig)
	if address == "off" || address == "" || o.IsClientPortOptional && !hasLogin {
		opts.DontListen = true
		return nil
	}
	if opts.Host, opts.Port, err = splitAddress(address); err != nil {
		return fmt.Errorf("nats.embedded.listen: %w", err)
	}
	opts.Port = cmp.Or(opts.Port, server.RANDOM_PORT) // Port 0 asks for any free port.
	return nil
}

// isCertificateLogin reports whether a port admits only the certificates of an authority that is meant for it.
func (o Options) isCertificateLogin(c *tls.Config) bool {
	return c != nil && c.ClientAuth == tls.RequireAndVerifyClientCert && c.ClientCAs != nil && !o.HasClientCA
}

// portLogin holds the login settings of the mqtt or websocket block. Unless they are all empty, they replace those of
// the server, except for its list of users.
type portLogin struct{ noAuthUser, username, password, token string }

// isRequired reports whether each client needs a secret. connectionType is a value of allowed_connection_types.
// mapsCertificates is true if the client's certificate selects the user, who then needs no password.
func (l portLogin) isRequired(opts *server.Options, connectionType string, mapsCertificates bool) bool {
	if l.noAuthUser == "" && l.username == "" && l.token == "" {
		l = portLogin{noAuthUser: opts.NoAuthUser, token: opts.Authorization}
	}
	for _, u := range opts.Users {
		_, isListed := u.AllowedConnectionTypes[connectionType]
		canConnect := isListed || len(u.AllowedConnectionTypes) == 0
		if canConnect && !mapsCertificates && (u.Password == "" || u.Username == l.noAuthUser) {
			return false
		}
	}
	if l.username != "" && l.password == "" || slices.ContainsFunc(opts.Nkeys, func(u *server.NkeyUser) bool { return u.Nkey == l.noAuthUser }) {
		return false
	}
	return len(opts.Users) > 0 || l.password != "" || l.token != ""
}

// embeddedPort describes a way into the embedded server.
type embeddedPort struct {
	name, host, hint string
	tls              *tls.Config
	isOpen, hasLogin bool
	isForBrowsers    bool
}

// portsWithoutLogin returns the ports of the embedded server that admit anyone. Call it after server.NewServer, which
// fills in the default hosts and may add a user for anonymous clients.
func portsWithoutLogin(opts *server.Options, o Options) []embeddedPort {
	mqtt, ws := &opts.MQTT, &opts.Websocket
	mqttLogin := portLogin{mqtt.NoAuthUser, mqtt.Username, mqtt.Password, mqtt.Token}
	wsLogin := portLogin{ws.NoAuthUser, ws.Username, ws.Password, ws.Token}
	const addUsers = "list users with passwords in the top-level authorization block, do not set no_auth_user, " +
		"and limit the users of verify_and_map with allowed_connection_types"
	return slices.DeleteFunc([]embeddedPort{
		{"the direct NATS port", opts.Host, addUsers, opts.TLSConfig, !opts.DontListen, portLogin{}.isRequired(opts, "STANDARD", false), false},
		{"the MQTT port", mqtt.Host, addUsers, mqtt.TLSConfig, mqtt.Port != 0, mqttLogin.isRequired(opts, "MQTT", mqtt.TLSMap), false},
		{"the WebSocket port", ws.Host, addUsers, ws.TLSConfig, ws.Port != 0, wsLogin.isRequired(opts, "WEBSOCKET", ws.TLSMap), true},
		{"MQTT over WebSocket", ws.Host, addUsers, ws.TLSConfig, ws.Port != 0 && mqtt.Port != 0, mqttLogin.isRequired(opts, "MQTT_WS", mqtt.TLSMap), true},
		{"the monitoring port", opts.HTTPHost, "remove http", nil, opts.HTTPPort != 0, false, false},
	}, func(port embeddedPort) bool { return !port.isOpen || port.hasLogin || o.isCertificateLogin(port.tls) })
}

// checkPortLogins returns an error if a port of the embedded server lacks a login that o requires.
func checkPortLogins(opts *server.Options, o Options) error {
	for _, port := range portsWithoutLogin(opts, o) {
		switch {
		case o.RequiresLogin:
			return fmt.Errorf("%s needs no login, although STOMP clients must log in (%s)", port.name, port.hint)
		case !o.AllowInsecure && port.host != "localhost" && !net.ParseIP(port.host).IsLoopback():
			return fmt.Errorf("%s is reachable from other machines, but needs no login "+
				"(%s; or use a loopback address, or set allow_insecure: true)", port.name, port.hint)
		}
	}
	return nil
}

// refuseForeignPages gives a WebSocket port without a login a list of origins, because nats-server otherwise admits
// every web page. Its same_origin does not stop DNS rebinding.
func refuseForeignPages(opts *server.Options, o Options) {
	isOpenToPages := slices.ContainsFunc(portsWithoutLogin(opts, o), func(port embeddedPort) bool { return port.isForBrowsers })
	if isOpenToPages && len(opts.Websocket.AllowedOrigins) == 0 {
		// No page has these origins, but some client libraries send the address that they connect to.
		for _, site := range []string{"http://localhost", "http://127.0.0.1", "https://localhost", "https://127.0.0.1"} {
			opts.Websocket.AllowedOrigins = append(opts.Websocket.AllowedOrigins, site+":"+strconv.Itoa(max(opts.Websocket.Port, 0)))
		}
		o.Logger.Info("the NATS WebSocket port has no login, so it refuses web pages; list them in its allowed_origins")
	}
}

// checkPortsAreFree returns an error if the client port or the cluster port is in use, which nats-server would only
// log.
func (b *Broker) checkPortsAreFree() error {
	if address := b.cfg.Embedded.Listen; b.hasClientPort {
		if err := tryListen(address); err != nil {
			return fmt.Errorf("nats.embedded.listen: %w; to use a NATS server that already runs there, pass --nats-url nats://%s; "+
				"to run without a NATS port, pass --nats-embedded-listen off", err, address)
		}
	}
	if b.IsCluster() {
		if err := tryListen(b.cluster.cfg.Listen); err != nil {
			return fmt.Errorf("cluster.listen: %w", err)
		}
	}
	return nil
}

func tryListen(address string) error {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	return l.Close()
}

// splitAddress returns the host and port of a listen address.
func splitAddress(address string) (host string, port int, err error) {
	host, portText, err := net.SplitHostPort(address)
	if err == nil {
		port, err = strconv.Atoi(portText)
	}
	return cmp.Or(host, "0.0.0.0"), port, err
}
