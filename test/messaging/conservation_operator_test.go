package messaging_test

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// operatorRequest is what an operator has asked for since the last audit. A nil function selects no message.
type operatorRequest struct {
	deletes      func(*stay) bool
	movesTo      func(*stay) string // returns the name of the new queue, or "" if the message must not move
	deletedQueue address
	redriven     address // the queue that a redrive has named
	mustLeave    []*stay // The response says that these have left their queue.
}

func (r *operatorRequest) targetOf(s *stay) string {
	if r.movesTo == nil {
		return ""
	}
	return r.movesTo(s)
}

// path returns the path of a queue in the admin API.
func (a address) path() string { return "queues/" + a.String() }

// busyQueue returns a random queue, and prefers those with many messages. ok is false if there is no queue.
func (s *scenario) busyQueue() (queue address, ok bool) {
	queues := slices.SortedFunc(maps.Keys(s.queues), func(a, b address) int { return cmp.Compare(a.String(), b.String()) })
	queues = slices.DeleteFunc(queues, func(a address) bool { return a.name == ackedQueueName })
	if len(queues) == 0 {
		return queue, false
	}
	return slices.MaxFunc([]address{pick(s.rand, queues...), pick(s.rand, queues...), pick(s.rand, queues...)},
		func(a, b address) int { return len(s.queues[a].stays) - len(s.queues[b].stays) }), true
}

// operate applies one of the operator's commands to a queue.
func (s *scenario) operate() {
	if queue, ok := s.busyQueue(); ok {
		pick(s.rand, s.purgeQueue, s.deleteQueue, s.deleteMessages, s.togglePause, s.togglePause,
			s.move, s.move, s.move, s.redrive, s.redrive, s.redrive)(queue)
	}
}

// command calls the admin API, and reports whether it has succeeded. The server may refuse it with 409.
func (s *scenario) command(method, path string, request, result any) bool {
	body, err := json.Marshal(request)
	s.must(err)
	start := time.Now()
	status, response := requestAdminAPI(s.t, s.adminAddr(), method, path, string(body))
	s.record("operator", method, strings.ReplaceAll(path, "/", " "), string(body), status, string(response))
	mayHaveExpired := status == http.StatusNotFound && time.Since(start) > 0 // The next audit judges that.
	if status != http.StatusOK && status != http.StatusConflict && !mayHaveExpired {
		s.failf("operator:", "got %d %s in response to %s %s", status, response, method, path)
	}
	if status == http.StatusOK && result != nil {
		s.must(json.Unmarshal(response, result))
	}
	return status == http.StatusOK
}

func (s *scenario) purgeQueue(queue address) {
	if s.command("POST", queue.path()+"/purge", nil, nil) {
		s.operator.deletes = func(other *stay) bool { return other.queue == queue }
		s.operator.mustLeave = s.queues[queue].stays
	}
}

func (s *scenario) deleteQueue(queue address) {
	if s.command("DELETE", queue.path(), nil, nil) {
		s.operator.deletes = func(other *stay) bool { return other.queue == queue }
		s.operator.mustLeave, s.operator.deletedQueue = s.queues[queue].stays, queue
	}
}

// choose returns some of the messages that a peek shows, and their IDs.
func (s *scenario) choose(queue address) (chosen []*stay, ids []string) {
	var list adminapi.MessageList
	callAdminAPI(s.t, s.adminAddr(), "GET", queue.path()+"/messages", "", &list)
	for _, m := range list.Messages {
		stored := findStay(s.queues[queue].stays, s.messageOf([]byte(*m.Body)))
		if stored != nil && pick(s.rand, true, false) {
			chosen, ids = append(chosen, stored), append(ids, m.ID)
		}
	}
	return chosen, ids
}

func (s *scenario) deleteMessages(queue address) {
	chosen, ids := s.choose(queue)
	if ids != nil && s.command("POST", queue.path()+"/messages/delete", adminapi.MoveRequest{IDs: ids}, nil) {
		s.operator.deletes = func(other *stay) bool { return slices.Contains(chosen, other) }
		s.operator.mustLeave = chosen
	}
}

// move moves all messages of a queue, or chosen ones.
func (s *scenario) move(queue address) {
	target := address{queue.host, pick(s.rand, s.names...)}
	if target == queue {
		return
	}
	selected, request := s.queues[queue].stays, adminapi.MoveRequest{To: target.String()}
	if chosen, ids := s.choose(queue); ids != nil && pick(s.rand, true, false) {
		selected, request.IDs = chosen, ids
	}
	s.requestMove(queue.path()+"/move", request, selected, func(other *stay) string {
		if slices.Contains(selected, other) {
			return target.name
		}
		return ""
	})
}

// redrive names a queue, or the origin of one of its dead letters.
func (s *scenario) redrive(queue address) {
	if stays := s.queues[queue].stays; len(stays) > 0 {
		origin := address{queue.host, pick(s.rand, stays...).origin}
		if _, exists := s.queues[origin]; exists && pick(s.rand, true, true, false) {
			queue = origin
		}
	}
	dlq := s.queues[address{queue.host, "dlq." + queue.name}]
	own := slices.DeleteFunc(slices.Clone(dlq.stays), func(other *stay) bool {
		mayBeHeld := !dlq.consumedAt.Before(other.storedAt) // A redrive skips such a message without counting it.
		return mayBeHeld || other.origin != queue.name || s.settings.isDeadLetterQueue(queue.name)
	})
	s.requestMove(queue.path()+"/redrive", adminapi.MoveRequest{}, own, redriveTargets(queue))
	s.operator.redriven = queue
}

// redriveTargets returns the operatorRequest.movesTo for a redrive that names queue.
func redriveTargets(queue address) func(*stay) string {
	return func(s *stay) string {
		if s.queue == queue || (address{s.queue.host, s.origin}) == queue {
			return s.origin
		}
		return ""
	}
}

// requestMove sends a move or a redrive. Unless the response admits that messages have stayed, all of selected must
// leave, except for those that a move may skip because they are delayed or have expired.
func (s *scenario) requestMove(path string, request adminapi.MoveRequest, selected []*stay, movesTo func(*stay) string) {
	var result adminapi.MoveResult
	if !s.command("POST", path, request, &result) || result.MovedCount == 0 && (result.HasMore || result.SkippedCount > 0) {
		return
	}
	s.operator.movesTo = movesTo
	for _, stored := range selected {
		if !result.HasMore && result.SkippedCount == 0 && stored.delay == 0 && !isDue(stored.moveAt) {
			s.operator.mustLeave = append(s.operator.mustLeave, stored)
		}
	}
}

func (s *scenario) togglePause(queue address) {
	q := s.queues[queue]
	q.pausedAt = s.setPaused(queue, q.pausedAt.IsZero())
	s.queues[queue] = q
}

// setPaused pauses or resumes a queue. It returns the start of the pause, or the zero time.
func (s *scenario) setPaused(queue address, isPaused bool) (pausedAt time.Time) {
	action := "resume"
	if isPaused {
		action = "pause"
	}
	if !s.command("POST", queue.path()+"/"+action, nil, nil) {
		s.failf(queue.String(), "does not %s", action)
	}
	if isPaused {
		s.record("paused", queue)
		pausedAt = time.Now()
	}
	return pausedAt
}

func (s *scenario) resumeAll() {
	for queue, q := range s.queues {
		if !q.pausedAt.IsZero() {
			s.togglePause(queue)
		}
	}
	for _, b := range s.backlogs {
		if !b.pausedAt.IsZero() {
			b.pausedAt = s.setPaused(b.address, false)
		}
	}
}

// operateOnBacklog purges or deletes a subscription, or pauses or resumes the queue of a virtual topic.
func (s *scenario) operateOnBacklog() {
	existing := slices.DeleteFunc(slices.Clone(s.backlogs), func(b *backlog) bool { return !b.exists })
	if len(existing) == 0 {
		return
	}
	switch b, choice := pick(s.rand, existing...), s.rand.IntN(100); {
	case choice < 50 && b.isVirtual():
		b.pausedAt = s.setPaused(b.address, b.pausedAt.IsZero())
	case choice < 75:
		if s.command("POST", s.pathOf(b)+"/purge", nil, nil) {
			s.discardMessages(b, "subscription purged")
		}
	case s.command("DELETE", s.pathOf(b), nil, nil):
		s.release(b, "subscription deleted by an operator")
	}
}

// pathOf returns the path of a subscription in the admin API.
func (s *scenario) pathOf(b *backlog) string {
	var page adminapi.DurablePage
	callAdminAPI(s.t, s.adminAddr(), "GET", "subscriptions?host="+b.host+"&search="+b.name, "", &page)
	if len(page.Subscriptions) != 1 {
		s.failf(b.String(), "is listed %d times", len(page.Subscriptions))
	}
	return "subscriptions/" + page.Subscriptions[0].ID
}

// traceOperatorMove adds the stay that follows s if an operator has moved it.
func (a *audit) traceOperatorMove(s *stay) {
	if a.operator.targetOf(s) == "" {
		return
	}
	for _, isDeadLetter := range []bool{false, s.isDeadLetter} { // It may have returned to its first queue.
		a.trace(&stay{
			trackedMessage: s.trackedMessage, queue: address{s.queue.host, a.operator.targetOf(s)}, storedAt: a.auditedAt,
			isDeadLetter: isDeadLetter, movedFrom: s,
		})
	}
}

// findMovedStay returns the previous stay of a message that an operator has moved to its new queue, or nil.
func (a *audit) findMovedStay(arrived *stay) *stay {
	for _, q := range a.queues {
		s := findStay(q.stays, arrived.trackedMessage)
		if s == nil || a.operator.targetOf(s) != arrived.queue.name {
			continue
		}
		// It may have become a dead letter instead. But a redriven message can also name its last queue as its origin.
		if arrived.origin != s.queue.name || !s.isNacked && !isDue(s.moveAt) {
			return s
		}
	}
	return nil
}

// checkOperatorRequest checks that a command has had the effect that its response has reported.
func (a *audit) checkOperatorRequest(present []*stay) {
	for _, s := range a.operator.mustLeave {
		if slices.Contains(present, s) {
			a.failf(s.id, "stays in %s although an operator has removed it", s.queue)
		}
	}
}
