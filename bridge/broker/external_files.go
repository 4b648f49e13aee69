package broker

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/textfile"
)

// credentialsOption is like nats.UserCredentials, but reads the file with package textfile.
func credentialsOption(path string) nats.Option {
	readJWT := func() (string, error) {
		text, err := textfile.Read(path, textfile.MiB)
		if err != nil {
			return "", err
		}
		return nkeys.ParseDecoratedJWT(text)
	}
	return nats.UserJWT(readJWT, signWithSeed(path))
}

// nkeyOption is like nats.NkeyOptionFromSeed, but reads the file with package textfile.
func nkeyOption(path string) nats.Option {
	return func(o *nats.Options) error {
		key, err := readSeed(path)
		if err != nil {
			return fmt.Errorf("nats.nkey: %w", err)
		}
		o.SignatureCB = signWithSeed(path)
		o.Nkey, err = key.PublicKey()
		return err
	}
}

func signWithSeed(path string) nats.SignatureHandler {
	return func(nonce []byte) ([]byte, error) {
		key, err := readSeed(path)
		if err != nil {
			return nil, err
		}
		return key.Sign(nonce)
	}
}

func readSeed(path string) (nkeys.KeyPair, error) {
	text, err := textfile.Read(path, textfile.MiB)
	if err != nil {
		return nil, err
	}
	key, err := nkeys.ParseDecoratedUserNKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}

// tlsOption is like nats.ClientCert and nats.RootCAs, but reads the files with package textfile.
func tlsOption(files config.NATSTLS) nats.Option {
	var readCertificate nats.TLSCertHandler
	if files.CertFile != "" {
		readCertificate = func() (tls.Certificate, error) { return textfile.ReadKeyPair(files.CertFile, files.KeyFile) }
	}
	var readAuthorities nats.RootCAsHandler
	if files.CAFile != "" {
		readAuthorities = func() (*x509.CertPool, error) { return textfile.ReadCertPool(files.CAFile) }
	}
	return func(o *nats.Options) error {
		if err := nats.ClientTLSConfig(readCertificate, readAuthorities)(o); err != nil {
			return fmt.Errorf("nats.tls: %w", err)
		}
		return nil
	}
}
