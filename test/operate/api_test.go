package operate_test

import (
	"net/http"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
)

// TestEveryLook: a node among others, with many queues, answers each GET of its OpenAPI file.
func TestEveryLook(t *testing.T) {
	_, n := two(t)
	var file struct{ Paths map[string]map[string]any }
	if err := yaml.Unmarshal([]byte(rig.HTTPGet(t, "http://"+n.AdminAddr+"/api/v1/openapi.yaml")), &file); err != nil || len(file.Paths) < 20 {
		t.Fatalf("got %d paths, %v", len(file.Paths), err)
	}
	for path, methods := range file.Paths {
		if methods["get"] == nil {
			continue
		}
		path = strings.NewReplacer("/stomp/{name}", "/stomp/app.js", "{name}", "many.1").Replace(path)
		poll.True(t, path+" answers", func() bool { return n.send(http.MethodGet, path+"?action=read&destination=/topic/a") == http.StatusOK })
	}
}
