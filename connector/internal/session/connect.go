package session

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/logging"
)

// reservedConnectedHeaders lists the CONNECTED headers that the Login hook cannot set through the user's metadata. The
// server sets most of them itself. content-length is reserved because a CONNECTED frame has no body.
var reservedConnectedHeaders = []string{
	"version", "heart-beat", "session", "server", "durability", "x-max-body", "x-virtual-host", "content-length",
}

// handleConnect handles CONNECT and STOMP. It checks, in this order, the protocol version, the heart-beat header, the
// availability of the server, limits.connections, the credentials, the virtual host, limits.user_share and
// limits.connections_per_user.
func (c *Conn) handleConnect(f *frame.Frame) error {
	acceptVersion, _ := f.Lookup("accept-version")
	version, ok := frame.Negotiate(string(acceptVersion))
	if !ok {
		supportedVersions := "1.0,1.1,1.2"
		return clienterr.WithHeader(clienterr.Newf("no common STOMP version, the server supports %s", supportedVersions),
			"version", supportedVersions)
	}
	if err := c.env.Dialect.CheckHeartbeat(f); err != nil {
		return err
	}
	if err := c.env.CheckAvailable(); err != nil {
		return err
	}
	if err := c.owner.CheckConnectionLimit(c); err != nil {
		return err
	}
	if err := c.authenticate(f); err != nil {
		return err
	}
	host, hostRouter, err := c.selectHost(f.Get("host"))
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.identity.host, c.identity.router = host, hostRouter
	c.identity.setNames(f.Get("client-id"), f.Get("login"))
	c.mu.Unlock()
	if err := c.owner.AcquireSlots(c, c.identity.userName, c.identity.shareOwner); err != nil {
		return err
	}
	c.enableWarnings(f)
	return c.startSession(f, version)
}

// startSession negotiates heart-beats, registers the connection, calls the Connected hook and queues CONNECTED.
func (c *Conn) startSession(f *frame.Frame, version frame.Version) error {
	requestedHeartbeat := frame.ParseHeartbeat(f.Get("heart-beat"))
	limits := &c.env.Limits
	c.decoder.SetVersion(version)
	c.applyFrameLimits()
	c.reader.ConnectDeadline = time.Time{}
	listen.SuspendStallTimeout(c.netConn)              // See startWriteTimeout.
	var serverHeartbeat, clientHeartbeat time.Duration // the heart-beat intervals in each direction
	if version > frame.V10 {
		serverHeartbeat = negotiateHeartbeat(requestedHeartbeat.In, limits.Heartbeat)
		clientHeartbeat = negotiateHeartbeat(requestedHeartbeat.Out, limits.Heartbeat)
	}
	c.reader.IdleTimeout = 2 * clientHeartbeat
	c.mu.Lock()
	if c.closing.Load() { // The connection was closed during the login.
		c.mu.Unlock()
		return errAlreadyFailed
	}
	c.version, c.encoding = version, c.env.Dialect.Syntax().Encoding(version)
	c.identity.logIn()
	if c.env.Dialect.IsForeign() && c.identity.userName != "" { // An anonymous client already has a random name.
		c.identity.sessionID += "-" + c.id
	}
	c.mu.Unlock()
	c.openAccounts()
	if c.transport != InProcess {
		c.owner.Register(c, c.identity.userName)
	}
	c.notifyConnected()
	c.mu.Lock()
	// The Connected hook may have closed the connection, or the credentials may have expired while the hook ran.
	if c.closing.Load() {
		c.mu.Unlock()
		return errAlreadyFailed
	}
	c.heartbeatInterval = serverHeartbeat
	if c.nats != nil {
		c.startNATSSession()
	} else {
		c.queueConnected(f, clientHeartbeat)
	}
	c.mu.Unlock()
	c.wakeWriter()
	c.auditLog.Info(logging.ClientConnected, "session", c.identity.sessionID, "identity", clienterr.Printable(c.identity.userName),
		"version", c.Version(), "transport", c.transport.String(), c.hostAttr())
	return nil
}

// queueConnected appends the response to the CONNECT f to the outbox. The caller holds c.mu.
func (c *Conn) queueConnected(f *frame.Frame, clientHeartbeat time.Duration) {
	b := append(c.outbox.buffer(512), "CONNECTED\nversion:"...)
	b = append(b, c.version.String()...)
	if c.version > frame.V10 {
		b = strconv.AppendInt(append(b, "\nheart-beat:"...), c.heartbeatInterval.Milliseconds(), 10)
		b = strconv.AppendInt(append(b, ','), clientHeartbeat.Milliseconds(), 10)
	}
	b = append(b, "\nsession:"+c.identity.sessionID+"\nserver:"+c.env.ServerHeader...)
	b = append(b, "\ndurability:"+c.env.Backend.Durability()...)
	b = append(b, "\nx-max-body:"+strconv.Itoa(c.maxBodyBytes)+"\n"...)
	if c.identity.host != "" {
		b = frame.AppendHeader(b, frame.V10, "x-virtual-host", c.identity.host.Name())
	}
	if requestID, ok := f.Lookup("request-id"); ok && frame.Representable(frame.V10, "response-id", string(requestID)) {
		b = frame.AppendHeader(b, frame.V10, "response-id", string(requestID))
	}
	c.outbox.commit(frame.Connected, 1, append(appendMetadata(b, c.identity.metadata), "\n\x00\n"...))
}

// negotiateHeartbeat returns the heart-beat interval for one direction: the larger of the client's value and
// minInterval. STOMP 1.2 (Heart-beating) makes the client arrive at the same interval.
//
// The result is 0 if either value is 0. A client that asks for no heart-beats is not offered any, because some clients
// would then expect them and disconnect when none arrive.
func negotiateHeartbeat(clientMillis int, minInterval time.Duration) time.Duration {
	if clientMillis == 0 || minInterval == 0 {
		return 0
	}
	return max(time.Duration(clientMillis)*time.Millisecond, minInterval)
}

// appendMetadata appends the metadata as CONNECTED headers, except for reserved names. It encodes them as STOMP 1.0
// headers, because no STOMP version escapes the headers of CONNECTED.
func appendMetadata(b []byte, metadata map[string]string) []byte {
	for _, name := range slices.Sorted(maps.Keys(metadata)) {
		if !slices.Contains(reservedConnectedHeaders, name) {
			b = frame.AppendHeader(b, frame.V10, name, metadata[name])
		}
	}
	return b
}
