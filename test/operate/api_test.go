package operate_test

import (
	"net/http"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestOpenAPIGetEndpoints checks that every GET endpoint in the OpenAPI file responds with status 200.
func TestOpenAPIGetEndpoints(t *testing.T) {
	firstNode, n := sharedNodes(t)
	var spec struct{ Paths map[string]map[string]any }
	if err := yaml.Unmarshal([]byte(rig.HTTPGet(t, "http://"+n.AdminAddr+"/api/v1/openapi.yaml")), &spec); err != nil || len(spec.Paths) < 20 {
		t.Fatalf("got %d paths, %v", len(spec.Paths), err)
	}
	const virtualQueue = "Consumer.api.VirtualTopic.api"
	rig.Connect(t, firstNode.TCPAddr).Subscribe("s", "/queue/"+virtualQueue)
	for path, methods := range spec.Paths {
		if methods["get"] == nil {
			continue
		}
		path = strings.NewReplacer("/stomp/{name}", "/stomp/app.js", "{name}", "many.1", "{id}", virtualQueue).Replace(path)
		poll.True(t, path+"  responds", func() bool {
			return n.fetchHTTPStatus(http.MethodGet, path+"?action=read&destination=/topic/a") == http.StatusOK
		})
	}
}
