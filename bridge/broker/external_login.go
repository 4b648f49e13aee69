package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// ErrOpenNATS means that a program without credentials can use the account of an external NATS server that holds
// natstomp's messages.
var ErrOpenNATS = errors.New("STOMP clients must log in, but NATS clients could bypass their login")

// checkHasCredentials returns an error unless natstomp logs in to NATS. A server that admits natstomp without
// credentials admits anyone.
func (e *externalNATS) checkHasCredentials() error {
	c := e.cfg
	if c.Creds+c.NKey+c.User+c.Token+c.TLS.CertFile != "" || slices.ContainsFunc(e.urls(), urlCredentialsPattern.MatchString) {
		return nil
	}
	return fmt.Errorf("%w, because natstomp has no credentials for NATS (make the NATS servers require a login, "+
		"and set nats.user and nats.password, nats.creds, nats.nkey, nats.token or nats.tls.cert_file)", ErrOpenNATS)
}

// checkRefusesStrangers tries to connect without credentials to each server that the node knows. A server's greeting
// does not tell whether that succeeds, as with a system account or an authentication callout.
func (b *Broker) checkRefusesStrangers(ctx context.Context) error {
	urls := append(b.external.redactedURLs(), b.ControlConn.DiscoveredServers()...)
	errs := make([]error, len(urls))
	var wg sync.WaitGroup
	for i, url := range urls {
		wg.Go(func() { errs[i] = b.checkServerRefusesStrangers(ctx, url) })
	}
	wg.Wait()
	if i := slices.IndexFunc(errs, func(err error) bool { return errors.Is(err, ErrOpenNATS) }); i >= 0 {
		return errs[i]
	}
	if slices.Contains(errs, nil) { // The other servers may be down.
		return nil
	}
	return fmt.Errorf("%w: checking that NATS requires a login: %s", ErrNotReady, errors.Join(errs...).Error())
}

// checkServerRefusesStrangers returns ErrOpenNATS if the server at url admits a client without credentials to
// natstomp's account, and another error if the server does not answer.
func (b *Broker) checkServerRefusesStrangers(ctx context.Context, url string) error {
	stranger, err := b.external.connect([]nats.Option{asStranger(url)})
	if isUnanswered(err) {
		return err
	}
	if err != nil {
		return nil //nolint:nilerr // The server has refused the login or the TLS handshake.
	}
	defer stranger.Close()
	if account := accountOf(ctx, stranger); account != "" {
		if own := accountOf(ctx, b.ControlConn.Conn); own != "" && own != account {
			return nil
		}
	}
	return fmt.Errorf("%w, because the NATS server %s admits clients without credentials "+
		"(give it an authorization block with users or a token, and remove no_auth_user)", ErrOpenNATS, hostPort(url))
}

// asStranger returns an option for a single attempt to connect to url without credentials or a client certificate.
func asStranger(url string) nats.Option {
	return func(o *nats.Options) error {
		o.Url, o.Servers = url, nil
		o.AllowReconnect, o.RetryOnFailedConnect = false, false
		o.Name = "natstomp-login-check"
		o.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {} // The default prints to standard error.
		o.TLSCertCB = nil
		if o.TLSConfig != nil {
			o.TLSConfig = o.TLSConfig.Clone()
			o.TLSConfig.Certificates, o.TLSConfig.GetClientCertificate = nil, nil
		}
		o.User, o.Password, o.Token, o.Nkey = "", "", "", ""
		o.UserInfo, o.TokenHandler, o.UserJWT, o.SignatureCB = nil, nil, nil, nil
		return nil
	}
}

// isUnanswered reports whether an attempt to connect failed before the server could decide on it.
func isUnanswered(err error) bool {
	netErr, isNetErr := errors.AsType[*net.OpError](err)
	return isNetErr && (netErr.Op == "dial" || netErr.Timeout()) || errors.Is(err, nats.ErrNoServers) || errors.Is(err, nats.ErrMaxConnectionsExceeded)
}

// accountOf returns the account of a connection, or "" if the server does not tell, as when a permission is missing.
func accountOf(ctx context.Context, nc *nats.Conn) string {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	var response struct {
		Data server.UserInfo `json:"data"`
	}
	m, err := nc.RequestWithContext(ctx, "$SYS.REQ.USER.INFO", nil)
	if err != nil || json.Unmarshal(m.Data, &response) != nil {
		return ""
	}
	return response.Data.Account
}
