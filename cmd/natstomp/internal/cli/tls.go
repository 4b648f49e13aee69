package cli

import (
	"crypto/tls"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/connector/textfile"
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
		keyPair, err := textfile.ReadKeyPair(f.certFile, f.keyFile)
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
	var err error
	if config.RootCAs, err = textfile.ReadCertPool(f.CAFile); err != nil {
		return nil, fmt.Errorf("--%stls-ca: %w", f.Prefix, err)
	}
	return config, nil
}
