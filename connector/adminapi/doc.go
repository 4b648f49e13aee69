// Package adminapi holds the JSON types of the admin API. The server encodes them, nodes exchange some of them, and the
// natstomp command decodes them. The package imports nothing else of this module.
//
// There is one file for each kind of object; start with queue.go. The endpoints are described in
// connector/internal/admin/openapi.yaml, and a test there compares these types with it.
//
// This package is not a supported API and may change in any release.
package adminapi
