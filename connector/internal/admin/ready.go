package admin

import (
	"encoding/json"
	"net/http"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// ReadinessCheck is the result of one readiness check.
type ReadinessCheck struct {
	// Name identifies the check in the /readyz response and query.
	Name string
	// Err is nil if the check passes.
	Err error
}

// ToCheckResults converts checks to their JSON form.
func ToCheckResults(checks []ReadinessCheck) []adminapi.CheckResult {
	list := make([]adminapi.CheckResult, len(checks))
	for i, check := range checks {
		list[i] = adminapi.CheckResult{Name: check.Name, OK: check.Err == nil}
		if check.Err != nil {
			list[i].Reason = check.Err.Error()
		}
	}
	return list
}

// serveReadyz responds with 200 if the node can serve clients, and otherwise with 503 and the reason. Checks named in
// the query, as in /readyz?store, must also pass. With ?verbose the response lists all checks as JSON.
func serveReadyz(w http.ResponseWriter, r *http.Request, s Server) {
	checks := s.ReadinessChecks()
	query := r.URL.Query()
	err := s.CheckReady()
	for _, check := range checks {
		if err == nil && query.Has(check.Name) {
			err = check.Err
		}
	}
	if !query.Has("verbose") {
		writeProbeResult(w, err)
		return
	}
	setResponseHeaders(w, "application/json")
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	// A write error means that the client has disconnected, so the error is ignored.
	_ = json.NewEncoder(w).Encode(struct {
		Ready  bool                   `json:"ready"`
		Checks []adminapi.CheckResult `json:"checks"`
	}{err == nil, ToCheckResults(checks)})
}
