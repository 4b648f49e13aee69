package natsfields

import (
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// RaftNodes returns the server's member of each Raft group, by the name of the group.
func RaftNodes(srv *server.Server) (nodes map[string]server.RaftNode) {
	visitRaftNodes(srv, func(all map[string]server.RaftNode) { nodes = maps.Clone(all) })
	return nodes
}

// visitRaftNodes calls visit with the server's own map, under its lock.
func visitRaftNodes(srv *server.Server, visit func(map[string]server.RaftNode)) {
	if mismatches != nil {
		return
	}
	serverRaftMu.in(srv).RLock()
	defer serverRaftMu.in(srv).RUnlock()
	visit(*serverRaftNodes.in(srv))
}

// visitStreams is like visitRaftNodes, for the streams of an account.
func visitStreams(account *server.Account, visit func(map[string]*stream)) {
	if mismatches != nil {
		return
	}
	js := accountJetStream.readLocked(account, accountMu)
	if js == nil {
		return
	}
	jetStreamMu.in(js).RLock()
	defer jetStreamMu.in(js).RUnlock()
	visit(*jetStreamStreams.in(js))
}

// findStream returns a stream of the global account, or nil.
func findStream(srv *server.Server, name string) (found *stream) {
	visitStreams(srv.GlobalAccount(), func(streams map[string]*stream) { found = streams[name] })
	return found
}

// StreamStore returns the store of a stream of the global account, or nil if the server has no such stream.
func StreamStore(srv *server.Server, name string) server.StreamStore {
	if s := findStream(srv, name); s != nil {
		return *streamStore.in(s)
	}
	return nil
}

// CountStores returns the number of Raft groups and of streams in the global account. It takes constant time.
func CountStores(srv *server.Server) (count int) {
	visitRaftNodes(srv, func(nodes map[string]server.RaftNode) { count += len(nodes) })
	visitStreams(srv.GlobalAccount(), func(streams map[string]*stream) { count += len(streams) })
	return count
}

// RaftLogs returns the logs of the Raft groups that are stored in files, by the name of the group.
func RaftLogs(srv *server.Server) map[string]Store {
	logs := make(map[string]Store)
	for name, node := range RaftNodes(srv) {
		if log, isFile := RaftLog(node); isFile {
			logs[name] = log
		}
	}
	return logs
}

// RaftLog returns the log of a Raft group, or false if the log is in memory.
func RaftLog(node server.RaftNode) (Store, bool) {
	r := as[raft](node)
	if r == nil {
		return Store{}, false
	}
	return AsStore(*raftLog.in(r))
}

// StreamStores returns the stores of an account's streams that are stored in files, by the name of the stream.
func StreamStores(account *server.Account) map[string]Store {
	stores := make(map[string]Store)
	visitStreams(account, func(streams map[string]*stream) {
		for name, s := range streams {
			if store, isFile := AsStore(*streamStore.in(s)); isFile {
				stores[name] = store
			}
		}
	})
	return stores
}

// FindWriteError returns the error that has stopped a stream of any account or a Raft log, or nil if there is none.
func FindWriteError(srv *server.Server) error {
	if mismatches != nil {
		return nil
	}
	stores := slices.Collect(maps.Values(RaftLogs(srv)))
	for _, account := range serverAccounts.in(srv).Range {
		if account, isAccount := account.(*server.Account); isAccount {
			stores = slices.AppendSeq(stores, maps.Values(StreamStores(account)))
		}
	}
	for _, store := range stores {
		if err := storeWriteError.readLocked(store.files, storeMu); err != nil {
			return err
		}
	}
	return nil
}

// GroupLocks returns the lock of a stream, and the locks of its replicated consumers by their Raft group. A stream or
// consumer serves no request while it is locked. The first result is nil if the server has no such stream.
func GroupLocks(srv *server.Server, name string) (*sync.RWMutex, map[server.RaftNode]*sync.RWMutex) {
	s := findStream(srv, name)
	if s == nil {
		return nil, nil
	}
	streamMu.in(s).RLock()
	consumers := slices.Collect(maps.Values(*streamConsumers.in(s)))
	streamMu.in(s).RUnlock()
	muByConsumer := make(map[server.RaftNode]*sync.RWMutex)
	for _, c := range consumers {
		if node := consumerNode.readLocked(c, consumerMu); node != nil {
			muByConsumer[node] = consumerMu.in(c)
		}
	}
	return streamMu.in(s), muByConsumer
}

// WrapClientConn replaces the server's end of a client's connection, if that is still open. A read or write in progress
// goes on with the old one. Check must have returned nil.
func WrapClientConn(srv *server.Server, clientID uint64, wrap func(net.Conn) net.Conn) {
	serverMu.in(srv).RLock()
	c := (*serverClients.in(srv))[clientID]
	serverMu.in(srv).RUnlock()
	if c == nil {
		return
	}
	clientMu.in(c).Lock()
	defer clientMu.in(c).Unlock()
	if conn := clientConn.in(c); *conn != nil {
		*conn = wrap(*conn)
	}
}
