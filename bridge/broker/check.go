package broker

import (
	"errors"
	"fmt"
	"net"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
)

// Check returns the error that Start would return because of the settings or the files that they name. It uses neither
// the store directory nor a port, so it can run next to a started Broker.
func Check(cfg Config, o Options) error {
	if cfg.External() {
		return checkExternal(cfg)
	}
	opts, _, err := serverOptions(cfg.Embedded, o)
	if err != nil || cfg.Embedded.ConfigFile == "" {
		return err
	}
	s, err := server.NewServer(opts) // Only NewServer validates the combination of the options.
	if err == nil {
		s.Shutdown()
		err = checkPortLogins(opts, o)
	}
	if err != nil {
		return fmt.Errorf("nats.embedded.config_file: %w", err)
	}
	return nil
}

// checkExternal goes through the steps of connecting to an external server, up to the point of dialing.
func checkExternal(cfg Config) error {
	e, err := newExternalNATS(cfg)
	if err != nil {
		return err
	}
	_, err = e.connect([]nats.Option{nats.SetCustomDialer(noDialer{}), nats.SkipHostLookup(), nats.RetryOnFailedConnect(false)})
	if err == nil || errors.Is(err, errNotDialed) {
		return nil
	}
	return fmt.Errorf("connecting to NATS: %w", err)
}

var errNotDialed = errors.New("dialing is disabled")

// noDialer is a nats.CustomDialer that always fails with errNotDialed.
type noDialer struct{}

func (noDialer) Dial(string, string) (net.Conn, error) { return nil, errNotDialed }

// checkEncryptionKey returns an error if the server could not decrypt a stream in the store directory dir.
func checkEncryptionKey(dir string, opts *server.Options) error {
	// The server reads a key from a TPM only when it starts, and another version may use the key differently.
	if opts.JetStreamTpm.KeysFile != "" || opts.JetStreamKey != "" && !isVerifiedVersion(server.VERSION) {
		return nil
	}
	streamDir := nodestore.FindUndecryptableStream(dir, opts.JetStreamKey, opts.JetStreamOldKey)
	switch {
	case streamDir == "":
		return nil
	case opts.JetStreamKey == "":
		return fmt.Errorf("the data directory %s is encrypted, but no key is configured; "+
			"set nats.embedded.config_file to a file that has the key, as in jetstream { key: ... }", dir)
	}
	return fmt.Errorf("the JetStream key in %s does not decrypt %s; "+
		"use the key that the data was written with, or set that key as prev_key to change it", opts.ConfigFile, streamDir)
}
