package stream

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
)

// letter is a sendable that notes when it is sent.
type letter struct {
	unacked
	name   string
	lost   int   // so many tries come to nothing
	fault  error // what is answered to those instead; nil: there is no answer
	record *[]string
	result error
}

// transmit implements sendable.
func (l *letter) transmit(try int, _ uint64) {
	*l.record = append(*l.record, l.name)
	switch {
	case try > l.lost:
		l.answered(try, nil, false)
	case l.fault != nil:
		l.answered(try, l.fault, true)
	}
}

// ended implements sendable.
func (l *letter) ended(err error) {
	l.result = err
	*l.record = append(*l.record, l.name+" over")
}

// newTestResender is one that is looked after by the test, on a server of its own.
func newTestResender(t *testing.T, repeats bool) *resender {
	t.Helper()
	srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoLog: true})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
	nc, err := nats.Connect("", nats.InProcessServer(srv))
	if err != nil {
		t.Fatal(err)
	}
	conn, err := broker.NewConn(nc, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	b := &Client{scheduler: resenders{wake: make(chan struct{}, 1)}, lifetime: context.Background()}
	return &resender{c: b, conn: conn, repeats: repeats}
}

// TestOrderOfWhatIsSentAgain: each step is a letter that is sent, or time that passes.
func TestOrderOfWhatIsSentAgain(t *testing.T) {
	refused := errors.New("not now")
	const pass = ""
	for _, c := range []struct {
		name    string
		repeats bool
		letters map[string]letter
		steps   []string
		want    string
	}{
		{
			"all is well", true, nil,
			[]string{"a", "b", pass, "c"},
			"a, a over, b, b over, c, c over",
		},
		{
			"only the first got lost", true,
			map[string]letter{"a": {lost: 1}},
			[]string{"a", "b", "c", pass, "d"},
			"a, b, b over, c, c over, a, a over, d, d over",
		},
		{
			"all got lost", true,
			map[string]letter{"a": {lost: 1}, "b": {lost: 1}, "c": {lost: 1}},
			[]string{"a", "b", "c", pass, "d"},
			"a, b, c, a, a over, b, b over, c, c over, d, d over",
		},
		{
			"what comes meanwhile waits behind the first", true,
			map[string]letter{"a": {lost: 2}, "b": {lost: 1}},
			[]string{"a", "b", pass, "c", pass},
			"a, b, a, a, a over, b, b over, c, c over",
		},
		{
			"refused for a while", true,
			map[string]letter{"a": {lost: 2, fault: refused}},
			[]string{"a", "b", pass, "c", pass},
			"a, a, a, a over, b, b over, c, c over",
		},
		{
			"what may have arrived is neither repeated nor overtaken", false,
			map[string]letter{"a": {lost: 9}, "b": {lost: 1, fault: refused}},
			[]string{"a", "b", "c", pass},
			"a, b",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newTestResender(t, c.repeats)
			var record []string
			var passed time.Duration // beyond the clock, which send reads
			for _, step := range c.steps {
				if step == pass {
					passed += retryMost + time.Millisecond
					r.tend(time.Now().Add(passed))
					continue
				}
				l := c.letters[step]
				r.send(&letter{name: step, lost: l.lost, fault: l.fault, record: &record})
			}
			if got := strings.Join(record, ", "); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

// TestGivenUp: what has waited for too long ends with what kept it; what was sent later goes on.
func TestGivenUp(t *testing.T) {
	r := newTestResender(t, true)
	var record []string
	refused := errors.New("not now")
	late := &letter{unacked: unacked{until: time.Now().Add(time.Second)}, name: "late", lost: 9, fault: refused, record: &record}
	r.send(late)
	r.send(&letter{name: "next", record: &record})
	r.tend(time.Now().Add(2 * time.Second))
	if !errors.Is(late.result, ErrTimeout) || !errors.Is(late.result, refused) {
		t.Errorf("got %v, want %v and %v", late.result, ErrTimeout, refused)
	}
	if want := []string{"late", "late over", "next", "next over"}; !slices.Equal(record, want) {
		t.Errorf("got %v, want %v", record, want)
	}
	if r.length() != 0 {
		t.Errorf("%d are left", r.length())
	}
}
