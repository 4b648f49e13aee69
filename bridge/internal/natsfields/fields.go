package natsfields

import (
	"crypto/cipher"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// These types stand for the private types of nats-server that have the same names. Only pointers to them are used.
type (
	client            struct{ _ byte }
	jsAccount         struct{ _ byte }
	stream            struct{ _ byte }
	consumer          struct{ _ byte }
	raft              struct{ _ byte }
	fileStore         struct{ _ byte }
	msgBlock          struct{ _ byte }
	consumerFileStore struct{ _ byte }
)

// Each mutex guards the fields that follow it, up to the next empty line.
var (
	serverAccounts = declare[server.Server, sync.Map]("accounts")

	serverMu      = declare[server.Server, sync.RWMutex]("mu")
	serverClients = declare[server.Server, map[uint64]*client]("clients")

	clientMu   = declare[client, sync.RWMutex]("mu")
	clientConn = declare[client, net.Conn]("nc")

	serverRaftMu    = declare[server.Server, sync.RWMutex]("rnMu")
	serverRaftNodes = declare[server.Server, map[string]server.RaftNode]("raftNodes")

	accountMu        = declare[server.Account, sync.RWMutex]("mu")
	accountJetStream = declare[server.Account, *jsAccount]("js")

	jetStreamMu      = declare[jsAccount, sync.RWMutex]("mu")
	jetStreamStreams = declare[jsAccount, map[string]*stream]("streams")

	streamMu        = declare[stream, sync.RWMutex]("mu")
	streamConsumers = declare[stream, map[string]*consumer]("consumers")

	consumerMu    = declare[consumer, sync.RWMutex]("mu")
	consumerNode  = declare[consumer, server.RaftNode]("node")
	consumerStore = declare[consumer, server.ConsumerStore]("store")

	raftMu       = declare[raft, sync.RWMutex]("RWMutex")
	raftActiveAt = declare[raft, time.Time]("active")

	storeMu         = declare[fileStore, sync.RWMutex]("mu")
	storeInfo       = declare[fileStore, server.FileStreamInfo]("cfg")
	storeConfig     = declare[fileStore, server.FileStoreConfig]("fcfg")
	storeState      = declare[fileStore, server.StreamState]("state")
	storeCallback   = declare[fileStore, server.StorageUpdateHandler]("scb")
	storeBlocks     = declare[fileStore, []*msgBlock]("blks")
	storeSyncTimer  = declare[fileStore, *time.Timer]("syncTmr")
	storeWriteError = declare[fileStore, error]("werr")

	storeConsumersMu = declare[fileStore, sync.RWMutex]("cmu")
	storeConsumers   = declare[fileStore, []server.ConsumerStore]("cfs")

	positionMu       = declare[consumerFileStore, sync.Mutex]("mu")
	positionRequests = declare[consumerFileStore, chan struct{}]("fch")
	positionIsDirty  = declare[consumerFileStore, bool]("dirty")
	positionCipher   = declare[consumerFileStore, cipher.AEAD]("aek")
	positionStopped  = declare[consumerFileStore, chan struct{}]("qch")
)

// These fields are set before their owner can be found, and never change.
var (
	streamStore  = declare[stream, server.StreamStore]("store")
	raftLog      = declare[raft, server.WAL]("wal")
	positionName = declare[consumerFileStore, string]("name")
)

// These fields need no lock.
var (
	storeSyncsAlways  = declare[fileStore, atomic.Bool]("syncAlways")
	storeSyncsOnFlush = declare[fileStore, atomic.Bool]("syncOnFlush")
)

// A message belongs to the caller that has loaded it.
var (
	messageSubject  = declare[server.StoreMsg, string]("subj")
	messageHeader   = declare[server.StoreMsg, []byte]("hdr")
	messageBody     = declare[server.StoreMsg, []byte]("msg")
	messageStoredAt = declare[server.StoreMsg, int64]("ts")
)
