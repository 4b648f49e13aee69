package soak_test

import (
	"slices"
	"strconv"

	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
)

// worker is a consumer of TestModel.
type worker struct {
	m      *model
	name   string
	conn   *rig.Client // nil: it is away
	mode   string
	held   []held // in the order of their deliveries
	latest string // id of the last message
	past   string // the same, of a connection that has ended
	first  uint64 // place of the last message that was new
	out    []byte // frames to be written
}

// held is a message that a worker holds.
type held struct {
	*tracked
	id string
}

// come connects and subscribes.
func (w *worker) come() {
	w.mode = []string{"auto", "client", "client-individual", "client-individual"}[w.m.rand.IntN(4)]
	w.subscribe("prefetch-count", strconv.Itoa(1+w.m.rand.IntN(60)))
}

func (w *worker) subscribe(nameValue ...string) {
	if w.conn == nil {
		w.conn = rig.Connect(w.m.t, w.m.srv.ListenerAddr("tcp"))
	}
	w.do(rig.Subscribe("s", modelQueue, append(nameValue, "ack", w.mode)...))
}

// do is write for one of the frames that the test is about.
func (w *worker) do(f stompclient.Frame) {
	w.m.steps++
	w.write(f)
}

// write has a frame written when next something is read.
func (w *worker) write(f stompclient.Frame) { w.out = append(w.out, f.Encode("1.2")...) }

// sync reads all that was sent to it until the server has handled its frames.
func (w *worker) sync() {
	w.write(rig.Frame("BEGIN", "transaction", "sync"))
	w.write(rig.Frame("ABORT", "transaction", "sync", "receipt", "sync"))
	w.until("RECEIPT")
}

// until takes what comes before a frame of that command.
func (w *worker) until(command string) stompclient.Frame {
	w.conn.SendRaw(string(w.out))
	w.out = w.out[:0]
	for {
		f := w.conn.ReadAny()
		switch f.Command {
		case command:
			return f
		case "MESSAGE":
			w.take(f)
		default:
			w.m.fault(f, nil, "%s wants %s", w.name, command)
		}
	}
}

// take compares a delivery with what is known of its message.
func (w *worker) take(f stompclient.Frame) {
	m, x := w.m, w.m.messages[string(f.Body)]
	if x == nil {
		m.fault(f, x, "it was never sent")
	}
	seq, err := strconv.ParseUint(f.Get("x-seq"), 10, 64)
	if err != nil {
		m.t.Fatal(err)
	}
	count := uint64(1)
	if f.Get("redelivered") == "true" {
		if count, err = strconv.ParseUint(f.Get("x-delivery-count"), 10, 64); err != nil {
			m.t.Fatal(err)
		}
	}
	if sleeper := m.sleeper; count > x.count+1 && w != sleeper && sleeper.conn != nil {
		sleeper.sync() // It may have had it, for too long, and not read it.
	}
	if x.holder == m.sleeper {
		x.timeOut()
	}
	switch {
	case x.over != "":
		m.fault(f, x, "%s gets it, but %s", w.name, x.over)
	case x.holder != nil:
		m.fault(f, x, "%s gets it, but %s has it", w.name, x.holder.name)
	case x.unwanted || x.least >= modelDeliveries || x.returns >= modelReturns:
		m.fault(f, x, "it should be a dead letter")
	case count <= x.count:
		m.fault(f, x, "delivery %d after delivery %d", count, x.count)
	case x.seq != 0 && x.seq != seq:
		m.fault(f, x, "it has another place")
	case count == 1 && seq <= w.first:
		m.fault(f, x, "%s gets it after that at %d", w.name, w.first)
	}
	if count == 1 {
		w.first = seq
	}
	x.seq, x.count, x.holder = seq, count, w
	if w.mode == "auto" {
		m.end(x, "it was delivered with ack:auto")
		return
	}
	w.latest = f.Get("ack")
	w.held = append(w.held, held{x, w.latest})
}

// act does some things at random.
func (w *worker) act() {
	r := w.m.rand
	for range r.IntN(40) {
		switch dice := r.IntN(100); {
		case dice < 30 && w.m.open < modelDepth:
			x := w.m.create()
			w.do(rig.Send(modelQueue, x.body))
			w.m.sent(x)
		case dice < 35:
			w.transact()
		case len(w.held) > 0:
			w.any("")
		}
	}
	again := len(w.held) > 0 && w.held[0].returns > 0 // Which one connection was lost over: see what another makes of it.
	if r.IntN(10) == 0 || again && r.IntN(2) == 0 {
		w.leave()
		w.come()
	}
}

// transact does things in a transaction, which may come to nothing.
func (w *worker) transact() {
	r, before := w.m.rand, slices.Clone(w.held)
	var effects []func()
	w.do(rig.Frame("BEGIN", "transaction", "t"))
	for range r.IntN(6) {
		if len(w.held) > 0 && r.IntN(2) == 0 {
			effects = append(effects, w.any("t"))
			continue
		}
		x := w.m.create()
		w.do(rig.Send(modelQueue, x.body, "transaction", "t"))
		effects = append(effects, func() { w.m.sent(x) })
	}
	switch r.IntN(5) {
	case 0:
		w.do(rig.Frame("ABORT", "transaction", "t"))
		w.held = before
		return
	case 1:
		w.do(rig.Frame("COMMIT", "transaction", "t", "x-dedup-id", strconv.Itoa(w.m.steps)))
	default:
		w.do(rig.Frame("COMMIT", "transaction", "t"))
	}
	for _, effect := range effects {
		effect()
	}
}

// leave ends the subscription in any way, perhaps with the connection.
func (w *worker) leave() {
	switch r := w.m.rand.IntN(5); {
	case r == 0:
		w.do(rig.Frame("UNSUBSCRIBE", "id", "s", "receipt", "end"))
		w.until("RECEIPT")
		w.release()
		return
	case r == 1 && w.past != "":
		w.refuse()
		return
	case r > 2 && w.mode != "auto":
		w.sync()
		if len(w.held) > 0 { // Else nobody knows what it is blamed for.
			w.m.steps++
			w.lose()
			return
		}
	}
	w.disconnect()
}

func (w *worker) disconnect() {
	w.do(rig.Frame("DISCONNECT", "receipt", "end"))
	w.until("RECEIPT")
	w.conn = nil
	w.release()
}

// refuse ends the connection by a COMMIT that acknowledges what was delivered on an earlier one: nothing of it happens.
func (w *worker) refuse() {
	w.do(rig.Frame("BEGIN", "transaction", "late"))
	w.do(rig.Send(modelQueue, w.m.create().body, "transaction", "late"))
	if len(w.held) > 0 {
		w.do(rig.Frame("ACK", "id", w.held[0].id, "transaction", "late"))
	}
	w.do(rig.Frame("ACK", "id", w.past, "transaction", "late"))
	w.do(rig.Frame("COMMIT", "transaction", "late"))
	w.until("ERROR")
	w.lose()
}

// lose ends the connection without a word: it counts for the oldest message.
func (w *worker) lose() {
	_ = w.conn.Close()
	w.conn = nil
	if len(w.held) > 0 {
		w.held[0].returns++
	}
	w.release()
}

// release notes that the queue has again what the worker held.
func (w *worker) release() {
	for _, h := range w.held {
		if h.holder != w {
			continue // It was held for too long.
		}
		h.holder = nil
		if w == w.m.sleeper { // Or it was timed out just before.
			h.most, h.last = h.most+1, "timeout"
		}
	}
	w.held, w.past = nil, w.latest
}

// any settles a message in any way, and returns what that does.
func (w *worker) any(transaction string) (effect func()) {
	switch dice := w.m.rand.IntN(100); {
	case dice < 60:
		return w.settle("ACK", transaction)
	case dice < 80:
		return w.settle("NACK", transaction)
	case dice < 95:
		return w.settle("NACK", transaction, "x-delay", strconv.Itoa(w.m.rand.IntN(20)))
	}
	return w.settle("NACK", transaction, "requeue", "false")
}

// settle sends an ACK or NACK of any message that the worker holds. What that does is done, or returned for a transaction.
func (w *worker) settle(command, transaction string, nameValue ...string) (effect func()) {
	i := w.m.rand.IntN(len(w.held))
	f := rig.Frame(command, append([]string{"id", w.held[i].id}, nameValue...)...)
	from := i
	if w.mode == "client" {
		from = 0
	}
	taken := slices.Clone(w.held[from : i+1])
	w.held = slices.Delete(w.held, from, i+1)
	effect = func() {
		for _, h := range taken {
			switch {
			case command == "ACK":
				w.m.end(h.tracked, "it is acknowledged")
				continue
			case slices.Contains(nameValue, "requeue"):
				h.unwanted = true
			default:
				h.last = "nack"
				h.least++
				h.most++
			}
			h.holder = nil
		}
	}
	if transaction == "" {
		effect()
	} else {
		f.Headers = append(f.Headers, stompclient.Header{Name: "transaction", Value: transaction})
	}
	w.do(f)
	return effect
}
