package security_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// transports lists the listeners over which the tests connect.
var transports = []string{"tcp", "tls", "ws"}

// policyServer is an in-process server with a policy file. It does not check passcodes, so a client's identity is the
// login header of its CONNECT.
type policyServer struct {
	*rig.Server
	t          *testing.T
	policyFile string
}

// startPolicyServer starts a server with the given policy text. If configure is not nil, it can change the
// configuration.
func startPolicyServer(t *testing.T, policy string, configure func(*connector.Config)) *policyServer {
	t.Helper()
	s := &policyServer{t: t, policyFile: rig.WriteFile(t, "policy.csv", policy)}
	s.Server = rig.Start(t, func(cfg *connector.Config) {
		cfg.Listeners.WS.Address, cfg.Listeners.TLS.Address = "127.0.0.1:0", "127.0.0.1:0"
		cfg.Listeners.TLS.CertFile, cfg.Listeners.TLS.KeyFile = rig.Authority().ServerCertFiles(t)
		cfg.NATS.Embedded.Listen = "127.0.0.1:0"
		cfg.Authz.Policy = s.policyFile
		cfg.RPC.StompResponders = true
		cfg.RPC.Timeout = 10 * time.Minute // No test expects a request to time out.
		if configure != nil {
			configure(cfg)
		}
		if (cfg.Auth.Mode != "none" || cfg.Hooks.Login != nil) && len(cfg.NATS.Embedded.Users) == 0 {
			cfg.NATS.Embedded.Listen = "off"
		}
	})
	return s
}

// setPolicy replaces the policy file and reloads it. The new policy is in effect when setPolicy returns.
func (s *policyServer) setPolicy(policy string) {
	s.t.Helper()
	rig.ReplaceFile(s.t, s.policyFile, policy)
	if err := s.Reload(); err != nil {
		s.t.Fatal(err)
	}
}

// loginAs opens a session over TCP with the given identity.
func (s *policyServer) loginAs(login string) *rig.Client {
	s.t.Helper()
	return s.loginOver("tcp", login)
}

// loginOver opens a session over the given transport with the given identity.
func (s *policyServer) loginOver(transport, login string) *rig.Client {
	s.t.Helper()
	c := s.dial(transport)
	c.Login("login", login)
	return c
}

// dial opens a connection without sending CONNECT.
func (s *policyServer) dial(transport string) *rig.Client {
	s.t.Helper()
	return s.Dial(rig.DialOptions{Listener: transport})
}

// connectNATS connects a native client to the embedded NATS server.
func (s *policyServer) connectNATS() *nats.Conn {
	s.t.Helper()
	nc, _ := natstest.Connect(s.t, "nats://"+s.Status().NATS.ClientAddress)
	return nc
}

// subscribeNATS subscribes to a NATS subject and waits until the server has registered the subscription.
func (s *policyServer) subscribeNATS(nc *nats.Conn, subject string) *nats.Subscription {
	s.t.Helper()
	sub, err := nc.SubscribeSync(subject)
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return sub
}

// readReceiptOrError waits for the response to a frame that was sent with the header receipt:asked. errorText is the
// text of the ERROR, or "" if the RECEIPT arrived. messages holds the frames that arrived before the response.
func readReceiptOrError(t *testing.T, c *rig.Client) (errorText string, messages []stompclient.Frame) {
	t.Helper()
	for {
		f, err := c.Read(poll.Timeout)
		switch {
		case err != nil:
			t.Fatal(err)
		case f.Command == "ERROR":
			return f.Get("message"), messages
		case f.Command == "RECEIPT" && f.Get("receipt-id") == "asked":
			return "", messages
		}
		messages = append(messages, f)
	}
}
