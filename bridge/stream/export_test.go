package stream

// FreezeHeldAck stops the timer of the ack that the subscription's stream holds. It returns false if no ack is held.
func (s *Subscription) FreezeHeldAck() bool {
	h := &s.stream.heldAcks
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.subjects) > 0 && h.timer.Stop()
}

// CollectAcks makes the subscription's stream hold acks as it does in a cluster, which cannot run on the fake clock.
func (s *Subscription) CollectAcks() { s.stream.heldAcks.isCluster = true }

// HasLingeringPull reports whether the consumer of the subscription has a lingering pull.
func (s *Subscription) HasLingeringPull() bool {
	m := s.turn.member
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	return m.line.lingerEnded != nil
}

// FetchUndeliveredForPause makes a halted subscription act as if a pause had just canceled its pull for one message.
func (s *Subscription) FetchUndeliveredForPause() error {
	s.isPausing, s.outstandingMessages = true, 1
	defer s.resetOutstandingPulls()
	return s.fetchUndelivered()
}

// PostponedCount returns the number of messages whose due times the Client keeps.
func (c *Client) PostponedCount() (count int) {
	c.dueTimers.mu.Lock()
	defer c.dueTimers.mu.Unlock()
	for _, t := range c.dueTimers.byConsumer {
		t.mu.Lock()
		count += len(t.added) + len(t.unsent) + len(t.waiting)
		t.mu.Unlock()
	}
	return count
}

// ReceiveHandovers makes a stopped Client receive handovers, like one that was in flight when it stopped.
func (c *Client) ReceiveHandovers() error {
	if _, err := c.cfg.Broker.ControlConn.Subscribe(handoverSubject, c.acceptHandover); err != nil {
		return err
	}
	return c.FlushControlConn()
}
