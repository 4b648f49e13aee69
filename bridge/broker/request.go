package broker

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// sweepInterval is how often overdue answers are looked for.
	sweepInterval = 250 * time.Millisecond
	// keptRequests is for how many requests there stays room while none is open.
	keptRequests = 1_024
)

// requests is one inbox for the answers to many requests. The last token of a reply subject is a place in list, a dash, and a number
// that no other has.
//
// It takes a server long to find the way to a subject that is new to it. So where a stream has answered, the next request to that stream
// has the same reply subject. It answers once; what others say there, late or not, does not name it and is not taken.
type requests struct {
	prefix string
	reuses bool // no other server can hear what is sent, so no other stream of the same name

	mu      sync.Mutex
	list    []request // guarded by mu
	free    []int     // guarded by mu; places in list
	numbers uint64    // guarded by mu; the last that was given out
	stopped bool      // guarded by mu; nothing is waited for any more
}

type request struct {
	reply  string // empty in a free place: the next one needs a new one
	stream string // that alone may answer; empty: anybody
	sweeps int    // that it has waited for
	done   func(*nats.Msg, error)
}

// RequestAsync publishes m, which it does not change, and calls done exactly once: with the answer, or with the fault. done
// must not block and must not keep the answer.
func (c *Conn) RequestAsync(m *nats.Msg, done func(*nats.Msg, error)) { c.StoreAsync("", m, done) }

// StoreAsync is RequestAsync for which only a stream's word counts, or the server's that there is none; with an empty name anybody's. The
// name is one that JSON does not escape. Who hears m must have no reason to store in that stream, and to pass the PubAck on.
func (c *Conn) StoreAsync(stream string, m *nats.Msg, done func(*nats.Msg, error)) {
	asked := *m
	asked.Reply = c.requests.expect(stream, done)
	if err := c.PublishMsg(&asked); err != nil {
		c.requests.end(asked.Reply, nil, err)
	}
}

// expect returns the reply subject of a request.
func (r *requests) expect(stream string, done func(*nats.Msg, error)) (reply string) {
	r.mu.Lock()
	if r.stopped {
		r.mu.Unlock()
		done(nil, ErrStopped)
		return r.prefix + "-" // Nobody waits there.
	}
	defer r.mu.Unlock()
	if len(r.free) == 0 {
		r.list, r.free = append(r.list, request{}), append(r.free, len(r.list))
	}
	at := r.free[len(r.free)-1]
	r.free = r.free[:len(r.free)-1]
	if reply = r.list[at].reply; reply == "" || r.list[at].stream != stream {
		r.numbers++
		var room [64]byte
		token := strconv.AppendInt(append(room[:0], r.prefix...), int64(at), 36)
		reply = string(strconv.AppendUint(append(token, '-'), r.numbers, 36))
	}
	r.list[at] = request{reply: reply, stream: stream, done: done}
	return reply
}

func (c *Conn) receive(m *nats.Msg) {
	if c.Accepts != nil && !c.Accepts(m) {
		return
	}
	if c.hold == nil {
		c.requests.end(m.Subject, m, nil)
		return
	}
	c.held.Add(1)
	c.hold(m, func(err error) {
		c.held.Add(-1)
		c.requests.end(m.Subject, m, storeFault(err))
	})
}

// expects says that the server has not answered all requests.
func (c *Conn) expects() bool {
	c.requests.mu.Lock()
	defer c.requests.mu.Unlock()
	return int64(len(c.requests.list)-len(c.requests.free)) > c.held.Load()
}

// end ends a request with its answer, or with a fault, unless it has ended before.
func (r *requests) end(reply string, answer *nats.Msg, err error) {
	index, _, _ := strings.Cut(reply[len(r.prefix):], "-")
	at, _ := strconv.ParseUint(index, 36, 64) // Whatever it is, the whole subject is compared.
	r.mu.Lock()
	if at >= uint64(len(r.list)) || r.list[at].done == nil || r.list[at].reply != reply || !isFrom(answer, r.list[at].stream) {
		r.mu.Unlock()
		return
	}
	done := r.take(int(at), err == nil && len(answer.Data) > 0)
	r.mu.Unlock()
	if err != nil {
		answer = nil
	}
	done(answer, err)
}

// isFrom says whether what has come of a request may be the word of a stream, or of the server about it.
func isFrom(answer *nats.Msg, stream string) bool {
	if answer == nil || stream == "" || len(answer.Data) == 0 {
		return true
	}
	return string(pubAckStream(answer.Data)) == stream
}

// take frees the place of a request, and returns who waits for it. r.mu is held.
func (r *requests) take(at int, answered bool) (done func(*nats.Msg, error)) {
	q := &r.list[at]
	if !answered || !r.reuses || q.stream == "" {
		q.reply = ""
	}
	done, q.done = q.done, nil
	r.free = append(r.free, at)
	return done
}

// runTimeouts answers what nobody answers in time. It counts its ticks: time in which the process stood still is one.
func (c *Conn) runTimeouts() {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			c.requests.sweep(int((c.timeout+sweepInterval-1)/sweepInterval), ErrTimeout)
		case <-c.abandoned:
			return
		}
	}
}

// failRequests answers all requests, now and later, with ErrStopped.
func (c *Conn) failRequests() {
	c.requests.mu.Lock()
	c.requests.stopped = true
	c.requests.mu.Unlock()
	c.requests.sweep(0, ErrStopped)
}

// sweep ends the requests that have waited for so many sweeps before this one.
func (r *requests) sweep(most int, err error) {
	var late []func(*nats.Msg, error)
	r.mu.Lock()
	for at := range r.list {
		if q := &r.list[at]; q.done != nil {
			if q.sweeps++; q.sweeps > most {
				late = append(late, r.take(at, false))
			}
		}
	}
	if len(r.list) > keptRequests && len(r.free) == len(r.list) {
		r.list, r.free = nil, nil
	}
	r.mu.Unlock()
	for _, done := range late {
		done(nil, err)
	}
}
