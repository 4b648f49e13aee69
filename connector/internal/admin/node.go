package admin

import (
	"context"
	"net/http"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// NodeServer is the part of Server that concerns the nodes of a cluster.
type NodeServer interface {
	// Nodes describes all nodes. It does not need a quorum.
	Nodes(ctx context.Context) (adminapi.NodeList, error)
	// RemoveNode removes a node that is down from the embedded cluster.
	RemoveNode(ctx context.Context, name string) error
}

func handleNodes(s NodeServer) http.Handler {
	return jsonHandler(func(ctx context.Context, _ *http.Request) (adminapi.NodeList, error) { return s.Nodes(ctx) })
}

func handleRemoveNode(s NodeServer) http.Handler {
	type result struct {
		Name string `json:"removed"`
	}
	return jsonHandler(func(ctx context.Context, r *http.Request) (result, error) {
		return result{r.PathValue("name")}, s.RemoveNode(ctx, r.PathValue("name"))
	})
}
