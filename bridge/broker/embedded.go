package broker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/network"
	"github.com/natstomp/natstomp/connector/config"
)

// startTimeout limits how long the embedded server may take to recover its store.
const startTimeout = 30 * time.Second

// unlimitedStorageBytes is a JetStream storage limit so high that it is never reached. JetStream counts the maximum
// size of every queue against this limit, although queues are rarely full. A realistic limit would therefore reject new
// queues while the disk still has space. When the disk really is full, publishes fail.
const unlimitedStorageBytes = int64(1) << 62

// maxServerPendingBytes is how much the server buffers for one connection before it closes that connection.
const maxServerPendingBytes = 1 << 30

// prepareEmbedded locks and inspects the store directory, and returns the options of the embedded server.
func (b *Broker) prepareEmbedded(ctx context.Context, o Options) (*server.Options, error) {
	opts, hasClientPort, err := serverOptions(b.cfg.Embedded, o)
	if err = errors.Join(err, b.checkServerVersion(o.Cluster.Enabled())); err != nil {
		return nil, err
	}
	dir, err := absoluteStoreDir(b.cfg.Embedded.StoreDir)
	if err != nil {
		return nil, err
	}
	b.storeDir, opts.StoreDir, b.hasClientPort = dir, dir, hasClientPort
	b.expiriesAtStart = embeddedExpiries(opts, o.Cluster)
	if err := b.openStoreDir(o.Cluster.Enabled()); err != nil {
		return nil, err
	}
	hasCrashed := !nodestore.HasFileList(dir)
	if hasCrashed {
		if err := nodestore.EmptyUnwrittenFiles(dir); err != nil {
			return nil, fmt.Errorf("nats.embedded.store_dir: %w", err)
		}
	}
	if err := b.checkEncryptionKey(opts); err != nil {
		return nil, err
	}
	nodeName, err := nodestore.Name(dir, o.Cluster)
	if err != nil {
		return nil, err
	}
	if o.Cluster.Enabled() {
		b.cluster = &embeddedCluster{cfg: o.Cluster, nodeName: nodeName, handedOver: make(chan struct{})}
		opts.ServerName = nodeName
		if err := b.prepareMembership(ctx, opts); err != nil {
			return nil, err
		}
	}
	if b.watermarks, err = readWatermarks(dir); err != nil {
		return nil, err
	}
	var checkedBytes atomic.Int64
	defer LogProgress(b.log, "checking files", "bytes", &checkedBytes)()
	if err := b.inspectStore(b.encryption(opts)); err != nil {
		return nil, err
	}
	if err = b.checkPortsAreFree(); err == nil {
		err = b.checkFiles(ctx, o.Cluster, &checkedBytes)
	}
	if err == nil && hasCrashed && b.hasKnownMinorVersion() {
		err = nodestore.RemoveFalseTombstones(dir, b.encryption(opts))
	}
	switch {
	case err != nil:
	case b.IsCluster():
		err = nodestore.DiscardConsumerStates(dir)
	case b.hasVerifiedServer(): // Another version may have other files.
		err = errors.Join(nodestore.RemoveLeftovers(dir, b.log), nodestore.RestorePositions(dir, b.log), nodestore.CheckEncryptedConsumers(dir))
	case b.hasKnownMinorVersion():
		err = nodestore.CheckEncryptedConsumers(dir)
	}
	if err == nil {
		err = nodestore.PrepareForServer(dir, b.serverVersion, verifiedServerVersions, b.log)
	}
	return opts, err
}

// openStoreDir creates and locks the store directory. It leaves a directory that it cannot read untouched.
func (b *Broker) openStoreDir(isCluster bool) error {
	_, _, err := dataformat.ReadDirectory(b.storeDir) // Even the lock would be a change.
	if err != nil {
		return err
	}
	if err := os.MkdirAll(b.storeDir, 0o750); err != nil {
		return fmt.Errorf("nats.embedded.store_dir: %w", err)
	}
	if b.storeDirLock, err = lockDir(b.storeDir); err != nil {
		return err
	}
	state, hasData, err := dataformat.ReadDirectory(b.storeDir)
	if err != nil {
		return err
	}
	b.hadStoredData = hasData
	// A single node now writes files of the current format, such as the journal. Older versions must refuse them.
	state.IsMigrating = state.IsMigrating || state.Format < dataformat.Current && !isCluster
	return b.SetDataFormat(state)
}

func (b *Broker) startEmbedded(ctx context.Context, opts *server.Options, o Options) (err error) {
	// In a cluster, the server confirms a message when other nodes have written it. Only they can sync it.
	useSyncer := !b.IsCluster() && b.configureSync(opts)
	isPortSimulated := b.hasClientPort && network.Simulated != nil
	opts.DontListen = opts.DontListen || isPortSimulated
	if b.srv, err = server.NewServer(opts); err != nil {
		return fmt.Errorf("embedded NATS server: %w", err)
	}
	logger := &serverLogAdapter{log: o.Logger, isRestoring: b.isRestoringStreams}
	b.serverLog = logger
	b.stopStoreScans = b.startStoreScans(o.MemoryLimit)
	if err := checkPortLogins(opts, o); err != nil {
		return fmt.Errorf("embedded NATS server: %w", err)
	}
	refuseForeignPages(opts, o)
	if isPortSimulated {
		if b.simulatedAddr, err = network.Simulated.Forward(b.cfg.Embedded.Listen, b.srv.InProcessConn); err != nil {
			return err
		}
	}
	b.srv.SetLoggerV2(logger, false, false, false)
	if b.IsCluster() {
		if err := b.greetBeforeStart(ctx); err != nil {
			return err
		}
		b.startDiskWatchdog()
		b.holdUncheckedReplicas()
	}
	defer LogProgress(b.log, "loading streams", "streams", &logger.loadedStreamCount)()
	b.srv.Start()
	if err := b.awaitReady(ctx, logger); err != nil {
		return err
	}
	if b.Storage() == jetstream.MemoryStorage { // Queues from a run with another durability stay on disk.
		return fsync.GuardQueues(jetStreamDir(b.storeDir))
	}
	if b.disk, err = newDiskMonitor(b.storeDir); err != nil || !useSyncer || b.isStoreInRAM {
		return err
	}
	return b.startSyncer(logger, o.MemoryLimit)
}

func (b *Broker) awaitReady(ctx context.Context, logger *serverLogAdapter) error {
	deadline := time.Now().Add(startTimeout)
	for !b.srv.ReadyForConnections(100 * time.Millisecond) {
		if fatalMessage := logger.fatalMessage.Load(); fatalMessage != nil {
			return fmt.Errorf("embedded NATS server: %s", *fatalMessage)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("embedded NATS server: not ready within %s", startTimeout)
		}
	}
	if text := logger.fatalMessage.Load(); text != nil {
		return fmt.Errorf("embedded NATS server: %s", *text)
	}
	if !b.srv.JetStreamEnabled() {
		return errors.New("embedded NATS server: failed to enable JetStream")
	}
	// If the config file defines accounts, nats-server enables JetStream only for the accounts that ask for it.
	// natstomp uses the global account, which the file cannot configure. Enable JetStream for that account here.
	if account := b.srv.GlobalAccount(); account != nil && !account.JetStreamEnabled() {
		if err := account.EnableJetStream(nil, nil); err != nil {
			return fmt.Errorf("embedded NATS server: enabling JetStream for the global account: %w", err)
		}
	}
	return nil
}

// serverOptions returns the options of the embedded server, except for the store directory and the name of a cluster
// node. hasClientPort reports whether the server will listen on cfg.Listen.
func serverOptions(cfg config.EmbeddedNATS, o Options) (opts *server.Options, hasClientPort bool, err error) {
	if opts, err = readConfigFile(cfg.ConfigFile); err != nil {
		return nil, false, fmt.Errorf("nats.embedded.config_file: %w", err)
	}
	if opts.ServerName == "" {
		opts.ServerName = "natstomp"
	}
	opts.NoSigs = true
	opts.JetStream = true
	opts.JetStreamMaxStore = unlimitedStorageBytes
	opts.JetStreamMaxMemory = unlimitedStorageBytes
	opts.JetStreamLimits.DefaultMaxConsumers = -1
	opts.MaxPayload = int32(o.MaxPayload)
	// All STOMP sessions receive their queue messages over one shared NATS connection. Raise the server's buffer limit,
	// so that a large burst of messages does not make the server close that connection.
	opts.MaxPending = max(opts.MaxPending, maxServerPendingBytes)
	if err = addUsers(opts, cfg.Users); err == nil {
		err = configureClientPort(opts, cfg.Listen, o)
	}
	hasClientPort = !opts.DontListen
	if err == nil && o.Cluster.Enabled() {
		err = addClusterOptions(opts, o.Cluster)
	}
	return opts, hasClientPort, err
}

// addUsers adds the configured users. If the server then requires a login, addUsers also adds an internal user with a
// random password that only this process knows.
func addUsers(opts *server.Options, users []string) error {
	for _, u := range users {
		name, password, ok := strings.Cut(u, ":")
		if !ok || name == "" || password == "" {
			return errors.New("nats.embedded.users: each entry must have the form name:password")
		}
		opts.Users = append(opts.Users, &server.User{Username: name, Password: password})
	}
	if opts.Username != "" { // The server ignores Username if Users is not empty.
		opts.Users = append(opts.Users, &server.User{Username: opts.Username, Password: opts.Password})
		opts.Username, opts.Password = "", ""
	}
	if len(opts.Users) > 0 || len(opts.Nkeys) > 0 {
		opts.Users = append(opts.Users, &server.User{Username: internalUser, Password: rand.Text()})
		if callout := opts.AuthCallout; callout != nil {
			callout.AuthUsers = append(callout.AuthUsers, internalUser) // These users bypass the callout.
		}
	}
	return nil
}

// internalUser is the user name of natstomp's own connections if the embedded server has users.
const internalUser = "natstomp-internal"

// loginOption returns the credentials of one of natstomp's own users. If the server has no users, it returns the
// server's token, which may be empty.
func loginOption(opts *server.Options, username string) nats.Option {
	for _, u := range opts.Users {
		if u.Username == username {
			return nats.UserInfo(u.Username, u.Password)
		}
	}
	return nats.Token(opts.Authorization)
}

// serverLogAdapter forwards the embedded server's log to slog. Notices are logged at debug level, because natstomp
// prints its own startup banner.
type serverLogAdapter struct {
	log          *slog.Logger
	fatalMessage atomic.Pointer[string]
	diskFailure  atomic.Pointer[error]         // the first error after which the server has given up a store
	syncFailure  atomic.Pointer[fsync.Failure] // records when one of the server's own syncs fails; may be nil
	isRestoring  func() bool                   // Broker.isRestoringStreams

	loadedStreamCount atomic.Int64
	hasNewWriteError  atomic.Bool // set when isWriteError is true, and cleared by Broker.findDiskFailure
	wasRemoved        atomic.Bool // set when the server logs its removal from the cluster, and by Broker.FailAsRemoved
}

var _ server.Logger = (*serverLogAdapter)(nil)

// Noticef logs a notice, and counts the streams that the server has loaded from disk.
func (l *serverLogAdapter) Noticef(format string, v ...any) {
	if strings.Contains(format, "Restored %s messages for stream") {
		l.loadedStreamCount.Add(1)
	}
	l.write(slog.LevelDebug, format, v)
}

func (l *serverLogAdapter) Debugf(format string, v ...any) { l.write(slog.LevelDebug, format, v) }
func (l *serverLogAdapter) Tracef(string, ...any)          {}

// harmlessWarning matches the warnings that need no action. The generated passwords of natstomp's own connections cause
// the first warning. A cluster node logs the second warning for each consumer when it stops, and later recovers the
// consumer from its Raft log. The third appears because package nodestore deletes the saved expiry times. The fourth
// follows from limits.body, which the profiles raise. The last appears when a backup has read the consumers at the
// start of a snapshot, and does not need the rest.
var harmlessWarning = regexp.MustCompile(
	`^Plaintext passwords|^Failed to install snapshot .*: store is closed$|TTL state is outdated|^Maximum payloads over|` +
		`^Snapshot for stream .*: no interest$`)

// Warnf logs a warning of the embedded server. Harmless warnings are logged at debug level.
func (l *serverLogAdapter) Warnf(format string, v ...any) {
	l.stopSweepDuringRestore(format)
	level := slog.LevelWarn
	if harmlessWarning.MatchString(fmt.Sprintf(format, v...)) {
		level = slog.LevelDebug
	}
	l.write(level, format, v)
}

// Errorf logs an error of the embedded server. If the error is a failed fsync, Errorf also passes it to natstomp's own
// syncer. That cannot detect the failure itself, because the kernel reports a write error only to the
// first caller of fsync. After a failed write, the server syncs the file and ignores the result.
func (l *serverLogAdapter) Errorf(format string, v ...any) {
	if strings.Contains(format, "our server was removed from the cluster") {
		l.wasRemoved.Store(true)
	}
	syncFailure := l.syncFailure.Load()
	for _, value := range v {
		var pathErr *fs.PathError
		err, _ := value.(error)
		if syncFailure != nil && errors.As(err, &pathErr) && (pathErr.Op == "sync" || pathErr.Op == "write" && errors.Is(err, syscall.EIO)) {
			syncFailure.RecordFailure(err)
		}
		if isDiskFailure(format, err) {
			l.diskFailure.CompareAndSwap(nil, &err)
		}
	}
	if isWriteError(format) {
		l.hasNewWriteError.Store(true)
	}
	l.write(slog.LevelError, format, v)
}

// Fatalf saves the message, which Start then returns as an error. It does not exit the process.
func (l *serverLogAdapter) Fatalf(format string, v ...any) {
	text := fmt.Sprintf(format, v...)
	l.fatalMessage.CompareAndSwap(nil, &text)
	l.write(slog.LevelError, format, v)
}

func (l *serverLogAdapter) write(level slog.Level, format string, v []any) {
	if l.log.Enabled(context.Background(), level) {
		l.log.Log(context.Background(), level, "embedded NATS server", "text", fmt.Sprintf(format, v...))
	}
}
