package router

// SessionSubjectPrefix is the NATS subject prefix of session queues. The channel follows it.
const SessionSubjectPrefix = "stomp.session."

// SessionQueue returns the route of the session queue with the same name as route. It returns route unchanged if route
// is not a queue, has a binding, belongs to a virtual topic or is a dead-letter queue. Such routes cannot be session
// queues.
func (r *Router) SessionQueue(route Route) Route {
	if route.Pattern != Queues || route.IsSessionQueue || route.Binding != nil || route.isVirtualQueue() || route.IsDeadLetterQueue() {
		return route
	}
	route.Subject, route.IsSessionQueue = SessionSubjectPrefix+route.Subject[len(r.subjectPrefixes[Queues]):], true
	return route
}
