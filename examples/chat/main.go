// Command chat is a chat application with rooms, private messages and a list of online users. It can run on several
// nodes. docs/guides/embedding.md explains it.
package main

import (
	"context"
	"crypto/rand"
	"embed"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/examples/page"
)

//go:embed index.html chat.css chat.js
var staticFiles embed.FS

var (
	namePattern = regexp.MustCompile(`^[\pL\pN_-]{1,24}$`)
	roomPattern = regexp.MustCompile(`^/topic-store/rooms/[\pL\pN_-]{1,24}$`)
)

// chatServer is one node of the application.
type chatServer struct{ *connector.Server }

func main() {
	httpAddress := flag.String("http", "127.0.0.1:8080", "HTTP listen `address`")
	storeDir := flag.String("store", "./chat-data", "`directory` that stores the chat history")
	natsAddress := flag.String("nats", "127.0.0.1:4222", "NATS listen `address` that other nodes connect to")
	joinURL := flag.String("join", "", "NATS `URL` of the first node (set this on each additional node)")
	flag.Parse()
	config := connector.DefaultConfig()
	config.Listeners = connector.Listeners{} // No listeners: the application's HTTP server serves the WebSocket.
	config.NATS.URL, config.NATS.Embedded.Listen, config.NATS.Embedded.StoreDir = *joinURL, *natsAddress, *storeDir
	config.Limits.Body, config.Limits.FramesPerSecond, config.Limits.ConnectionsPerUser = 4<<10, 50, 1
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, config, *httpAddress); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, config connector.Config, httpAddress string) (err error) {
	c := &chatServer{}
	config.Hooks = connector.Hooks{Login: c.login, Allow: c.checkPermission, Send: c.handleSend}
	nodeLogin := "node:" + rand.Text() // The NATS port bypasses the hooks, so it needs its own login.
	config.NATS.Embedded.Users = []string{nodeLogin}
	if c.Server, err = connector.New(config); err != nil {
		return err
	}
	if err := c.Start(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Shutdown(context.Background())) }()
	if address := c.Status().NATS.ClientAddress; address != "" {
		fmt.Printf("To start a second node: go run ./examples/chat -http 127.0.0.1:8081 -join nats://%s@%s\n", nodeLogin, address)
	}
	go c.broadcastPresence(ctx)
	mux := http.NewServeMux()
	mux.Handle("/", page.Handler(staticFiles))
	mux.Handle("/stomp", c.WebSocket())
	return page.Serve(ctx, httpAddress, mux)
}

// login accepts any valid name that is not currently in use.
func (c *chatServer) login(ctx context.Context, l *connector.Login) (*connector.User, error) {
	if !namePattern.MatchString(l.Name) {
		return nil, connector.Refuse("a name must be 1 to 24 letters, digits, hyphens or underscores")
	}
	usersByNode, _ := c.Presence(ctx) // A node that does not respond must not prevent logins.
	for _, people := range usersByNode {
		if slices.Contains(people, l.Name) {
			return nil, connector.Refuse("the name " + l.Name + " is already in use")
		}
	}
	return &connector.User{Name: l.Name}, nil
}

// checkPermission permits only the destinations that the web page needs.
func (c *chatServer) checkPermission(_ context.Context, _ *connector.Session, a connector.Access) error {
	switch {
	case roomPattern.MatchString(a.Destination),
		a.Action == connector.Read && a.Destination == "/topic/people",
		a.Action == connector.Read && a.Destination == "/user/queue/private",
		a.Action == connector.Write && a.Destination == "/topic/private":
		return nil
	}
	return connector.Refuse("access to " + a.Destination + " is not allowed")
}

// handleSend is called for each message that a client sends. It sets the "from" header, so that clients cannot forge
// it. A private message is delivered only to its sender and its recipient.
func (c *chatServer) handleSend(ctx context.Context, s *connector.Session, m *connector.Message) error {
	from, to := s.User().Name, m.Headers["to"]
	m.Headers = map[string]string{"from": from}
	if m.Destination != "/topic/private" {
		return nil
	}
	if !namePattern.MatchString(to) || to == from {
		return connector.Refuse("the to header must name another user")
	}
	m.Headers["to"] = to
	for _, user := range []string{from, to} {
		if _, err := c.PublishToUser(ctx, user, "/queue/private", m.Headers, m.Body); err != nil {
			return err
		}
	}
	return connector.ErrHandled
}

// broadcastPresence publishes the list of users who are online on any node, once per second.
func (c *chatServer) broadcastPresence(ctx context.Context) {
	for ctx.Err() == nil {
		if usersByNode, _ := c.Presence(ctx); len(usersByNode) > 0 { // A partial list is better than none.
			_ = c.PublishJSON(ctx, "/topic/people", nil, usersByNode) // On failure, the next iteration tries again.
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
}
