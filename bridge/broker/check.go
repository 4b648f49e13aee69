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
		return checkExternal(cfg, o)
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
func checkExternal(cfg Config, o Options) error {
	e, err := newExternalNATS(cfg)
	if err == nil && o.RequiresLogin {
		err = e.checkHasCredentials()
	}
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

// changeKeyAdvice tells an operator how to change the encryption of stored messages.
const changeKeyAdvice = `to add, change or remove a key or to change the cipher, run "natstomp backup" with the old settings, ` +
	`start with the new settings and an empty data directory, and run "natstomp restore"`

// checkEncryptionKey returns an error if the server would ignore or convert a stream. It converts files in place, so a
// crash during that start would destroy messages. See also TestKeyChangeHidesUnusedStream in test/natsserver.
func (b *Broker) checkEncryptionKey(opts *server.Options) error {
	if streamDir, difference := nodestore.FindOtherEncryption(b.storeDir, b.encryption(opts)); streamDir != "" {
		return fmt.Errorf("%s %s; use the jetstream block of nats.embedded.config_file that the data was written with; %s",
			streamDir, difference, changeKeyAdvice)
	}
	return nil
}

func (b *Broker) encryption(opts *server.Options) nodestore.Encryption {
	// The server reads a key from a TPM only when it starts, and another minor version may use it differently.
	e := nodestore.Encryption{IsEnabled: opts.JetStreamKey != "" || opts.JetStreamTpm.KeysFile != "", UsesAES: opts.JetStreamCipher == server.AES}
	if b.hasKnownMinorVersion() {
		e.Key = opts.JetStreamKey
	}
	return e
}
