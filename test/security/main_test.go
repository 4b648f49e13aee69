package security_test

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // The tests start hundreds of short-lived servers.
	if bubble.ChildTest() != "" {
		rig.Main(m, nil) // The certificate authority must be created later, on the fake clock.
	}
	dir, err := os.MkdirTemp("", "natstomp-identity")
	if err != nil {
		panic(err)
	}
	// The server verifies the certificate of a JWKS URL against the system's root certificates. Install the test
	// certificate authority as a root, so that the server trusts the JWKS servers of the tests.
	caBundleFile := filepath.Join(dir, "authorities.pem")
	if err := os.WriteFile(caBundleFile, rig.Authority().PEM(), 0o600); err != nil {
		panic(err)
	}
	for name, value := range map[string]string{"SSL_CERT_FILE": caBundleFile, "SSL_CERT_DIR": dir} {
		if err := os.Setenv(name, value); err != nil {
			panic(err)
		}
	}
	rig.Main(m, func() error { return os.RemoveAll(dir) })
}
