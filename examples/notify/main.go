// Command notify is a web application that pushes notifications to all of a user's open pages.
// docs/guides/embedding.md explains it.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"embed"
	"encoding/json"
	"errors"
	"flag"
	"log"
	"maps"
	"net/http"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/examples/page"
)

//go:embed index.html notify.css notify.js
var staticFiles embed.FS

type note struct {
	From, Text string
	Time       time.Time
}

// app holds the application state. A real application would use a database and hashed passwords.
type app struct {
	*connector.Server
	mu                  sync.Mutex
	sessionCookieByUser map[string]string // The session cookie of each logged-in user, by user name.
	notesByUser         map[string][]note // The notes of each user, newest first.
}

func main() {
	httpAddress := flag.String("http", "127.0.0.1:8080", "HTTP listen `address`")
	flag.Parse()
	config := connector.DefaultConfig()
	config.Listeners = connector.Listeners{} // No listeners: the application's HTTP server serves the WebSocket.
	config.NATS.Embedded.Listen, config.NATS.Embedded.Durability = "off", "memory"
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, config, *httpAddress); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, config connector.Config, httpAddress string) (err error) {
	a := &app{sessionCookieByUser: map[string]string{}, notesByUser: map[string][]note{"ann": {}, "bob": {}, "eve": {}}}
	config.Hooks = connector.Hooks{Login: a.authenticateSTOMPClient, Allow: a.checkPermission}
	if a.Server, err = connector.New(config); err != nil {
		return err
	}
	if err := a.Start(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.Shutdown(context.Background())) }()
	mux := http.NewServeMux()
	mux.Handle("/", page.Handler(staticFiles))
	mux.Handle("/stomp", a.WebSocket())
	mux.HandleFunc("POST /login", a.login)
	mux.HandleFunc("POST /logout", a.logout)
	mux.HandleFunc("GET /notes", a.listNotes)
	mux.HandleFunc("POST /notes", a.addNote)
	return page.Serve(ctx, httpAddress, mux)
}

// userName returns the user that the request's session cookie belongs to, or "" if the user is not logged in.
func (a *app) userName(r *http.Request) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, session := range a.sessionCookieByUser {
		if cookie, err := r.Cookie("session"); err == nil && cookie.Value == session {
			return name
		}
	}
	return ""
}

// authenticateSTOMPClient authenticates a STOMP client by the session cookie of its WebSocket request.
func (a *app) authenticateSTOMPClient(_ context.Context, l *connector.Login) (*connector.User, error) {
	if name := a.userName(l.Request); name != "" {
		return &connector.User{Name: name}, nil
	}
	return nil, connector.Refuse("log in first")
}

func (a *app) checkPermission(_ context.Context, _ *connector.Session, access connector.Access) error {
	if access.Action != connector.Read || access.Destination != "/user/queue/notes" {
		return connector.Refuse("clients can only subscribe to /user/queue/notes")
	}
	return nil
}

func (a *app) login(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if name := r.PostFormValue("name"); a.notesByUser[name] != nil && r.PostFormValue("password") == "tea" {
		a.sessionCookieByUser[name] = cmp.Or(a.sessionCookieByUser[name], rand.Text())
		http.SetCookie(w, &http.Cookie{Name: "session", Value: a.sessionCookieByUser[name], HttpOnly: true, SameSite: http.SameSiteStrictMode})
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// logout ends the user's session and closes all of the user's STOMP connections.
func (a *app) logout(w http.ResponseWriter, r *http.Request) {
	name := a.userName(r)
	a.mu.Lock()
	delete(a.sessionCookieByUser, name)
	a.mu.Unlock()
	for _, c := range a.Connections() {
		if c.Login == name {
			_, _ = a.Disconnect(r.Context(), c.ID, "logged out") // The connection may be closed already.
		}
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// listNotes responds with the current user's notes and the list of possible recipients.
func (a *app) listNotes(w http.ResponseWriter, r *http.Request) {
	name := a.userName(r)
	a.mu.Lock()
	defer a.mu.Unlock()
	_ = json.NewEncoder(w).Encode(map[string]any{"Name": name, "Users": slices.Sorted(maps.Keys(a.notesByUser)), "Notes": a.notesByUser[name]})
}

// addNote stores a note for a user and notifies that user's open pages, which then fetch it.
func (a *app) addNote(w http.ResponseWriter, r *http.Request) {
	from, to, text := a.userName(r), r.PostFormValue("to"), r.PostFormValue("text")
	a.mu.Lock()
	isValid := from != "" && a.notesByUser[to] != nil && len(text) <= 1000
	if isValid {
		a.notesByUser[to] = append([]note{{from, text, time.Now()}}, a.notesByUser[to][:min(len(a.notesByUser[to]), 99)]...)
	}
	a.mu.Unlock()
	if !isValid {
		http.Error(w, "not logged in, unknown recipient, or text too long", http.StatusForbidden)
	} else if _, err := a.PublishToUser(r.Context(), to, "/queue/notes", nil, nil); err != nil {
		log.Print(err) // Only the notification failed. The recipient sees the stored note on the next page load.
	}
}
