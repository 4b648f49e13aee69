package conformance

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// listedWarning is a compatibility warning in the admin API.
type listedWarning struct{ Kind, Header, Destination string }

// runWarningStep runs the steps "warning header [destination]" and "warning none destination".
func (r *runner) runWarningStep(st scriptStep) error {
	header, destination := r.expand(st.argWords[0]), ""
	if len(st.argWords) > 1 {
		destination = r.expand(st.argWords[1])
	}
	if header == "none" {
		list, err := r.fetchWarnings()
		if i := slices.IndexFunc(list, func(w listedWarning) bool { return w.Destination == destination }); i >= 0 {
			return fmt.Errorf("got a compatibility warning %v", list[i])
		}
		return err
	}
	return poll.Wait(func() error {
		list, err := r.fetchWarnings()
		if err == nil && !slices.ContainsFunc(list, func(w listedWarning) bool {
			return cmp.Or(w.Header, w.Kind) == header && w.Destination == destination
		}) {
			return fmt.Errorf("the warning is not among %v", list)
		}
		return err
	})
}

func (r *runner) fetchWarnings() ([]listedWarning, error) {
	resp, err := testnet.HTTPClient().Get("http://" + r.env.Server.AdminAddr + "/api/v1/compatibility-warnings")
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("listing the compatibility warnings: %s", resp.Status)
	}
	var result struct {
		Warnings []listedWarning `json:"compatibility_warnings"`
	}
	err = json.NewDecoder(resp.Body).Decode(&result)
	return result.Warnings, err
}
