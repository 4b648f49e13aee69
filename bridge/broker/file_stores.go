package broker

import (
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// nats-server has no option for the block size and no API to start an election, so this file finds its stores and Raft
// groups by reflection. Its functions panic if a field is missing or has another type.

// warnAboutFields turns such a panic into a warning. It must be deferred.
func warnAboutFields(log *slog.Logger) {
	if cause := recover(); cause != nil {
		log.Warn("this nats-server version lacks a field; backlogs need more memory, or recovery from failures is slower", "err", fmt.Sprint(cause))
	}
}

// field returns a pointer to an unexported field of the struct that owner points to.
func field(owner any, name string) reflect.Value {
	f := reflect.ValueOf(owner).Elem().FieldByName(name)
	if !f.IsValid() {
		panic(fmt.Sprintf("%T has no field %s", owner, name))
	}
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer())
}

func typedField[T any](owner any, name string) *T { return field(owner, name).Interface().(*T) }

// readField calls read with a field of owner, while it holds the lock in another field.
func readField(owner any, lockName, name string, read func(reflect.Value)) {
	mu := typedField[sync.RWMutex](owner, lockName)
	mu.RLock()
	defer mu.RUnlock()
	read(field(owner, name).Elem())
}

// visitStoreOwners calls visit with the map of the Raft groups, and with the map of natstomp's streams. The field
// storeField of each element is set before the element is added, and never changes.
func visitStoreOwners(srv *server.Server, visit func(owners reflect.Value, storeField string)) {
	readField(srv, "rnMu", "raftNodes", func(groups reflect.Value) { visit(groups, "wal") })
	visitStreams(srv.GlobalAccount(), visit)
}

// visitStreams is like visitStoreOwners, for the streams of one account.
func visitStreams(account *server.Account, visit func(owners reflect.Value, storeField string)) {
	var jetStream any
	readField(account, "mu", "js", func(js reflect.Value) { jetStream = js.Interface() })
	if !reflect.ValueOf(jetStream).IsNil() {
		readField(jetStream, "mu", "streams", func(streams reflect.Value) { visit(streams, "store") })
	}
}

// listRaftNodes returns the server's member of each Raft group, by the name of the group.
func listRaftNodes(srv *server.Server) (nodes map[string]server.RaftNode) {
	readField(srv, "rnMu", "raftNodes", func(v reflect.Value) { nodes = maps.Clone(v.Interface().(map[string]server.RaftNode)) })
	return nodes
}

func countStores(srv *server.Server) (count int) {
	visitStoreOwners(srv, func(owners reflect.Value, _ string) { count += owners.Len() })
	return count
}

// listFileStores returns the stores of the queues and Raft logs that are on disk. The other streams are few, and rely
// on atomic batches, which a power cut can split between two blocks.
func listFileStores(srv *server.Server) (stores []any) {
	visitStoreOwners(srv, func(owners reflect.Value, storeField string) {
		for name, owner := range owners.Seq2() {
			if storeField == "store" && !strings.HasPrefix(name.String(), fsync.QueueStreamPrefix) {
				continue
			}
			store := field(owner.Interface(), storeField).Elem().Interface()
			if store != nil && store.(server.WAL).Type() == server.FileStorage {
				stores = append(stores, store)
			}
		}
	})
	return stores
}

// findStreamStore returns the store of a stream, or nil if the server has no such stream.
func findStreamStore(srv *server.Server, name string) (store server.StreamStore) {
	visitStoreOwners(srv, func(owners reflect.Value, storeField string) {
		if owner := owners.MapIndex(reflect.ValueOf(name)); storeField == "store" && owner.IsValid() {
			store = *typedField[server.StreamStore](owner.Interface(), storeField)
		}
	})
	return store
}

// findWriteError returns the error that has stopped a stream of any account or a Raft log, or nil if there is none.
func findWriteError(srv *server.Server) (err error) {
	var stores []any
	collect := func(owners reflect.Value, storeField string) {
		for _, owner := range owners.Seq2() {
			stores = append(stores, field(owner.Interface(), storeField).Elem().Interface())
		}
	}
	readField(srv, "rnMu", "raftNodes", func(groups reflect.Value) { collect(groups, "wal") })
	for _, account := range typedField[sync.Map](srv, "accounts").Range {
		visitStreams(account.(*server.Account), collect)
	}
	for _, store := range stores {
		if err == nil && store != nil && store.(server.WAL).Type() == server.FileStorage {
			readField(store, "mu", "werr", func(v reflect.Value) { err, _ = v.Interface().(error) })
		}
	}
	return err
}

// fileStore points to the fields of a result of listFileStores.
type fileStore struct {
	mu       *sync.RWMutex // guards the other fields
	config   *server.FileStoreConfig
	state    *server.StreamState
	onUpdate *server.StorageUpdateHandler
}

func newFileStore(store any) fileStore {
	return fileStore{
		mu:       typedField[sync.RWMutex](store, "mu"),
		config:   typedField[server.FileStoreConfig](store, "fcfg"),
		state:    typedField[server.StreamState](store, "state"),
		onUpdate: typedField[server.StorageUpdateHandler](store, "scb"),
	}
}
