package logging_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/logging"
)

func TestWithRemoteAddsTheAddressFirst(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	log := logging.WithRemote(slog.New(slog.NewTextHandler(&out, nil)), "a:1")
	log.Info("m", "k", 1)
	log.With("j", 2).Info("m")
	log.WithGroup("g").Info("m", "k", 3)
	for _, want := range []string{"msg=m remote=a:1 k=1\n", "msg=m remote=a:1 j=2\n", "msg=m remote=a:1 g.k=3\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing from %q", want, out.String())
		}
	}
}
