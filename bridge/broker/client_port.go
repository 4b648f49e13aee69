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

// allowsAnonymousClients reports whether a client without credentials can use natstomp's account.
func allowsAnonymousClients(opts *server.Options) bool {
	switch {
	case opts.TLSConfig != nil && opts.TLSConfig.ClientAuth == tls.RequireAndVerifyClientCert && !opts.AllowNonTLS:
		return false
	case opts.NoAuthUser != "":
		return slices.ContainsFunc(opts.Users, func(u *server.User) bool {
			_, isInProcessOnly := u.AllowedConnectionTypes["IN_PROCESS"]
			return u.Username == opts.NoAuthUser && !isInProcessOnly &&
				(u.Account == nil || u.Account.Name == server.DEFAULT_GLOBAL_ACCOUNT)
		})
	}
	return len(opts.Users) == 0 && opts.Authorization == ""
}

// AcceptsAnonymousClients reports whether native NATS clients can reach natstomp's messages on NativeClientAddress
// without a login.
func (b *Broker) AcceptsAnonymousClients() bool { return b.hasClientPort && b.allowsAnonymous }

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
