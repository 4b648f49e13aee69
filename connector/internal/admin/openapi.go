package admin

import (
	_ "embed" // of openapi.yaml
	"net/http"
)

//go:embed openapi.yaml
var openAPISpec []byte

// serveOpenAPI serves openapi.yaml.
func serveOpenAPI(w http.ResponseWriter, _ *http.Request) {
	setResponseHeaders(w, "application/yaml")
	// A write error means that the client has disconnected, so the error is ignored.
	_, _ = w.Write(openAPISpec)
}
