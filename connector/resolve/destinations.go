package resolve

import (
	"github.com/natstomp/natstomp/router"
)

// TopicSubjects returns the NATS subjects for the given topics. A topic such as "a.>" also includes its parent "a",
// which the NATS wildcard does not match, so both subjects are returned. Invalid topics are skipped.
func TopicSubjects(r *router.Router, topics []string) (subjects []string) {
	for _, topic := range topics {
		route, err := r.Parse(topic, router.Subscribe)
		if err != nil {
			continue // Validation has already reported this topic.
		}
		subjects = append(subjects, route.Subject)
		if parentRoute, ok := r.ParentRoute(route); ok {
			subjects = append(subjects, parentRoute.Subject)
		}
	}
	return subjects
}
