package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/logqueue"
)

// stopTimeout is how long a clean stop may take.
const stopTimeout = 10 * time.Second

// errForcedStop ends a process that was told a second time to stop.
var errForcedStop = errors.New("stopped at once by a second signal; what was not done is lost")

func newServeCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "serve",
		Short: "Serve STOMP clients until SIGINT or SIGTERM",
		Long: "serve runs natstomp: without any setting STOMP on 127.0.0.1:61613, with a NATS server of its own that keeps its\n" +
			"messages in ./natstomp-data. Each setting is a key of the configuration file, a variable and a flag; flags win over\n" +
			"variables, and those over the file. Secrets have no flag. SIGINT or SIGTERM stops it cleanly, a second one at once;\n" +
			"SIGHUP reads policy, users, keys and certificates again, which also happens by itself when the files change.",
		Example: "  natstomp serve\n  natstomp serve --config natstomp.yaml\n  natstomp serve --listeners-tcp-address 127.0.0.1:0 --nats-embedded-listen off",
		Args:    cli.MaxArgs(0),
	}
	source := settings.AddFlags(c, p)
	c.RunE = func(*cobra.Command, []string) error {
		config, err := source.Load()
		if err == nil {
			config.Config.Settings, err = config.Settings()
		}
		if err != nil {
			return err
		}
		signals := make(chan os.Signal, 2)
		signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
		defer signal.Stop(signals)
		hangups := make(chan os.Signal, 1)
		signal.Notify(hangups, syscall.SIGHUP)
		defer signal.Stop(hangups)
		signal.Ignore(syscall.SIGPIPE) // It would end the process when whoever reads its output has ended.
		return serve(p, config, signals, hangups)
	}
	return c
}

// server is what serve needs of a connector.Server.
type server interface {
	Start(ctx context.Context) error
	Shutdown(ctx context.Context) error
	Reload() error
	Status() connector.Status
}

var _ server = (*connector.Server)(nil)

// serve makes a server and runs it until a signal comes.
func serve(p cli.Process, config settings.Loaded, signals, hangups <-chan os.Signal) (err error) {
	b := currentBuildInfo()
	if c := config.Config; c.AllowInsecure && c.Auth.Mode == "none" {
		_ = cli.WriteWithTimeout(p.Stdout, "natstomp lets in everybody who reaches it: allow_insecure is on and auth.mode is none\n") // Whether anybody reads it or not.
	}
	logger, level := newLogger(config.Config.Log, p.Stderr)
	queue := logqueue.New(logger.Handler())
	defer queue.Flush(cli.WriteTimeout)
	log := slog.New(queue)
	slog.SetDefault(log) // What a library says through it, or through package log, waits for nobody either.
	for _, w := range config.Warnings {
		log.Warn("configuration", "warning", w)
	}
	audit, err := openAuditFile(config.Config.Log.Audit)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, audit.close()) }()
	config.Config.Logger, config.Config.LogLevel, config.Config.Audit = log, level, audit.logger()
	config.Config.Version = b.version
	stopTracing, err := startTracing(&config.Config.Tracing, b.version, log)
	if err != nil {
		return err
	}
	defer stopTracing()
	s, err := connector.New(config.Config)
	if err != nil {
		return err
	}
	ready := func() {
		if err := cli.WriteWithTimeout(p.Stdout, startupBanner(b, config, s.Status())); err != nil {
			log.Warn("start block not written", "err", err)
		}
		if err := notifyReady(p); err != nil {
			log.Error("the service manager does not know that natstomp is ready", "err", err)
		}
	}
	return runServer(auditedServer{s, audit}, log, ready, signals, hangups)
}

// auditedServer is a server with a file for its audit log.
type auditedServer struct {
	*connector.Server
	auditFile *auditFile
}

// Reload implements server.
func (a auditedServer) Reload() error { return errors.Join(a.auditFile.reopen(), a.Server.Reload()) }

// runServer starts a server, calls ready, reloads it at each of hangups, and stops it at a signal.
func runServer(s server, log *slog.Logger, ready func(), signals, hangups <-chan os.Signal) error {
	switch err := startServer(s, log, signals); {
	case errors.Is(err, errStoppedBeforeReady):
		return nil
	case err != nil:
		return err
	}
	ready()
	for {
		select {
		case sig := <-signals:
			log.Info("stopping", "signal", sig.String())
			return stopServer(s, signals)
		case <-hangups:
			reloadServer(s, log)
		}
	}
}

// reloadServer reads policy, users and keys again.
func reloadServer(s server, log *slog.Logger) {
	log.Info("reloading", "signal", syscall.SIGHUP.String())
	if err := s.Reload(); err != nil {
		log.Error("reload refused in part; what was in force before stays", "err", err)
	}
}

// errStoppedBeforeReady says that a signal came before the server was ready.
var errStoppedBeforeReady = errors.New("stopped before ready")

// startServer starts the server, or gives up when a signal comes.
func startServer(s server, log *slog.Logger, signals <-chan os.Signal) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	started := make(chan error, 1)
	go func() { started <- s.Start(ctx) }()
	select {
	case err := <-started:
		return err
	case sig := <-signals:
		log.Info("stopping", "signal", sig.String())
		cancel()
	}
	select {
	case err := <-started:
		if err == nil {
			err = stopServer(s, signals)
		}
		if err == nil || errors.Is(err, context.Canceled) {
			return errStoppedBeforeReady
		}
		return err
	case <-signals:
		return errForcedStop
	}
}

// stopServer stops the server cleanly within stopTimeout, or gives up when a signal comes: the process ends then, and with
// it the goroutine that still waits.
func stopServer(s server, signals <-chan os.Signal) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	stopped := make(chan error, 1)
	go func() { stopped <- s.Shutdown(ctx) }()
	select {
	case err := <-stopped:
		return err
	case <-signals:
		return errForcedStop
	}
}
