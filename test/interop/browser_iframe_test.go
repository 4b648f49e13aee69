package interop_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"testing"
)

// An iframeTask describes the scenario that an iframe runs. The iframe fetches it from the test's HTTP server.
type iframeTask struct {
	Library  string          `json:"library"`
	Scenario string          `json:"scenario"`
	Address  string          `json:"address"`
	Options  scenarioOptions `json:"options"`
}

// An iframeSession is a session whose scenario runs in an iframe.
type iframeSession struct {
	*scenarioSession

	task       iframeTask
	isFinished bool // Guarded by browser.mu.
}

// An iframeCommand instructs the driver page (the top-level page in Chromium) to add or remove the iframe of a session.
type iframeCommand struct {
	addOrRemove string
	ID          string `json:"id"`
	PageURL     string `json:"page,omitempty"`
}

// startTask runs a task in a new iframe that is loaded from the given host.
func (b *browser) startTask(t *testing.T, label, host string, task iframeTask) *scenarioSession {
	t.Helper()
	b.mu.Lock()
	id := strconv.Itoa(len(b.iframeSessions) + 1)
	f := &iframeSession{
		scenarioSession: newScenarioSession(t, label, func() { b.finishSession(id, errors.New("killed")) }),
		task:            task,
	}
	b.iframeSessions[id] = f
	b.mu.Unlock()
	if host == "" {
		host, _, _ = net.SplitHostPort(b.httpAddr)
	}
	b.iframeCommands <- iframeCommand{"add", id, "http://" + b.addressForHost(host) + "/frame?session=" + id}
	return f.scenarioSession
}

// addressForHost returns the host:port address of the test's HTTP server under the given host name.
func (b *browser) addressForHost(host string) string {
	_, port, _ := net.SplitHostPort(b.httpAddr)
	return net.JoinHostPort(host, port)
}

// finishSession records the result of a session and removes its iframe. Further calls for the session have no effect.
func (b *browser) finishSession(id string, err error) {
	b.mu.Lock()
	f := b.iframeSessions[id]
	alreadyFinished := f.isFinished
	f.isFinished = true
	b.mu.Unlock()
	if !alreadyFinished {
		f.markDone(err)
		b.iframeCommands <- iframeCommand{addOrRemove: "remove", ID: id}
	}
}

// newHandler returns the HTTP handler for the driver page, the iframes, their scripts and the endpoints that they call.
func (b *browser) newHandler(modulesDir string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, jsDir+"/driver.html")
	})
	mux.HandleFunc("GET /frame", func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, jsDir+"/frame.html")
	})
	mux.Handle("GET /js/", http.StripPrefix("/js/", http.FileServer(http.Dir(jsDir))))
	mux.Handle("GET /modules/", http.StripPrefix("/modules/", http.FileServer(http.Dir(modulesDir+"/node_modules"))))
	mux.HandleFunc("GET /commands", b.serveIframeCommands)
	mux.HandleFunc("GET /sessions/{id}", b.serveTask)
	mux.HandleFunc("POST /sessions/{id}/events", b.handleEvents)
	mux.HandleFunc("POST /sessions/{id}/end", b.handleResult)
	return mux
}

// serveIframeCommands streams the commands that add and remove iframes to the browser as server-sent events.
func (b *browser) serveIframeCommands(w http.ResponseWriter, r *http.Request) {
	select {
	case b.driverPageReady <- struct{}{}:
	default:
	}
	w.Header().Set("Content-Type", "text/event-stream")
	controller := http.NewResponseController(w)
	for {
		if err := controller.Flush(); err != nil {
			return
		}
		select {
		case command := <-b.iframeCommands:
			data, err := json.Marshal(command)
			if err != nil {
				return
			}
			_, _ = fmt.Fprintf(w, "event: %s\ndata: %s\n\n", command.addOrRemove, data)
		case <-r.Context().Done():
			return
		}
	}
}

// findSession returns the session named in the request path. If the session is unknown or finished, it responds with
// 410 Gone and returns nil.
func (b *browser) findSession(w http.ResponseWriter, r *http.Request) *iframeSession {
	b.mu.Lock()
	defer b.mu.Unlock()
	f := b.iframeSessions[r.PathValue("id")]
	if f == nil || f.isFinished {
		http.Error(w, "no such session", http.StatusGone)
		return nil
	}
	return f
}

func (b *browser) serveTask(w http.ResponseWriter, r *http.Request) {
	if f := b.findSession(w, r); f != nil {
		_ = json.NewEncoder(w).Encode(f.task) // The iframe may have been removed.
	}
}

func (b *browser) handleEvents(w http.ResponseWriter, r *http.Request) {
	f := b.findSession(w, r)
	if f == nil {
		return
	}
	var postedEvents eventList
	if err := json.NewDecoder(r.Body).Decode(&postedEvents); err != nil {
		b.finishSession(r.PathValue("id"), fmt.Errorf("events are not JSON: %w", err))
		return
	}
	for _, e := range postedEvents {
		f.add(e)
	}
}

func (b *browser) handleResult(w http.ResponseWriter, r *http.Request) {
	if b.findSession(w, r) == nil {
		return
	}
	var result struct{ Error string }
	err := json.NewDecoder(r.Body).Decode(&result)
	if err == nil && result.Error != "" {
		err = errors.New(result.Error)
	}
	b.finishSession(r.PathValue("id"), err)
}
