package headers

import (
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router/compat"
)

const (
	// maxTextBytes is the length to which user names, header names and destinations are truncated.
	maxTextBytes = 128
	// maxDetailedWarnings is the number of different warnings that one connection reports with their header and
	// destination. Beyond that, only the first warning of each kind has these details.
	maxDetailedWarnings = 16
	// relistDelay is the minimum time before a connection adds an evicted entry to the list again. Without it, clients
	// that have more than maxWarningEntries warnings between them would take the WarningLog's lock for every frame.
	relistDelay = 10 * time.Second
)

// WarnedClient identifies the sender of a frame.
type WarnedClient struct {
	Username   string // may be empty
	RemoteHost string // the IP address; empty for the host application
	// IsAuthenticated is false if the client could have chosen any Username.
	IsAuthenticated bool
}

// user returns what all connections of one user have in common: the verified name, or else the address.
func (c WarnedClient) user() WarnedClient {
	if c.IsAuthenticated {
		return WarnedClient{Username: c.Username}
	}
	return WarnedClient{RemoteHost: c.RemoteHost}
}

// WarningRecorder reports the warnings of one connection. It is safe for concurrent use.
type WarningRecorder struct {
	log    *WarningLog
	client WarnedClient

	mu       sync.Mutex
	reported []reportedWarning // guarded by mu
}

// reportedWarning is a warning that a connection has reported before, with its entry in the WarningLog.
type reportedWarning struct {
	rule                *compat.Rule
	header, destination string // truncated, but otherwise as the client sent them
	entry               *warningEntry
	listedAt            time.Time
}

// NewRecorder returns the WarningRecorder for a connection of client. It needs no cleanup.
func (l *WarningLog) NewRecorder(client WarnedClient) *WarningRecorder {
	client.Username = printable(client.Username)
	return &WarningRecorder{log: l, client: client}
}

// Record counts a warning. header is the name of the header as the client wrote it. Both header and destination may be
// empty, and may contain any bytes. Record does not retain them.
func (r *WarningRecorder) Record(rule *compat.Rule, header, destination []byte) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	w := r.findOrAdd(rule, truncate(header), truncate(destination))
	if w.entry == nil || w.entry.isEvicted.Load() && now.Sub(w.listedAt) >= relistDelay {
		w.entry = r.log.findOrAddEntry(warningKey{rule, r.client, printable(w.header), printable(w.destination)}, now)
		w.listedAt = now
	}
	w.entry.lastSeen.Store(now.UnixNano())
	w.entry.count.Add(1)
	w.entry.ruleCount.Add(1)
}

// findOrAdd returns the element of r.reported that counts a warning. The caller holds r.mu.
func (r *WarningRecorder) findOrAdd(rule *compat.Rule, header, destination []byte) *reportedWarning {
	isKnownKind := false
	for i := range r.reported {
		if w := &r.reported[i]; w.rule == rule {
			if w.header == string(header) && w.destination == string(destination) {
				return w
			}
			isKnownKind = true
		}
	}
	if isKnownKind && len(r.reported) >= maxDetailedWarnings && len(header)+len(destination) > 0 {
		return r.findOrAdd(rule, nil, nil)
	}
	r.reported = append(r.reported, reportedWarning{rule: rule, header: string(header), destination: string(destination)})
	return &r.reported[len(r.reported)-1]
}

func truncate[T string | []byte](text T) T { return text[:min(len(text), maxTextBytes)] }

func printable(text string) string { return clienterr.Printable(truncate(text)) }
