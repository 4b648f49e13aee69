package cli

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
)

// TLSFlags holds the values of --tls-ca, --tls-cert and --tls-key.
type TLSFlags struct {
	Prefix                    string // precedes the name of each flag, as in --from-tls-ca; usually empty
	CAFile, certFile, keyFile string
}

// Register adds the flags to c.
func (f *TLSFlags) Register(c *cobra.Command) {
	flags := c.Flags()
	flags.StringVar(&f.CAFile, f.Prefix+"tls-ca", "", "PEM `file` with the CA certificates to trust (default: the system's CAs)")
	flags.StringVar(&f.certFile, f.Prefix+"tls-cert", "", "PEM `file` with the client certificate")
	flags.StringVar(&f.keyFile, f.Prefix+"tls-key", "", "PEM `file` with the private key of the client certificate")
}

// ClientConfig reads the files and returns a TLS configuration for connecting to serverName. Without CAFile the
// system's certificate authorities are trusted.
func (f *TLSFlags) ClientConfig(serverName string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: serverName}
	switch {
	case f.certFile != "" && f.keyFile != "":
		keyPair, err := tls.LoadX509KeyPair(f.certFile, f.keyFile)
		if err != nil {
			return nil, fmt.Errorf("--%[1]stls-cert, --%[1]stls-key: %[2]w", f.Prefix, err)
		}
		config.Certificates = []tls.Certificate{keyPair}
	case f.certFile != "" || f.keyFile != "":
		return nil, fmt.Errorf("--%[1]stls-cert and --%[1]stls-key must be used together", f.Prefix)
	}
	if f.CAFile == "" {
		return config, nil
	}
	pem, err := os.ReadFile(filepath.Clean(f.CAFile))
	if err != nil {
		return nil, fmt.Errorf("--%stls-ca: %w", f.Prefix, err)
	}
	config.RootCAs = x509.NewCertPool()
	if !config.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("--%stls-ca: no PEM certificate found in %s", f.Prefix, f.CAFile)
	}
	return config, nil
}
