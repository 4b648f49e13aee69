package operator

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// permissions decides what the caller of a request may see and do. An administrator may do everything. A team member
// may do and learn only what the policy allows the same user over STOMP.
//
// resolveQueue and findDurable check the permission to read, so every request that names an object passes that check.
// Publishing and tailing are checked by the session that carries them out.
type permissions struct {
	session *authz.Session // nil for an administrator
	user    string
}

func permissionsOf(ctx context.Context) permissions {
	caller := admin.CallerOf(ctx)
	return permissions{caller.Permissions, caller.Name}
}

func (p permissions) isTeam() bool { return p.session != nil }

func (p permissions) canRead(route router.Route) bool {
	return access.IsAllowed(p.session, authz.Read, &route)
}

func (p permissions) canWrite(route router.Route) bool {
	return access.IsAllowed(p.session, authz.Write, &route)
}

// canWriteOrigin reports whether the caller may write to the queue or a topic that has the given channel. For the
// channel of a virtual-topic queue, only its topic counts.
func (p permissions) canWriteOrigin(channel string) bool {
	if topic := (router.Route{Pattern: router.Queues, Channel: channel}).VirtualTopicChannel(); topic != "" {
		return p.canWrite(router.Route{Pattern: router.Events, Channel: topic})
	}
	return slices.ContainsFunc([]router.Pattern{router.Queues, router.Events, router.Store}, func(pattern router.Pattern) bool {
		return p.canWrite(router.Route{Pattern: pattern, Channel: channel})
	})
}

func (p permissions) canReadQueue(channel string) bool {
	return p.canRead(router.Route{Pattern: router.Queues, Channel: channel})
}

// hiddenDeadLetters returns the messages of a queue that the caller may not read, although it may read the queue.
func (p permissions) hiddenDeadLetters(route router.Route) router.HiddenDeadLetters {
	return access.HiddenDeadLetters(p.session, route)
}

// checkQueue returns an error unless the caller may perform the action on a queue, whether or not it exists.
func (p permissions) checkQueue(action authz.Action, channel string) error {
	if access.IsAllowed(p.session, action, &router.Route{Pattern: router.Queues, Channel: channel}) {
		return nil
	}
	return forbiddenError("%v", clienterr.Denied(action.String(), []byte(queueDestination(channel))))
}

// canSeeDurable reports whether the caller could attach to s. Only its owner can attach to a durable subscription.
// The backlog of one that starts with a wildcard could count the messages of other hosts.
func (p permissions) canSeeDurable(s *storedtopic.Durable) bool {
	route := s.Topic
	switch {
	case !p.isTeam():
		return true
	case s.IsVirtualQueue:
		route = router.Route{Pattern: router.Queues, Channel: s.Name}
	case s.Owner != p.user || route == router.Route{} || route.ReachesOtherHosts():
		return false
	}
	parent := router.Route{Pattern: route.Pattern, Channel: strings.TrimSuffix(route.Channel, ".>")}
	return p.canRead(route) && (!s.IncludesParent() || p.canRead(parent))
}

func (p permissions) isHiddenTopic(t adminapi.Topic) bool {
	if t.IsStoredTopic {
		return !p.canRead(router.Route{Pattern: router.Store, Channel: t.Channel})
	}
	return !p.canRead(router.Route{Pattern: router.Events, Channel: t.Channel})
}

// isOtherUser reports whether the name and the connections of a user must be hidden from the caller.
func (p permissions) isOtherUser(name string) bool { return p.isTeam() && name != p.user }

func (p permissions) redactConsumer(c *adminapi.Consumer) {
	if c != nil && p.isOtherUser(c.Username) {
		*c = adminapi.Consumer{Username: adminapi.OtherUser}
	}
}

func (p permissions) redactSubscribers(subscribers []adminapi.QueueSubscriber) []adminapi.QueueSubscriber {
	for i, s := range subscribers {
		if p.isOtherUser(s.Username) {
			subscribers[i] = adminapi.QueueSubscriber{Username: adminapi.OtherUser, Ack: s.Ack, Unacked: s.Unacked}
		}
	}
	return subscribers
}

func (p permissions) redactDurable(s *adminapi.DurableSubscription) {
	if p.isOtherUser(s.Owner) {
		s.Owner = adminapi.OtherUser
	}
}

func (p permissions) redactEvent(e *adminapi.QueueEvent) {
	p.redactConsumer(e.Consumer)
	if e.Target != "" && !p.canReadQueue(e.Target) {
		e.Target = ""
	}
}

// visibleQueues returns the queues that the caller may read. For a team member, they lack the limit that shows the size
// of all queues together, unless it has been reached.
func (p permissions) visibleQueues(all []queue.State) (visible []queue.State) {
	if !p.isTeam() {
		return all
	}
	for _, q := range all {
		if p.canReadQueue(q.Channel) {
			q.Limits = slices.DeleteFunc(slices.Clone(q.Limits), func(l queue.Limit) bool { return l.Name == queue.MaxTotalBytes && !l.IsReached })
			visible = append(visible, q)
		}
	}
	return visible
}

// redactQueue hides a dead-letter queue that the caller may not read.
func (p permissions) redactQueue(q *adminapi.Queue) {
	if q.DeadLetterQueue != "" && !p.canReadQueue(q.DeadLetterQueue) {
		q.DeadLetterQueue, q.DeadLetterKind = "", adminapi.DeadLettersHidden
		delete(q.Arguments, "dead_letter_queue")
	}
}

// limitQueueDetail adapts the description of a queue to the caller's permissions.
func (o *Operator) limitQueueDetail(p permissions, route router.Route, detail *adminapi.QueueDetail) {
	if !p.isTeam() {
		return
	}
	detail.Settings = slices.DeleteFunc(detail.Settings, func(s adminapi.QueueSetting) bool {
		return s.Name == "dead_letter_queue" && detail.DeadLetterKind == adminapi.DeadLettersHidden
	})
	deny := func(action string, err error) {
		if err != nil {
			detail.DeniedActions = append(detail.DeniedActions, action)
		}
	}
	deny("publish", p.checkQueue(authz.Write, route.Channel))
	deny("remove", o.checkRemoval(p, route))
	deny("redrive", o.checkRedrive(p, route))
}

var errPausedForTeams = forbiddenError("only an administrator can remove messages from a paused queue")

// checkRemoval checks that the caller may purge a queue, or move or delete its messages. A client could remove them by
// consuming them, except from a paused queue or from the session queue of another connection.
func (o *Operator) checkRemoval(p permissions, route router.Route) error {
	if err := cmp.Or(p.checkQueue(authz.Read, route.Channel), p.checkQueue(authz.Write, route.Channel)); err != nil || !p.isTeam() {
		return err
	}
	if route.IsSessionQueue {
		return forbiddenError("only an administrator can remove messages from a session queue")
	}
	switch values, err := o.bridge.Queues.Values(route); {
	case err != nil && !errors.Is(err, queue.ErrNotFound):
		return err
	case values.Stored.Overrides.IsPaused:
		return errPausedForTeams
	}
	return nil
}

// checkRedrive checks that the caller may take dead letters from all queues in which a redrive looks, and may send them
// to their origin. The dead letters of a shared queue could go anywhere. The error names none of those queues. A
// queue and a topic can have the same name, so the redrive also checks the destination of each message.
func (o *Operator) checkRedrive(p permissions, route router.Route) error {
	if !p.isTeam() {
		return nil
	}
	sources, origin, err := o.redoLog.RedriveSources(route.Channel)
	isDenied := func(source string) bool {
		return o.checkRemoval(p, router.Route{Pattern: router.Queues, Channel: source}) != nil
	}
	if err == nil && (origin == "" || !p.canWriteOrigin(origin) || slices.ContainsFunc(sources, isDenied)) {
		err = forbiddenError("access denied, a redrive needs the name of the original queue or topic, permission to write to it, " +
			"and permission to purge its dead-letter queues")
	}
	return err
}
