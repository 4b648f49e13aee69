package stream

// requeueWithheld requeues the dead letters that the client may not read, unless the subscription is still reading past
// them. It then pauses the subscription and hands an exclusive queue over. See package withhold.
func (s *Subscription) requeueWithheld() {
	if s.withheld.IsEmpty() {
		return
	}
	credit, _ := s.receiver.Credit(0)
	isFetching := s.outstandingMessages > 0 && !s.lastPullWaitsForMessages
	if canReadOn := s.hasBacklog && credit > 0 && !s.keepPullOpen; (isFetching || canReadOn) && !s.withheld.IsOverdue() {
		return
	}
	s.restartPulls()
	deliveries, pause := s.withheld.Take(credit > 0)
	s.deliveriesToRequeue = append(s.deliveriesToRequeue, deliveries...)
	s.requeueRefusedMessages(true)
	s.delayNextPull(pause)
}

// restartPulls cancels the open pulls, if there are any, and prepares a new inbox for the next pull.
func (s *Subscription) restartPulls() {
	if s.outstandingMessages == 0 {
		return
	}
	if s.closePulls(); !s.hasOpenPull() {
		_ = s.openInbox() // openInbox fails only if the connection is closed.
	}
}
