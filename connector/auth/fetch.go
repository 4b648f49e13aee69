package auth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/natstomp/natstomp/connector/textfile"
)

const (
	// fetchTimeout limits one download of a key set, including redirects.
	fetchTimeout = 10 * time.Second
	// maxResponseSize is the maximum size of a key set response, in bytes.
	maxResponseSize = textfile.MiB
	// maxRedirects is the maximum number of redirects in one fetch.
	maxRedirects = 3
)

// newJWKSClient returns the client that downloads JSON Web Key Sets. It follows redirects only to HTTPS, and trusts the
// CAs in roots, or the system's CAs if roots is nil.
func newJWKSClient(roots *x509.CertPool) *http.Client {
	transport := &http.Transport{
		Proxy:                  http.ProxyFromEnvironment,
		TLSClientConfig:        &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots},
		MaxResponseHeaderBytes: 64 << 10,
		// Fetches are minutes apart, so keeping the connection open between them would gain nothing.
		DisableKeepAlives: true,
		ForceAttemptHTTP2: true,
	}
	checkRedirect := func(r *http.Request, via []*http.Request) error {
		switch {
		case r.URL.Scheme != "https":
			return errors.New("redirected to a URL that is not https")
		case len(via) > maxRedirects:
			return errors.New("too many redirects")
		}
		return nil
	}
	return &http.Client{Transport: transport, CheckRedirect: checkRedirect, Timeout: fetchTimeout}
}

// fetchJWKS returns the body at u. Errors name only the host, because the rest of the URL may contain a secret.
func fetchJWKS(ctx context.Context, client *http.Client, u *url.URL) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, fmt.Errorf("%s: failed to create the HTTP request", u.Host)
	}
	r.Header.Set("Accept", "application/jwk-set+json, application/json")
	resp, err := client.Do(r)
	if err != nil {
		if urlErr, ok := errors.AsType[*url.Error](err); ok {
			err = urlErr.Err
		}
		return nil, fmt.Errorf("%s: %w", u.Host, err)
	}
	defer func() { _ = resp.Body.Close() }() // A close error does not affect the result.
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: unexpected HTTP status %d", u.Host, resp.StatusCode)
	}
	body, err := textfile.ReadFrom(resp.Body, maxResponseSize)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", u.Host, err)
	}
	return body, nil
}
