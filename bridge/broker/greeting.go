package broker

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// A greeting is one request and its reply on the cluster port. It uses the route protocol of NATS, but never sends
// INFO. The server therefore does not treat the connection as a route: it neither announces it to other nodes nor sends
// it any other message.

const (
	// greetingSubject is in the system account, which clients cannot reach.
	greetingSubject = "_natstomp.cluster.greeting"
	// greetingLogin takes the place of the server ID in the CONNECT of a greeting.
	greetingLogin = "natstomp-greeting"
	// greetingTimeout limits a greeting, including the dial.
	greetingTimeout = 2 * time.Second
	// maxGreetingBytes limits what is read from a greeting's connection.
	maxGreetingBytes = 64 << 10
)

// sendGreeting introduces this node to the one at address, and returns that node's introduction. It returns the node's
// server ID even if the node does not reply, and only that ID if there is a route to it.
func (a *admission) sendGreeting(ctx context.Context, opts *server.Options, address string) (serverID string, reply *introduction) {
	ctx, cancel := context.WithTimeout(ctx, greetingTimeout)
	defer cancel()
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return "", nil // The server dials the same addresses, and logs what is wrong with them.
	}
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	conn := socket
	if opts.Cluster.TLSConfig != nil {
		conn = tls.Client(socket, greetingTLSConfig(opts, address))
	}
	lines := bufio.NewScanner(io.LimitReader(conn, maxGreetingBytes))
	var info server.Info
	if !lines.Scan() || json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "INFO ")), &info) != nil {
		return "", nil
	}
	if a.isConnected(info.ID) {
		return info.ID, nil
	}
	login, _ := json.Marshal(map[string]any{ // Strings and booleans can always be encoded.
		"name": greetingLogin, "cluster": ClusterName, "user": opts.Cluster.Username, "pass": opts.Cluster.Password, "verbose": false,
	})
	const account = server.DEFAULT_SYSTEM_ACCOUNT
	inbox := greetingSubject + "." + rand.Text()
	request := a.introduceCluster().encode()
	_, err = fmt.Fprintf(conn, "CONNECT %s\r\nRS+ %s %s\r\nRMSG %s %s %s %d\r\n%s\r\n",
		login, account, inbox, account, greetingSubject, inbox, len(request), request)
	for err == nil && lines.Scan() {
		if strings.HasPrefix(lines.Text(), "RMSG ") && lines.Scan() {
			return info.ID, decodeIntroduction(lines.Bytes())
		}
	}
	return info.ID, nil
}

// greetingTLSConfig returns a configuration that accepts the same certificates as a route to address. If that is an IP
// address, the server also accepts a certificate for the first host name among its routes.
func greetingTLSConfig(opts *server.Options, address string) *tls.Config {
	host, _, _ := net.SplitHostPort(address)
	names := []string{host}
	for _, route := range opts.Routes {
		if net.ParseIP(host) != nil && net.ParseIP(route.Hostname()) == nil {
			names = append(names, route.Hostname())
			break
		}
	}
	c := opts.Cluster.TLSConfig.Clone()
	c.ServerName = host
	c.InsecureSkipVerify = true //nolint:gosec // VerifyConnection replaces the usual check, which allows only one name.
	c.VerifyConnection = func(state tls.ConnectionState) error {
		leaf := state.PeerCertificates[0]
		if !slices.ContainsFunc(names, func(name string) bool { return leaf.VerifyHostname(name) == nil }) {
			return errors.New("the certificate is for another host")
		}
		options := x509.VerifyOptions{Roots: c.RootCAs, Intermediates: x509.NewCertPool()}
		for _, certificate := range state.PeerCertificates[1:] {
			options.Intermediates.AddCert(certificate)
		}
		_, err := leaf.Verify(options)
		return err
	}
	return c
}

// introduction is what a node says about itself in a greeting, in the reply to one, and regularly on its routes.
type introduction struct {
	// ClusterID is empty if the node does not know its cluster yet.
	ClusterID string `json:"cluster"`
	Name      string `json:"name"`
	// ServerIDByName lists the node itself and the nodes to which it has a route. A server gets a new ID at each start.
	ServerIDByName map[string]string `json:"servers"`
	// DuplicateIDs lists the servers that have a route to the node, although a running server has their name.
	DuplicateIDs []string `json:"duplicates,omitempty"`
	// IsStopping is true if the node has given up its leaderships, and will take no others.
	IsStopping bool `json:"stopping,omitempty"`
}

func (i introduction) serverID() string { return i.ServerIDByName[i.Name] }

func (i introduction) encode() []byte {
	data, _ := json.Marshal(i) // Strings can always be encoded.
	return data
}

// decodeIntroduction returns nil if data is not an introduction.
func decodeIntroduction(data []byte) *introduction {
	var i introduction
	if json.Unmarshal(data, &i) != nil || i.serverID() == "" {
		return nil
	}
	return &i
}

// isOtherCluster reports whether both nodes know their clusters, and these differ.
func (i introduction) isOtherCluster(other *introduction) bool {
	return i.ClusterID != "" && other.ClusterID != "" && i.ClusterID != other.ClusterID
}

// findDuplicateName returns a name that stands for different servers on the two nodes, or "". It prefers i.Name.
func (i introduction) findDuplicateName(other *introduction) (duplicate string) {
	for name, id := range i.ServerIDByName {
		if otherID := other.ServerIDByName[name]; otherID != "" && otherID != id && duplicate != i.Name {
			duplicate = name
		}
	}
	return duplicate
}
