package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/logging"
)

// stopTimeout is the longest time that a graceful shutdown may take.
const stopTimeout = 10 * time.Second

// errForcedStop means that a second signal interrupted the graceful shutdown.
var errForcedStop = errors.New("graceful shutdown aborted by a second signal")

func newServeCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "serve",
		Short: "Run the broker",
		Long: `Run the broker. By default, natstomp accepts STOMP connections on
127.0.0.1:61613, starts an embedded NATS server and stores messages in
./natstomp-data.

You can change a setting in the configuration file, with an environment variable
or with a flag. Flags override environment variables, which override the file.
Settings that hold secrets, such as passwords, have no flags.

If clients must log in, or other machines can reach the admin listener, natstomp
generates an admin token, unless that listener has other credentials. It prints
a link to the web UI that contains the token. With logins, only a terminal gets
the token, and a log gets the command that shows it.

With --temporary, natstomp runs a throwaway broker for tests. It listens on free
loopback ports, keeps messages in memory, and prints its addresses as one line
of JSON when it is ready. It ignores the data directory, the cluster and the
external NATS server of a configuration file.

If new limits would delete stored messages, natstomp stops and gives their
number. On a terminal, it asks for confirmation. Otherwise it prints a code for
--confirm-drop, which confirms only that change.

SIGINT or SIGTERM starts a graceful shutdown, and a second signal stops natstomp
immediately. SIGHUP reloads the policy, users, keys and certificates, and
reopens the audit log. natstomp also reloads the policy, users, keys and
certificates when their files change.`,
		Example: `  # Start with the default settings
  natstomp serve

  # Start with a configuration file
  natstomp serve --config natstomp.yaml

  # Start a broker for a test
  natstomp serve --temporary

  # Use another STOMP port, and disable the port for NATS clients
  natstomp serve --listeners-tcp-address 127.0.0.1:61700 --nats-embedded-listen off`,
		Args: cli.MaxArgs(0),
	}
	source := settings.AddFlags(c, p)
	source.ShortenHelp()
	source.AddTemporaryFlag()
	c.RunE = func(*cobra.Command, []string) error {
		config, err := source.Load()
		if err != nil {
			return err
		}
		err = runServe(p, config)
		refusal, isRefused := errors.AsType[*connector.DropError](err)
		if !isRefused || !cli.IsTerminal(p.Stdin) || !cli.IsTerminal(p.Stderr) {
			return err
		}
		if p.Confirm("warning: "+refusal.Error()+"\nDrop the messages?") != nil {
			return errors.New("canceled; no message was deleted")
		}
		config.Config.ConfirmDrop = refusal.Code
		return runServe(p, config)
	}
	return c
}

// runServe installs the signal handlers and calls serve.
func runServe(p cli.Process, config settings.LoadedConfig) (err error) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	defer signal.Stop(signals)
	reloadSignals := make(chan os.Signal, 1)
	signal.Notify(reloadSignals, syscall.SIGHUP)
	defer signal.Stop(reloadSignals)
	signal.Ignore(syscall.SIGPIPE) // Keep running if the reader of stdout or stderr exits.
	if config.IsTemporary {
		var removeDir func() error
		if removeDir, err = prepareTemporary(&config.Config); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, removeDir()) }()
	}
	if needsGeneratedToken(&config.Config) {
		if err := checkBeforeStoringToken(config.Config); err != nil {
			return err
		}
	}
	if config.Config.Settings, err = config.Settings(); err != nil {
		return err
	}
	return serve(p, config, signals, reloadSignals)
}

// server is the part of connector.Server that serve uses. Tests replace it with a fake.
type server interface {
	Start(ctx context.Context) error
	Shutdown(ctx context.Context) error
	Reload() error
	Ready() error
	Failed() <-chan struct{}
	Status() connector.Status
}

var _ server = (*connector.Server)(nil)

// serve sets up logging and tracing, creates the server, and runs it until a signal arrives.
func serve(p cli.Process, config settings.LoadedConfig, signals, reloadSignals <-chan os.Signal) (err error) {
	build := currentBuildInfo()
	if c := config.Config; c.AllowInsecure && !c.RequiresLogin() && !config.IsTemporary {
		// The write error is ignored, so that the server starts even if this warning cannot be printed.
		_ = cli.WriteWithTimeout(p.Stdout, "WARNING: natstomp accepts clients without authentication (allow_insecure is true and auth.mode is none)\n")
	}
	logger, level := newLogger(config.Config.Log, p.Stderr)
	logQueue := logging.NewQueue(logger.Handler())
	defer logQueue.Flush(cli.WriteTimeout)
	log := slog.New(logQueue)
	// Third-party libraries write to the default logger. Route their records through the log queue as well, so that a
	// library does not block when stderr is a full pipe.
	slog.SetDefault(log)
	for _, w := range config.Warnings {
		log.Warn("configuration warning", "warning", w)
	}
	auditLog, err := openAuditFile(config.Config.Log.Audit)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, auditLog.close()) }()
	config.Config.Logger, config.Config.LogLevel, config.Config.Audit = log, level, auditLog.logger()
	config.Config.Version = build.version
	var generated tokenBanner
	if !config.IsTemporary {
		config.Config.AdminTokenDirs = auth.AdminTokenDirs(p.Getenv)
		generated = setGeneratedToken(&config.Config, cli.IsTerminal(p.Stdout), log)
	}
	stopTracing, err := startTracing(&config.Config.Tracing, config.IsTemporary, build.version, log)
	if err != nil {
		return err
	}
	defer stopTracing()
	limitRuntimeMemory(int64(config.Config.MemoryLimit))
	s, err := connector.New(config.Config)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	onReady := func() {
		status := s.Status()
		if config.IsTemporary {
			wg.Go(func() { printWhenReady(ctx, p.Stdout, s, formatAddresses(status, config.Config.AdminToken)) })
		} else if err := cli.WriteWithTimeout(p.Stdout, formatStartupBanner(build, config, status, generated)); err != nil {
			log.Warn("failed to print startup banner", "err", err)
		} else if status.NotReadyReason != "" {
			wg.Go(func() { printWhenReady(ctx, p.Stdout, s, "ready\n") })
		}
		if err := notifyReady(p); err != nil {
			log.Error("failed to notify systemd of readiness", "err", err)
		}
	}
	return runServer(auditedServer{s, auditLog}, log, onReady, signals, reloadSignals)
}

// checkStart takes the steps of serve that can fail because of the configuration, and stops before the server starts.
func checkStart(config connector.Config) error {
	if err := checkAuditFile(config.Log.Audit); err != nil {
		return err
	}
	stopTracing, err := startTracing(&config.Tracing, false, config.Version, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer stopTracing()
	return checkServer(config)
}

// checkServer runs the checks of a server with the given configuration, without starting it.
func checkServer(config connector.Config) error {
	s, err := connector.New(config)
	if err != nil {
		return err
	}
	return s.Check()
}

// auditedServer is a server that also reopens the audit log on each reload.
type auditedServer struct {
	*connector.Server
	auditFile *auditFile
}

// Reload implements server.
func (a auditedServer) Reload() error { return errors.Join(a.auditFile.reopen(), a.Server.Reload()) }

// runServer starts the server and calls onReady. Each SIGHUP on reloadSignals then reloads the server. The first SIGINT
// or SIGTERM on signals stops the server. A server that has failed is stopped too, and runServer returns the reason.
func runServer(s server, log *slog.Logger, onReady func(), signals, reloadSignals <-chan os.Signal) error {
	switch err := startServer(s, log, signals); {
	case errors.Is(err, errStoppedBeforeReady):
		return nil
	case err != nil:
		return err
	}
	onReady()
	for {
		select {
		case sig := <-signals:
			log.Info("stopping", "signal", sig.String())
			return stopServer(s, signals)
		case <-s.Failed():
			reason := s.Ready()
			return errors.Join(reason, stopFailedServer(s, signals))
		case <-reloadSignals:
			reloadServer(s, log)
		}
	}
}

// stopFailedServer is like stopServer, but also gives up if Shutdown exceeds its deadline. After a failed write,
// nats-server can block forever. The next start then recovers as after a crash.
func stopFailedServer(s server, signals <-chan os.Signal) error {
	result := make(chan error, 1)
	go func() { result <- stopServer(s, signals) }()
	select {
	case err := <-result:
		return err
	case <-time.After(stopTimeout):
		return nil
	}
}

// reloadServer reloads the policy, users, keys and certificates, and logs any error.
func reloadServer(s server, log *slog.Logger) {
	log.Info("reloading", "signal", syscall.SIGHUP.String())
	if err := s.Reload(); err != nil {
		log.Error("reload failed for some files, keeping their previous contents", "err", err)
	}
}

// errStoppedBeforeReady means that a signal arrived during startup and the server stopped cleanly.
var errStoppedBeforeReady = errors.New("stopped before ready")

// startServer starts the server. A signal cancels the start, and a second signal makes startServer return without
// waiting.
func startServer(s server, log *slog.Logger, signals <-chan os.Signal) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	startResult := make(chan error, 1)
	go func() { startResult <- s.Start(ctx) }()
	select {
	case err := <-startResult:
		return err
	case sig := <-signals:
		log.Info("stopping", "signal", sig.String())
		cancel()
	}
	select {
	case err := <-startResult:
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

// stopServer shuts the server down gracefully within stopTimeout. If a signal arrives first, stopServer returns
// errForcedStop at once. The shutdown then keeps running until the process exits.
func stopServer(s server, signals <-chan os.Signal) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	shutdownResult := make(chan error, 1)
	go func() { shutdownResult <- s.Shutdown(ctx) }()
	select {
	case err := <-shutdownResult:
		return err
	case <-signals:
		return errForcedStop
	}
}
