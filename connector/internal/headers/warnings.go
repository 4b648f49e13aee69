package headers

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router/compat"
)

// maxWarningEntries limits the list of a node. Together with maxTextBytes, it also keeps the list small enough for one
// NATS message.
const maxWarningEntries = 256

// WarningLog holds the compatibility warnings of one node. It is safe for concurrent use.
type WarningLog struct {
	// SessionNames decides when the warning compat.ManySessionNames is due.
	SessionNames SessionNames

	logger    *slog.Logger
	firstHost atomic.Pointer[string] // the first host header of a client that logged in, or nil
	omissions *WarningRecorder

	mu           sync.Mutex
	entries      map[warningKey]*warningEntry    // guarded by mu
	countsByRule map[*compat.Rule]*atomic.Uint64 // guarded by mu; has only the rules that have been reported
}

// warningKey identifies an entry of the list. Its texts are printable.
type warningKey struct {
	rule                *compat.Rule
	client              WarnedClient
	header, destination string
}

// warningEntry counts the occurrences of one warning.
type warningEntry struct {
	count     atomic.Uint64
	ruleCount *atomic.Uint64 // shared by all entries of the rule
	lastSeen  atomic.Int64   // Unix time in nanoseconds
	isEvicted atomic.Bool
}

// NewWarningLog returns an empty WarningLog that writes the first warning of each kind to logger.
func NewWarningLog(logger *slog.Logger) *WarningLog {
	l := &WarningLog{logger: logger, entries: map[warningKey]*warningEntry{}, countsByRule: map[*compat.Rule]*atomic.Uint64{}}
	l.omissions = l.NewRecorder(WarnedClient{})
	return l
}

// RecordOmittedHeader implements message.OmissionRecorder. The warning names no client, because subscribers share the
// encoded message.
func (l *WarningLog) RecordOmittedHeader(name string) {
	l.omissions.Record(compat.OmittedHeader, []byte(name), nil)
}

// IsAnotherHost reports whether host, the value of a CONNECT frame's host header, differs from the first value that the
// WarningLog has seen. An empty value is ignored.
func (l *WarningLog) IsAnotherHost(host []byte) bool {
	if len(host) == 0 {
		return false
	}
	if l.firstHost.Load() == nil {
		first := string(host)
		l.firstHost.CompareAndSwap(nil, &first)
	}
	return *l.firstHost.Load() != string(host)
}

// findOrAddEntry returns the entry for key. It logs the warning if it is the first of its kind.
func (l *WarningLog) findOrAddEntry(key warningKey, now time.Time) *warningEntry {
	l.mu.Lock()
	ruleCount, isKnownKind := l.countsByRule[key.rule]
	if !isKnownKind {
		ruleCount = new(atomic.Uint64)
		l.countsByRule[key.rule] = ruleCount
	}
	e := l.entries[key]
	if e == nil {
		e = &warningEntry{ruleCount: ruleCount}
		e.lastSeen.Store(now.UnixNano())
		l.entries[key] = e
		if len(l.entries) > maxWarningEntries {
			l.evictOne()
		}
	}
	l.mu.Unlock()
	if !isKnownKind {
		l.logger.Warn("compatibility warning", "kind", key.rule.Name, "header", key.header, "destination", key.destination,
			"username", key.client.Username, "remote_host", key.client.RemoteHost, "advice", key.rule.Text)
	}
	return e
}

// evictOne removes the entry that tells an operator the least. The caller holds l.mu.
//
// It groups the entries by user and kind of warning, and evicts from the largest group, so that many warnings of one
// kind cannot displace unrelated ones. To break a tie, it chooses an entry whose kind occurs more than once, then an
// entry of the user with the most entries, and finally the least recently seen entry.
func (l *WarningLog) evictOne() {
	type userAndRule struct {
		user WarnedClient
		rule *compat.Rule
	}
	byUserAndRule, byRule, byUser := map[userAndRule]int{}, map[*compat.Rule]int{}, map[WarnedClient]int{}
	keys := make([]warningKey, 0, len(l.entries))
	for key := range l.entries {
		keys = append(keys, key)
		byUserAndRule[userAndRule{key.client.user(), key.rule}]++
		byRule[key.rule]++
		byUser[key.client.user()]++
	}
	victim := slices.MaxFunc(keys, func(a, b warningKey) int {
		userA, userB := a.client.user(), b.client.user()
		return cmp.Or(
			cmp.Compare(byUserAndRule[userAndRule{userA, a.rule}], byUserAndRule[userAndRule{userB, b.rule}]),
			cmp.Compare(min(byRule[a.rule], 2), min(byRule[b.rule], 2)),
			cmp.Compare(byUser[userA], byUser[userB]),
			cmp.Compare(l.entries[b].lastSeen.Load(), l.entries[a].lastSeen.Load()),
		)
	})
	l.entries[victim].isEvicted.Store(true)
	delete(l.entries, victim)
}

// List returns the warnings in no particular order. Their Node field is empty.
func (l *WarningLog) List() []adminapi.CompatibilityWarning {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := make([]adminapi.CompatibilityWarning, 0, len(l.entries))
	for key, e := range l.entries {
		list = append(list, adminapi.CompatibilityWarning{
			At: time.Unix(0, e.lastSeen.Load()).UTC(), Count: e.count.Load(),
			Username: key.client.Username, RemoteHost: key.client.RemoteHost,
			Kind: key.rule.Name, Header: key.header, Destination: key.destination, Advice: key.rule.Text,
		})
	}
	return list
}

// CountByKind returns the number of warnings since the node started, keyed by the name of the rule. It includes the
// warnings that are no longer in the list, and a zero for each kind that has not occurred.
func (l *WarningLog) CountByKind() map[string]uint64 {
	counts := map[string]uint64{}
	for _, section := range slices.Concat(compat.Headers, []compat.Section{{Rules: compat.Destinations}}) {
		for _, rule := range section.Rules {
			if rule.Handling == compat.Warned {
				counts[rule.Name] = 0
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for rule, count := range l.countsByRule {
		counts[rule.Name] += count.Load()
	}
	return counts
}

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
