package connector

import (
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/router"
)

// loginCodes are what refused logins are counted by.
var loginCodes = []string{
	auth.CodePasscode, auth.CodeNoToken, auth.CodeMalformed, auth.CodeKey, auth.CodeSignature, auth.CodeExpired, auth.CodeEarly,
	auth.CodeClaims, auth.CodeIdentity, auth.CodeUnavailable,
}

// newMetrics makes the metrics of a server.
func (s *Server) newMetrics() *metrics.Metrics {
	return metrics.New(metrics.Config{
		Version:          s.cfg.Version,
		Sample:           s.sample,
		ErrorReasons:     clienterr.Reasons,
		AuthFailureCodes: loginCodes,
		Patterns:         []string{router.Events.String(), router.Queues.String(), router.Store.String()},
		Registerer:       s.cfg.Registerer,
	})
}

// sample collects the metrics of the server for a scrape.
func (s *Server) sample() metrics.Sample {
	m := s.sessions.Sample()
	m.DroppedLines, m.Links = s.droppedLines(), make(map[string]metrics.Link)
	if s.env.Authorizer != nil {
		st := s.env.Authorizer.Status()
		m.Policy = metrics.Policy{Epoch: st.Epoch, Refused: st.FailedLoads, Rules: st.Rules}
	}
	m.SettingsRefused = s.settingsFault() != nil
	m.StoreAlarm = s.storeFault() != nil
	if s.live.Load() {
		stats := s.bridge.Stats()
		m.Pulls, m.Expired, m.DeletedQueues = stats.Pulls, stats.Expired, stats.DeletedQueues
		m.GroupDrops = stats.GroupDrops
		m.DurableDrops = stats.DurableDrops
		m.OutageDrops, m.Retries, m.LostStreams = stats.Drops, stats.Retries, stats.LostStreams
		m.DroppedReplies["late"], m.DroppedReplies["no_address"] = stats.LateReplies, stats.Undeliverable
		m.Queues = s.operator.QueueTotals()
		m.NATSServer = s.broker.ServerVersion()
		for role, c := range s.broker.ConnsByRole() {
			m.Links[role] = metrics.Link{Connected: c.IsConnected(), Reconnects: c.Stats().Reconnects}
		}
	}
	return m
}
