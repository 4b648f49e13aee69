package admin

import (
	"maps"
	"net/http"
	"slices"
)

// OpenAPISpec is the content of openapi.yaml.
var OpenAPISpec = openAPISpec

// RoutePatterns returns the sorted ServeMux patterns that Handler serves.
func RoutePatterns(s Server) []string {
	return slices.Sorted(maps.Keys(routes(s, http.NotFoundHandler(), http.NotFoundHandler())))
}
