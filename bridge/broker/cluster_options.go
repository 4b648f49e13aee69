package broker

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/textfile"
)

const (
	// ClusterName is the NATS cluster name of every embedded cluster, and the user name of its routes.
	ClusterName = "natstomp"
	// A node counts as unreachable after maxRoutePingsOutstanding unanswered pings, which are sent every
	// routePingInterval.
	routePingInterval        = 2 * time.Second
	maxRoutePingsOutstanding = 3
	// The server dials an unreachable node once a second, and logs one in every routeAttemptsPerLogRecord failures.
	routeAttemptsPerLogRecord = 60
	// maxLearnedRouteAttempts is how often the server dials an address that it has learned from another node since it
	// started. That is enough for a week.
	maxLearnedRouteAttempts = 7 * 24 * 60 * 60
	// systemUser is the user name of Broker.SystemConn. anonymousUser is the identity of native clients that send
	// no credentials.
	systemUser    = "natstomp-system"
	anonymousUser = "natstomp-anonymous"
)

// addClusterOptions makes the embedded server a member of the cluster.
func addClusterOptions(opts *server.Options, cfg config.Cluster) (err error) {
	if len(opts.Accounts) > 0 || opts.Authorization != "" || opts.AuthCallout != nil {
		return errors.New("nats.embedded.config_file: a cluster supports only users with passwords or NKeys; " +
			"remove the accounts, token or auth_callout")
	}
	if opts.JetStreamKey != "" { // Package nodestore cannot read an encrypted store.
		return errors.New("nats.embedded.config_file: a cluster does not support JetStream encryption; encrypt the disk instead")
	}
	c := &opts.Cluster
	if c.Host, c.Port, err = splitAddress(cfg.Listen); err != nil {
		return fmt.Errorf("cluster.listen: %w", err)
	}
	c.Port = cmp.Or(c.Port, server.RANDOM_PORT) // Port 0 would turn the cluster off.
	if c.TLSConfig, err = newRouteTLSConfig(cfg); err != nil {
		return fmt.Errorf("cluster.tls: %w", err)
	}
	c.Name, c.Advertise = ClusterName, cfg.Advertise
	c.PingInterval, c.MaxPingsOut = routePingInterval, maxRoutePingsOutstanding
	c.PoolSize = 1 // All messages belong to one account, so further connections would be idle.
	opts.ConnectErrorReports, opts.ReconnectErrorReports = routeAttemptsPerLogRecord, routeAttemptsPerLogRecord
	c.ConnectRetries = maxLearnedRouteAttempts
	if cfg.Token != "" {
		c.Username, c.Password = ClusterName, cfg.Token
	}
	for _, address := range cfg.Routes {
		opts.Routes = append(opts.Routes, routeURL(cfg, address))
	}
	opts.SyncAlways = true
	opts.SyncInterval = clusterSyncInterval
	// Broker.HandOverLeadership uses lame duck mode, but ends it long before the server would close connections.
	opts.LameDuckGracePeriod, opts.LameDuckDuration = time.Hour, 2*time.Hour
	addClusterUsers(opts)
	return nil
}

// routeURL returns the URL with which this node logs in to the node at address.
func routeURL(cfg config.Cluster, address string) *url.URL {
	route := &url.URL{Scheme: "nats-route", Host: address}
	if cfg.Token != "" {
		route.User = url.UserPassword(ClusterName, cfg.Token)
	}
	return route
}

// addClusterUsers adds the users of natstomp's own connections, and protects the client port if it should be closed.
func addClusterUsers(opts *server.Options) {
	isLoginRequired := len(opts.Users) > 0
	if opts.DontListen {
		// A server that does not listen for clients never opens its routes. If the client port should be closed, the
		// server therefore listens on a free loopback port, where it accepts only the passwords that this process
		// generates.
		opts.DontListen, opts.Host, opts.Port, opts.Cluster.NoAdvertise = false, "127.0.0.1", server.RANDOM_PORT, true
		opts.Users, opts.Nkeys, opts.NoAuthUser, isLoginRequired = nil, nil, "", true
	}
	if opts.NoAuthUser == "" {
		// If the system account has a user and NoAuthUser is empty, the server lets all clients in without a login.
		// NoAuthUser is therefore always set, if necessary to a user who cannot connect over the network.
		anonymous := &server.User{Username: anonymousUser, Password: rand.Text()}
		if isLoginRequired {
			anonymous.AllowedConnectionTypes = map[string]struct{}{"IN_PROCESS": {}}
		}
		opts.Users, opts.NoAuthUser = append(opts.Users, anonymous), anonymousUser
	}
	if !slices.ContainsFunc(opts.Users, func(u *server.User) bool { return u.Username == internalUser }) {
		opts.Users = append(opts.Users, &server.User{Username: internalUser, Password: rand.Text()})
	}
	system := server.NewAccount(server.DEFAULT_SYSTEM_ACCOUNT)
	opts.Accounts, opts.SystemAccount = append(opts.Accounts, system), system.Name
	opts.Users = append(opts.Users, &server.User{Username: systemUser, Password: rand.Text(), Account: system})
}

// newRouteTLSConfig returns the configuration for both ends of a route, or nil without TLS. The certificate is
// read for each handshake, so that a renewed certificate needs no restart.
func newRouteTLSConfig(cfg config.Cluster) (*tls.Config, error) {
	files := cfg.TLS
	if files == (config.ClusterTLS{}) {
		return nil, nil
	}
	loadCertificate := func() (*tls.Certificate, error) {
		certificate, err := textfile.ReadKeyPair(files.CertFile, files.KeyFile)
		return &certificate, err
	}
	certificate, err := loadCertificate()
	if err != nil {
		return nil, err
	}
	authorities, err := textfile.ReadCertPool(files.CAFile)
	if err != nil {
		return nil, err
	}
	if err := verifyNodeCertificate(certificate, authorities, cfg); err != nil {
		return nil, fmt.Errorf("the other nodes would refuse %s: %w (it must come from the authority in ca_file, "+
			"allow serverAuth and clientAuth, and name this node's host)", files.CertFile, err)
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: authorities, RootCAs: authorities,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return loadCertificate() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return loadCertificate() },
	}, nil
}

// verifyNodeCertificate checks a certificate as the other nodes do, at both ends of a route.
func verifyNodeCertificate(certificate *tls.Certificate, authorities *x509.CertPool, cfg config.Cluster) error {
	chain, err := x509.ParseCertificates(bytes.Join(certificate.Certificate, nil))
	if err != nil {
		return err
	}
	options := x509.VerifyOptions{Roots: authorities, Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		options.KeyUsages = []x509.ExtKeyUsage{usage} // Verify would accept any one of several usages.
		if _, err := chain[0].Verify(options); err != nil {
			return err
		}
	}
	addresses := append([]string{cfg.Advertise, cfg.Listen}, cfg.Routes...)
	if own := cmp.Or(cfg.Advertise, cfg.Listen); slices.Contains(cfg.Routes, own) {
		addresses = []string{own} // Otherwise any of the routes may lead to this node.
	}
	for _, address := range addresses {
		if host, _, err := splitAddress(address); err == nil && chain[0].VerifyHostname(host) == nil {
			return nil
		}
	}
	return errors.New("the certificate names no host of this node in cluster.advertise or cluster.routes")
}

// CheckClusterTLS returns an error if a node could not join its cluster with the current files of cfg.TLS.
func CheckClusterTLS(cfg config.Cluster) error {
	_, err := newRouteTLSConfig(cfg)
	return err
}
