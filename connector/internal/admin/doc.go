// Package admin implements natstomp's admin HTTP endpoints: health probes, metrics, the admin API and the web UI. It
// parses requests and encodes responses, which never contain secrets. Package operator does the work, and package
// adminapi has the JSON types.
//
// Start with admin.go, which lists the routes. server.go declares the operations behind them, and guard.go implements
// access control. openapi.yaml describes the API, and the directory page holds the web UI.
package admin
