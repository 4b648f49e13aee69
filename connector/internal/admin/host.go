package admin

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// HostFilter is the query parameter "host": the name of a virtual host, "/" for the default host, or "" for all hosts.
type HostFilter string

func parseHostFilter(values url.Values) HostFilter { return HostFilter(values.Get("host")) }

// Matches reports whether f selects the virtual host with the given name, which is empty for the default host.
func (f HostFilter) Matches(host string) bool {
	return f == "" || strings.TrimPrefix(string(f), "/") == host
}

func handleQueues(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.QueueList, error) {
		list, err := s.Queues(ctx)
		if filter := parseHostFilter(r.URL.Query()); filter != "" {
			list.Queues = slices.DeleteFunc(list.Queues, func(q adminapi.Queue) bool { return !filter.Matches(q.Host) })
			list.SessionQueues = nil // The summary covers all hosts.
		}
		return list, err
	})
}

func handleRefusals(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.RefusalList, error) {
		list, err := s.Refusals(ctx)
		filter := parseHostFilter(r.URL.Query())
		list.Refusals = slices.DeleteFunc(list.Refusals, func(r adminapi.Refusal) bool { return !filter.Matches(r.Host) })
		return list, err
	})
}
