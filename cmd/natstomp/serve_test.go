package main

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector"
)

// fakeServer implements server. Start and Shutdown call the corresponding function if it is not nil.
type fakeServer struct {
	onStart, onShutdown func(ctx context.Context) error
	shutdownCount       int
	reloadCalls         chan struct{}
}

func (f *fakeServer) Start(ctx context.Context) error {
	if f.onStart == nil {
		return nil
	}
	return f.onStart(ctx)
}

func (f *fakeServer) Shutdown(ctx context.Context) error {
	f.shutdownCount++
	if f.onShutdown == nil {
		return nil
	}
	return f.onShutdown(ctx)
}

func (f *fakeServer) Reload() error {
	f.reloadCalls <- struct{}{}
	return errors.New("reload error that must not stop the server")
}

func (*fakeServer) Ready() error { return nil }

func (*fakeServer) Failed() <-chan struct{} { return nil }

func (*fakeServer) Status() connector.Status { return connector.Status{} }

// blockUntilCanceled waits until ctx is done and returns its error.
func blockUntilCanceled(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestRunServer(t *testing.T) {
	errFailed := errors.New("failed")
	sigterm, sigint := syscall.SIGTERM, syscall.SIGINT
	for _, test := range []struct {
		name               string
		server             fakeServer
		signalsBeforeStart []os.Signal // sent before the server starts
		signalsWhenReady   []os.Signal
		want               error
		wantReady          bool
		wantShutdownCount  int
	}{
		{name: "SIGTERM", signalsWhenReady: []os.Signal{sigterm}, wantReady: true, wantShutdownCount: 1},
		{name: "SIGINT", signalsWhenReady: []os.Signal{sigint}, wantReady: true, wantShutdownCount: 1},
		{name: "a failed start", server: fakeServer{onStart: func(context.Context) error { return errFailed }}, want: errFailed},
		{
			name: "a failed stop", server: fakeServer{onShutdown: func(context.Context) error { return errFailed }},
			signalsWhenReady: []os.Signal{sigterm}, want: errFailed, wantReady: true, wantShutdownCount: 1,
		},
		{name: "signal cancels the start", server: fakeServer{onStart: blockUntilCanceled}, signalsBeforeStart: []os.Signal{sigterm}},
		{
			name: "signal during a start that still succeeds", signalsBeforeStart: []os.Signal{sigterm}, wantShutdownCount: 1,
			server: fakeServer{onStart: func(ctx context.Context) error { <-ctx.Done(); return nil }},
		},
		{
			name: "signal during a start that fails", signalsBeforeStart: []os.Signal{sigterm}, want: errFailed,
			server: fakeServer{onStart: func(ctx context.Context) error { <-ctx.Done(); return errFailed }},
		},
		{
			name: "two signals during the start", signalsBeforeStart: []os.Signal{sigterm, sigterm}, want: errForcedStop,
			server: fakeServer{onStart: func(context.Context) error { select {} }},
		},
	} {
		signals := make(chan os.Signal, 2)
		for _, s := range test.signalsBeforeStart {
			signals <- s
		}
		ready := false
		err := runServer(&test.server, slog.New(slog.DiscardHandler), func() {
			ready = true
			for _, s := range test.signalsWhenReady {
				signals <- s
			}
		}, signals, nil)
		if !errors.Is(err, test.want) || (err == nil) != (test.want == nil) {
			t.Errorf("%s: got %v, want %v", test.name, err, test.want)
		}
		if ready != test.wantReady || test.server.shutdownCount != test.wantShutdownCount {
			t.Errorf("%s: got ready %v and %d shutdowns, want %v and %d", test.name, ready, test.server.shutdownCount, test.wantReady, test.wantShutdownCount)
		}
	}
}

func TestHangupReloads(t *testing.T) {
	signals, reloadSignals := make(chan os.Signal, 1), make(chan os.Signal, 1)
	s := &fakeServer{reloadCalls: make(chan struct{})}
	runResult := make(chan error)
	go func() { runResult <- runServer(s, slog.New(slog.DiscardHandler), func() {}, signals, reloadSignals) }()
	for range 2 {
		reloadSignals <- syscall.SIGHUP
		<-s.reloadCalls
	}
	signals <- syscall.SIGTERM
	if err := <-runResult; err != nil || s.shutdownCount != 1 {
		t.Errorf("got %v and %d shutdowns, want no error and one shutdown", err, s.shutdownCount)
	}
}

func TestSecondSignalForcesStop(t *testing.T) {
	signals := make(chan os.Signal, 2)
	hangingServer := &fakeServer{onShutdown: func(context.Context) error {
		signals <- syscall.SIGTERM // Send the second signal during the shutdown.
		select {}
	}}
	err := runServer(hangingServer, slog.New(slog.DiscardHandler), func() { signals <- syscall.SIGTERM }, signals, nil)
	if !errors.Is(err, errForcedStop) {
		t.Errorf("got %v, want %v", err, errForcedStop)
	}
}

func TestStopHasADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServer{onShutdown: func(ctx context.Context) error {
			if deadline, _ := ctx.Deadline(); time.Until(deadline) != 10*time.Second {
				t.Errorf("Shutdown has %v, want 10s", time.Until(deadline))
			}
			return nil
		}}
		if err := stopServer(s, nil); err != nil {
			t.Error(err)
		}
	})
}

func TestBanner(t *testing.T) {
	out := formatStartupBanner(buildInfo{version: "1.2.3"}, settings.LoadedConfig{File: "natstomp.yaml"}, connector.Status{
		Listeners:  []connector.ListenerStatus{{Name: "tcp", Address: "127.0.0.1:61613"}, {Name: "admin", Address: "127.0.0.1:8161"}},
		NATS:       connector.NATSStatus{Mode: "embedded", ServerVersion: "2.15.3", ClientAddress: "127.0.0.1:4222", StoreDir: "/data"},
		Durability: "os",
		AuthMode:   "none",
	}, tokenBanner{})
	want := `natstomp 1.2.3
  configuration  natstomp.yaml
  tcp            127.0.0.1:61613
  admin          127.0.0.1:8161
  web UI         http://127.0.0.1:8161/
  nats           embedded nats-server 2.15.3, data directory /data
  nats clients   nats://127.0.0.1:4222
  durability     os (a receipt confirms that a queue message is written, and is synced to disk within about a second)
  auth           none (any login and passcode are accepted)
ready
`
	if out != want {
		t.Errorf("got\n%s\nwant\n%s", out, want)
	}
}

func TestBannerNamesGatewayIfLoginsCloseDirectPort(t *testing.T) {
	for listen, want := range map[string]bool{"auto": true, "off": false} {
		var config settings.LoadedConfig
		config.Config.NATS.Embedded.Listen = listen
		out := formatStartupBanner(buildInfo{}, config, connector.Status{AuthMode: "jwt"}, tokenBanner{})
		if strings.Contains(out, "listeners.nats") != want {
			t.Errorf("%s: got\n%s", listen, out)
		}
	}
}

func TestBannerWithGateway(t *testing.T) {
	var config settings.LoadedConfig
	config.Config.NATS.Embedded.Listen = "auto"
	status := connector.Status{Listeners: []connector.ListenerStatus{{Name: "nats", Address: "127.0.0.1:4223"}}}
	out := formatStartupBanner(buildInfo{}, config, status, tokenBanner{})
	for _, want := range []string{"nats gateway   127.0.0.1:4223\n", "nats clients   only through the gateway"} {
		if !strings.Contains(out, want) {
			t.Errorf("the banner has no %q:\n%s", want, out)
		}
	}
}

func TestBannerWebUIURL(t *testing.T) {
	for _, tt := range []struct{ address, certFile, want string }{
		{"0.0.0.0:8161", "", "http://127.0.0.1:8161/"},
		{"[::]:8161", "", "http://127.0.0.1:8161/"},
		{"[::1]:8161", "", "http://[::1]:8161/"},
		{"192.0.2.7:8443", "cert.pem", "https://192.0.2.7:8443/"},
	} {
		var config settings.LoadedConfig
		config.Config.Listeners.Admin.CertFile = tt.certFile
		status := connector.Status{Listeners: []connector.ListenerStatus{{Name: "admin", Address: tt.address}}}
		out := formatStartupBanner(buildInfo{}, config, status, tokenBanner{})
		if want := "\n  web UI         " + tt.want + "\n"; !strings.Contains(out, want) {
			t.Errorf("got\n%s\nwant %q in it", out, want)
		}
	}
}

func TestBannerWithExternalNATS(t *testing.T) {
	out := formatStartupBanner(buildInfo{}, settings.LoadedConfig{}, connector.Status{
		NATS: connector.NATSStatus{
			Mode: "external", ServerVersion: "2.15.3", ServerName: "n1", Cluster: "c", Address: "nats://a:1,nats://b:1", Replicas: 3,
		},
		Durability: "nats;r=3", AuthMode: "jwt",
	}, tokenBanner{})
	for _, want := range []string{
		"external nats-server 2.15.3 n1 in cluster c at nats://a:1,nats://b:1, 3 replicas for new streams\n", "\nready\n",
		"nats;r=3 (a receipt confirms that a queue message is stored by NATS", "jwt (clients log in with a JWT)",
		"no configuration file",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("got\n%s\nwant %q in it", out, want)
		}
	}
}

func TestBannerWithoutNATS(t *testing.T) {
	out := formatStartupBanner(buildInfo{}, settings.LoadedConfig{}, connector.Status{
		NATS: connector.NATSStatus{Mode: "external", Address: "nats://a:1"}, AuthMode: "none", NotReadyReason: "NATS is not available: why",
	}, tokenBanner{})
	for _, want := range []string{"external NATS at nats://a:1, not connected\n", "\nnot ready, retrying: NATS is not available: why\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("got\n%s\nwant %q in it", out, want)
		}
	}
	if strings.Contains(out, "durability") {
		t.Errorf("the banner shows a durability although it is unknown:\n%s", out)
	}
}

func TestBuildInfo(t *testing.T) {
	info := &debug.BuildInfo{
		Main:     debug.Module{Version: "v0.0.0-20261130-abc+dirty"},
		Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "abcdef"}, {Key: "vcs.modified", Value: "true"}},
		Deps:     []*debug.Module{{Path: "github.com/nats-io/nats-server/v2", Version: "v2.1.0"}, {Path: "github.com/nats-io/nats.go", Version: "v1.2.0"}},
	}
	if got, want := newBuildInfo("", info).version, "0.0.0-20261130-abc+dirty"; got != want {
		t.Errorf("version of the module: got %q, want %q", got, want)
	}
	b := newBuildInfo("v1.2.3", info)
	if b.version != "1.2.3" || b.commit != "abcdef (modified)" || b.natsServerVersion != "v2.1.0" || b.natsClientVersion != "v1.2.0" || !strings.HasPrefix(b.goVersion, "go1.") {
		t.Errorf("got %+v", b)
	}
	for _, emptyInfo := range []*debug.BuildInfo{{}, {Main: debug.Module{Version: "(devel)"}}} {
		if b := newBuildInfo("", emptyInfo); b.version != "dev" || b.commit != "unknown" || b.natsClientVersion != "unknown" {
			t.Errorf("empty build info: got %+v", b)
		}
	}
}

func TestLogger(t *testing.T) {
	for _, test := range []struct {
		config connector.Log
		want   string
	}{
		// The format "auto" selects JSON, because the test's output buffer is not a terminal.
		{connector.Log{Level: "info", Format: "auto"}, `"msg":"seen"`},
		{connector.Log{Level: "info", Format: "json"}, `"msg":"seen"`},
		{connector.Log{Level: "info", Format: "text"}, "msg=seen"},
	} {
		var out bytes.Buffer
		log, _ := newLogger(test.config, &out)
		log.Debug("hidden")
		log.Info("seen")
		if got := out.String(); !strings.Contains(got, test.want) || strings.Contains(got, "hidden") {
			t.Errorf("%+v: got %q, want %q in it", test.config, got, test.want)
		}
	}
	for level, want := range map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "error": slog.LevelError} {
		log, _ := newLogger(connector.Log{Level: level, Format: "text"}, &bytes.Buffer{})
		if !log.Enabled(t.Context(), want) || log.Enabled(t.Context(), want-1) {
			t.Errorf("level %s is not %v", level, want)
		}
	}
}

// failedServer is a server that fails as soon as it has started.
type failedServer struct {
	server
	isShutDown bool
}

var errServerFailed = errors.New("JetStream is disabled")

func (*failedServer) Start(context.Context) error { return nil }

func (*failedServer) Ready() error { return errServerFailed }

func (*failedServer) Failed() <-chan struct{} {
	failed := make(chan struct{})
	close(failed)
	return failed
}

func (f *failedServer) Shutdown(context.Context) error {
	f.isShutDown = true
	return nil
}

func TestRunServerStopsFailedServer(t *testing.T) {
	t.Parallel()
	s := &failedServer{}
	if err := runServer(s, slog.New(slog.DiscardHandler), func() {}, nil, nil); !errors.Is(err, errServerFailed) || !s.isShutDown {
		t.Errorf("got the error %v, and shut down is %t", err, s.isShutDown)
	}
}
