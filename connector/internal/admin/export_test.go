package admin

import (
	"maps"
	"net/http"
	"slices"
)

// OpenAPISpec is the content of openapi.yaml.
var OpenAPISpec = openAPISpec

// Patterns returns the sorted ServeMux patterns that Handler serves.
func Patterns(s Server) []string {
	return slices.Sorted(maps.Keys(routes(s, http.NotFoundHandler(), http.NotFoundHandler())))
}
