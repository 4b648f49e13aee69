package security_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// consoleServer is a server whose users can sign in to the admin listener. Each user's password is the name. ann and
// svc belong to the team shop, rival-bob belongs to the team rival, root is an administrator, auditor may read, and
// guest may not sign in.
type consoleServer struct {
	*policyServer
	usersFile string
}

func startConsoleServer(t *testing.T, policy string, configure func(*connector.Config)) *consoleServer {
	t.Helper()
	var users string
	for name, roles := range map[string]string{"ann": "shop", "svc": "shop", "rival-bob": "rival", "root": "shop,ops", "auditor": "audit", "guest": "other"} {
		users += usersFileLine(t, name, name, roles)
	}
	s := &consoleServer{usersFile: rig.WriteFile(t, "users", users)}
	s.policyServer = startPolicyServer(t, policy, func(cfg *connector.Config) {
		cfg.Auth.Mode, cfg.Auth.UsersFile = "users", s.usersFile
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
		cfg.Listeners.Admin.Roles = connector.AdminRoles{Operate: []string{"ops"}, Read: []string{"audit"}, Team: []string{"shop", "rival"}}
		if configure != nil {
			configure(cfg)
		}
	})
	return s
}

// connect opens a STOMP session for a user.
func (s *consoleServer) connect(user string, headerPairs ...string) *rig.Client {
	s.t.Helper()
	c := s.dial("tcp")
	c.Login(append([]string{"login", user, "passcode", user}, headerPairs...)...)
	return c
}

// newRequest returns a user's request, such as "GET /api/v1/queues". It has no credentials if user is empty.
func (s *consoleServer) newRequest(user, methodAndPath, body string) *http.Request {
	s.t.Helper()
	method, path, _ := strings.Cut(methodAndPath, " ")
	ctx, cancel := context.WithTimeout(s.t.Context(), poll.Timeout)
	s.t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, method, "http://"+s.ListenerAddr("admin")+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	if user != "" {
		r.SetBasicAuth(user, user)
	}
	return r
}

// expectStatus sends a user's request, checks the status and returns the response.
func (s *consoleServer) expectStatus(wantStatus int, user, methodAndPath, body string) string {
	s.t.Helper()
	status, text := doRequest(s.t, s.newRequest(user, methodAndPath, body))
	if status != wantStatus {
		s.t.Errorf("%s by %q: got %d %s, want %d", methodAndPath, user, status, text, wantStatus)
	}
	return text
}

// getJSON decodes the response to a user's GET request.
func (s *consoleServer) getJSON(user, path string, result any) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(s.expectStatus(http.StatusOK, user, "GET "+path, "")), result); err != nil {
		s.t.Fatal(err)
	}
}

// openStream starts a tail or a watch. The result returns what the stream sends up to the next line that contains text.
func (s *consoleServer) openStream(r *http.Request) (readUntil func(text string) string) {
	s.t.Helper()
	response, err := testnet.HTTPClient().Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = response.Body.Close() })
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		s.t.Fatalf("%s: got %d %s", r.URL, response.StatusCode, text)
	}
	reader := bufio.NewReader(response.Body)
	return func(text string) (lines string) {
		s.t.Helper()
		for !strings.Contains(lines, text) {
			line, err := reader.ReadString('\n')
			if lines += line; err != nil {
				s.t.Fatalf("%s: %v before %q, after %s", r.URL, err, text, lines)
			}
		}
		return lines
	}
}

// expectTexts checks that a response contains all texts.
func expectTexts(t *testing.T, response string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(response, text) {
			t.Errorf("%s is missing in %s", text, response)
		}
	}
}

// rejectMessage sends a message to an empty queue, and makes it a dead letter.
func rejectMessage(c *rig.Client, queue, body string, headerPairs ...string) {
	c.PublishWithReceipt(queue, body, headerPairs...)
	c.Subscribe("reject", queue, "ack", "client-individual")
	c.SendWithReceipt("NACK", "id", c.ExpectMessage(body).Get("ack"), "requeue", "false")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "reject")
}
