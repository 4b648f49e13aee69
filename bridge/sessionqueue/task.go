package sessionqueue

// maxWorkers limits the tasks that run at once, and with them the node's open requests to JetStream. A NATS server
// drops all waiting requests when there are more than 10,000.
const maxWorkers = 32

// task is recurring work for one queue. One goroutine at a time runs it. A run does a limited amount of work, so that
// busy queues take turns. Node.mu guards the flags.
type task struct {
	queue      *queue
	run        func(*Node, *queue)
	isActive   bool // the task is running or is in Node.readyTasks
	mustRepeat bool // schedule was called after the current run began
}

// schedule makes sure that a run of t begins after this call. The caller holds n.mu.
func (n *Node) schedule(t *task) {
	if t.isActive {
		t.mustRepeat = true
		return
	}
	t.isActive, n.readyTasks = true, append(n.readyTasks, t)
	if n.workerCount < maxWorkers && n.cfg.Streams.StartGoroutine(n.runReadyTasks) {
		n.workerCount++
	}
}

// runReadyTasks is a worker. It ends when no task is ready.
func (n *Node) runReadyTasks() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for len(n.readyTasks) > 0 {
		t := n.readyTasks[0]
		n.readyTasks[0], n.readyTasks = nil, n.readyTasks[1:]
		n.runUnlocked(t, func() { t.run(n, t.queue) })
	}
	n.workerCount--
}

// runUnlocked calls f as one run of t. The caller holds n.mu, which is released during the call.
func (n *Node) runUnlocked(t *task, f func()) {
	t.isActive, t.mustRepeat = true, false
	n.mu.Unlock()
	f()
	n.mu.Lock()
	t.isActive = false
	if t.mustRepeat {
		n.schedule(t)
	}
}
