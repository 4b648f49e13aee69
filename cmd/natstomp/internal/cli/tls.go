package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
)

// TLSFlags holds the values of --tls-ca, --tls-cert and --tls-key.
type TLSFlags struct {
	CAFile, certFile, keyFile string
}

// Register adds the flags to c.
func (f *TLSFlags) Register(c *cobra.Command) {
	flags := c.Flags()
	flags.StringVar(&f.CAFile, "tls-ca", "", "PEM `file` with the CA certificates to trust (default: the system's CAs)")
	flags.StringVar(&f.certFile, "tls-cert", "", "PEM `file` with the client certificate")
	flags.StringVar(&f.keyFile, "tls-key", "", "PEM `file` with the private key of the client certificate")
}

// ClientConfig reads the files and returns a TLS configuration for connecting to serverName. Without CAFile the
// system's certificate authorities are trusted.
func (f *TLSFlags) ClientConfig(serverName string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: serverName}
	switch {
	case f.certFile != "" && f.keyFile != "":
		keyPair, err := tls.LoadX509KeyPair(f.certFile, f.keyFile)
		if err != nil {
			return nil, fmt.Errorf("--tls-cert, --tls-key: %w", err)
		}
		config.Certificates = []tls.Certificate{keyPair}
	case f.certFile != "" || f.keyFile != "":
		return nil, errors.New("--tls-cert and --tls-key must be used together")
	}
	if f.CAFile == "" {
		return config, nil
	}
	pem, err := os.ReadFile(filepath.Clean(f.CAFile))
	if err != nil {
		return nil, fmt.Errorf("--tls-ca: %w", err)
	}
	config.RootCAs = x509.NewCertPool()
	if !config.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("--tls-ca: no PEM certificate found in %s", f.CAFile)
	}
	return config, nil
}
