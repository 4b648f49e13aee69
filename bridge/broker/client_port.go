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
	isAnonymous := allowsAnonymousClients(opts)
	if address == "off" || address == "" || o.IsClientPortOptional && isAnonymous && opts.Port == 0 {
		opts.DontListen = true
		return nil
	}
	if opts.Host, opts.Port, err = splitAddress(address); err != nil {
		return fmt.Errorf("nats.embedded.listen: %w", err)
	}
	if isAnonymous && !o.AllowInsecure && opts.Host != "localhost" && !net.ParseIP(opts.Host).IsLoopback() {
		return fmt.Errorf("nats.embedded.listen: %q is reachable from other machines, but NATS clients need no credentials "+
			"(require a login in nats.embedded.config_file, use a loopback address, or set allow_insecure: true)", address)
	}
	opts.Port = cmp.Or(opts.Port, server.RANDOM_PORT) // Port 0 asks for any free port.
	return nil
}

// allowsAnonymousClients reports whether a client without credentials can use natstomp's account on the client port.
func allowsAnonymousClients(opts *server.Options) bool {
	return (!requiresCertificate(opts.TLSConfig) || opts.AllowNonTLS) && needsNoLogin(opts, opts.NoAuthUser, "STANDARD")
}

func requiresCertificate(c *tls.Config) bool {
	return c != nil && c.ClientAuth == tls.RequireAndVerifyClientCert
}

// needsNoLogin reports whether a client that sends no login can use natstomp's account. noAuthUser is the user of such
// clients, or "". connectionTypes are the values of allowed_connection_types that the listener serves.
func needsNoLogin(opts *server.Options, noAuthUser string, connectionTypes ...string) bool {
	if noAuthUser == "" {
		return len(opts.Users) == 0 && opts.Authorization == ""
	}
	return slices.ContainsFunc(opts.Users, func(u *server.User) bool {
		canConnect := len(u.AllowedConnectionTypes) == 0 || slices.ContainsFunc(connectionTypes, func(name string) bool {
			_, ok := u.AllowedConnectionTypes[name]
			return ok
		})
		return u.Username == noAuthUser && canConnect && (u.Account == nil || u.Account.Name == server.DEFAULT_GLOBAL_ACCOUNT)
	})
}

// OpenPort is a listener of the embedded server on which clients can reach natstomp's messages without a login.
type OpenPort struct {
	// Protocol is "native NATS", "MQTT" or "NATS WebSocket".
	Protocol string
	// Address is the bound host:port.
	Address string
}

// findOpenPorts needs the options of a started server, which has filled in the ports and may have added a user for
// anonymous clients.
func (b *Broker) findOpenPorts(opts *server.Options) (ports []OpenPort) {
	if b.hasClientPort && allowsAnonymousClients(opts) {
		ports = append(ports, OpenPort{"native NATS", b.NativeClientAddress()})
	}
	// The login settings of a listener replace those of the server.
	if l := &opts.MQTT; l.Port != 0 && l.Username == "" && l.Token == "" && !requiresCertificate(l.TLSConfig) &&
		needsNoLogin(opts, cmp.Or(l.NoAuthUser, opts.NoAuthUser), "MQTT") {
		ports = append(ports, OpenPort{"MQTT", net.JoinHostPort(l.Host, strconv.Itoa(l.Port))})
	}
	if l := &opts.Websocket; l.Port != 0 && l.Username == "" && l.Token == "" && !requiresCertificate(l.TLSConfig) &&
		needsNoLogin(opts, cmp.Or(l.NoAuthUser, opts.NoAuthUser), "WEBSOCKET", "MQTT_WS") {
		ports = append(ports, OpenPort{"NATS WebSocket", net.JoinHostPort(l.Host, strconv.Itoa(l.Port))})
	}
	return ports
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
