package connector

import (
	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/connector/resolve"
)

// nodeHandlers returns the handlers for the requests of other nodes. They are not called before cluster.Group.Start.
func (s *Server) nodeHandlers() map[string]cluster.Handler {
	handlers := s.adminService.NodeHandlers()
	handlers[backup.PauseRequestName] = func(request []byte) []byte { return s.backups.HandlePauseRequest(request) }
	handlers[backup.HoldRequestName] = func(request []byte) []byte { return s.backups.HandleHoldRequest(request) }
	handlers[backup.FormatRequestName] = func(request []byte) []byte { return s.migrator.HandleFormatRequest(request) }
	return handlers
}

func (s *Server) newBackupNode() *backup.Node {
	return backup.New(backup.Config{
		Broker: s.broker, Bridge: s.bridge, Redo: s.redoLog, Router: s.env.Router, Logger: s.log, Nodes: s.nodeGroup,
		StoredTopics: s.env.StoredTopics, AllowDurable: s.newDurableTopicFilter(),
		DurableTopics: resolve.TopicSubjects(s.env.Router, s.cfg.Destinations.DurableTopics),
		CloseClients:  s.sessions.Drain,
		DecodeLimits:  decodeLimits,
	})
}

func (n adminNode) Backups() *backup.Node { return n.server.backups }
