package admin

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// NewCheckResult returns the result of a readiness check that has failed with err, or passed if err is nil. name
// identifies the check in the response and the query of /readyz.
func NewCheckResult(name string, err error) adminapi.CheckResult {
	if err != nil {
		return adminapi.CheckResult{Name: name, Reason: err.Error()}
	}
	return adminapi.CheckResult{Name: name, OK: true}
}

// serveReadyz responds with 200 if the node can serve clients, and otherwise with 503 and the reason. Checks named in
// the query, as in /readyz?store, must also pass. With ?verbose the response lists all checks as JSON.
func serveReadyz(w http.ResponseWriter, r *http.Request, s Server) {
	checks := s.ReadinessChecks()
	query := r.URL.Query()
	err := s.CheckReady()
	for _, check := range checks {
		if err == nil && !check.OK && query.Has(check.Name) {
			err = errors.New(check.Reason)
		}
	}
	if !query.Has("verbose") {
		writeProbeResult(w, err)
		return
	}
	status := http.StatusOK
	if err != nil {
		status = http.StatusServiceUnavailable
	}
	writeJSON(w, status, struct {
		Ready  bool                   `json:"ready"`
		Checks []adminapi.CheckResult `json:"checks"`
	}{err == nil, checks})
}

func writeProbeResult(w http.ResponseWriter, err error) {
	if err != nil {
		writeText(w, http.StatusServiceUnavailable, fmt.Sprintf("not ready: %s\n", err))
		return
	}
	writeText(w, http.StatusOK, "ok\n")
}
