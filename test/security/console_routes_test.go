package security_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// routeCheck says how a route treats the team member ann. See teamWorld.expand for the placeholders.
type routeCheck struct {
	isForAdmins bool
	query, body string
	want        string // text that the response has for ann's own objects
}

var forAdmins = routeCheck{isForAdmins: true}

// routeChecks classifies every route of the OpenAPI file, in the order in which they are tried.
var routeChecks = []struct {
	route string
	routeCheck
}{
	{"GET /livez", routeCheck{}},
	{"GET /startupz", routeCheck{}},
	{"GET /readyz", routeCheck{query: "verbose"}},
	{"GET /stomp", routeCheck{}},
	{"GET /stomp/{name}", routeCheck{}},
	{"GET /api/v1/openapi.yaml", routeCheck{}},
	{"GET /api/v1/overview", routeCheck{want: `"samples":[],"backlog":[]`}},
	{"GET /api/v1/queues", routeCheck{want: `"session_queues":null`}},
	{"GET /api/v1/queues/{name}", routeCheck{want: `"username":"(another user)"`}},
	{"GET /api/v1/queues/{name}/messages", routeCheck{want: `"unacked_by":{"connection":"","node":"","username":"(another user)"`}},
	{"GET /api/v1/queues/{name}/dead-letters", routeCheck{want: "shop dead"}},
	{"GET /api/v1/queues/{name}/events", routeCheck{want: `"event":"delivered"`}},
	{"GET /api/v1/messages", routeCheck{query: "contains=+&limit=1000", want: "shop virtual"}},
	{"GET /api/v1/topics", routeCheck{want: "prices"}},
	{"GET /api/v1/tail", routeCheck{query: "destination=/topic/{team}prices", want: "shop live"}},
	{"GET /api/v1/subscriptions", routeCheck{want: `"total":2,`}},
	{"GET /api/v1/subscriptions/{id}", routeCheck{want: "shop-durable"}},
	{"GET /api/v1/subscriptions/{id}/messages", routeCheck{want: "shop event"}},
	{"POST /api/v1/messages", routeCheck{body: `{"destination": "/queue/{team}jobs", "body": "new"}`}},
	{"POST /api/v1/queues/{name}/redrive", routeCheck{want: `"messages":1,`}},
	{"POST /api/v1/queues/{name}/messages/delete", routeCheck{body: `{"ids": ["{message}"]}`, want: `"messages":1,`}},
	{"POST /api/v1/queues/{name}/move", routeCheck{body: `{"to": "{own}parked"}`}},
	{"POST /api/v1/queues/{name}/purge", routeCheck{}},
	{"POST /api/v1/subscriptions/{id}/purge", routeCheck{}},
	{"DELETE /api/v1/subscriptions/{id}", routeCheck{}},

	{"PUT /api/v1/queues/{name}", forAdmins},
	{"PATCH /api/v1/queues/{name}", forAdmins},
	{"DELETE /api/v1/queues/{name}", forAdmins},
	{"POST /api/v1/queues/{name}/pause", forAdmins},
	{"POST /api/v1/queues/{name}/resume", forAdmins},
	{"GET /metrics", forAdmins},
	{"GET /metrics/per-object", forAdmins},
	{"GET /api/stomp/connections", forAdmins},
	{"GET /api/v1/connections", forAdmins},
	{"DELETE /api/v1/connections/{id}", forAdmins},
	{"GET /api/v1/transactions", forAdmins},
	{"DELETE /api/v1/transactions/{id}", forAdmins},
	{"GET /api/v1/nodes", forAdmins},
	{"DELETE /api/v1/nodes/{name}", forAdmins},
	{"POST /api/v1/rebalance", forAdmins},
	{"GET /api/v1/config", forAdmins},
	{"POST /api/v1/backup", forAdmins},
	{"POST /api/v1/restore", forAdmins},
	{"GET /api/v1/refusals", forAdmins},
	{"GET /api/v1/compatibility-warnings", forAdmins},
	{"GET /api/v1/policy", forAdmins},
	{"GET /api/v1/policy/explain", forAdmins},
	{"GET /api/v1/log-level", forAdmins},
	{"PUT /api/v1/log-level", forAdmins},
	{"POST /api/v1/drain", forAdmins},
}

// teamSpace says where the destinations of a team are.
type teamSpace struct {
	host   string // the virtual host, or empty
	prefix string // starts the team's names, after the host
}

// channel returns the name that operators and the policy use for a name that clients use.
func (s teamSpace) channel(name string) string {
	if s.host != "" {
		return "@" + s.host + "." + name
	}
	return name
}

// teamWorld is a server with the data of two teams. All names and messages of the other team contain "rival".
type teamWorld struct {
	*consoleServer
	shop, rival teamSpace
}

// TestConsoleRoutes sends a team member's request to every route, for the team's own objects and for those of another
// team. No response may show anything of the other team, and its data must not change.
func TestConsoleRoutes(t *testing.T) {
	t.Parallel()
	for name, layout := range map[string]struct {
		shop, rival teamSpace
		policy      string
	}{
		"prefixes": {teamSpace{prefix: "shop."}, teamSpace{prefix: "rival."}, `
			p, role:shop, *, shop.>, *, allow
			p, role:shop, queues, dlq.shop.>, *, allow
			p, role:shop, queues, Consumer.*.VirtualTopic.shop.>, read, allow
			p, role:shop, events, VirtualTopic.shop.>, write, allow`},
		"deny rules": {teamSpace{prefix: "shop."}, teamSpace{prefix: "rival."}, `
			p, role:shop, *, >, *, allow
			p, role:shop, *, rival.>, *, deny
			p, role:shop, *, VirtualTopic.rival.>, *, deny`},
		"hosts":        {teamSpace{"shop", "shop."}, teamSpace{"rival", "rival."}, "p, role:shop, *, @shop.>, *, allow"},
		"default host": {teamSpace{prefix: "shop."}, teamSpace{"rival", "rival."}, "p, role:shop, *, >, *, allow"},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			w := &teamWorld{shop: layout.shop, rival: layout.rival}
			w.consoleServer = startConsoleServer(t, layout.policy+"\np, role:rival, *, >, *, allow\np, role:rival, *, @*.>, *, allow\n", w.configure)
			w.fill("shop", "ann", w.shop)
			w.fill("rival", "rival-bob", w.rival)
			// The other team also uses the queue and the topic of the team shop.
			intruder := w.connect("rival-bob", "host", w.shop.host, "client-id", "rival-client")
			intruder.Subscribe("rival-durable-2", "/topic/"+w.shop.prefix+"events", "durable", "true")
			intruder.Subscribe("rival-id", "/queue/"+w.shop.prefix+"jobs", "ack", "client-individual", "prefetch-count", "1", "selector", "team <> 'rival'")
			held := intruder.ExpectMessage("shop 1")
			before := w.describeRivalData()

			w.checkClassification()
			for _, c := range routeChecks {
				w.checkRoute(c.route, c.routeCheck, func() { intruder.SendCommand("ACK", "id", held.Get("ack")) })
			}
			w.checkIndirectAccess()
			if after := w.describeRivalData(); after != before {
				t.Errorf("the other team's data changed from\n%s\nto\n%s", before, after)
			}
			if w.hasHosts() {
				w.checkWildcards()
			} else {
				w.checkSharedQueue()
			}
		}))
	}
}

func (w *teamWorld) hasHosts() bool { return w.rival.host != "" }

func (w *teamWorld) configure(cfg *connector.Config) {
	cfg.Queues.Sessions = []string{"*.session"}
	// The name of the shared dead-letter queue must stay hidden too, unless each host has its own.
	cfg.Queues.Settings = []connector.QueueSetting{{Queue: "*.failing", DeadLetterQueue: "rival.shared"}}
	if w.hasHosts() {
		cfg.Destinations.Hosts, cfg.Queues.Settings[0].DeadLetterQueue = []string{"shop", "rival"}, "shared"
	}
}

// fill creates the objects of a team.
func (w *teamWorld) fill(team, user string, space teamSpace) {
	c := w.connect(user, "host", space.host)
	queue, topic := "/queue/"+space.prefix, "/topic/"+space.prefix
	for _, name := range []string{"jobs", "failing"} {
		rejectMessage(c, queue+name, team+" dead")
	}
	for i := 1; i <= 4; i++ {
		c.PublishWithReceipt(queue+"jobs", fmt.Sprint(team, " ", i), "team", team)
	}
	c.PublishWithReceipt(queue+"session", team+" session")
	c.Subscribe(team+"-durable", topic+"events", "durable", "true")
	c.SendWithReceipt("UNSUBSCRIBE", "id", team+"-durable")
	c.PublishWithReceipt(topic+"events", team+" event")
	// The other team creates both queues, so that it is their owner.
	creator := w.connect("rival-bob", "host", space.host)
	creator.Subscribe("v", "/queue/Consumer.a.VirtualTopic."+space.prefix+"orders")
	creator.SendWithReceipt("UNSUBSCRIBE", "id", "v")
	c.PublishWithReceipt("/topic/VirtualTopic."+space.prefix+"orders", team+" virtual")
	creator.Subscribe("prices", topic+"prices")
	if !w.hasHosts() {
		creator.Subscribe("list", topic+"list,/topic/rival.list")
	}
	poll.True(w.t, "the dead letters are stored", func() bool {
		return strings.Count(w.expectStatus(http.StatusOK, "root", "GET /api/v1/messages?contains="+team+"+dead", ""), team+" dead") == 2
	})
}

// describeRivalData returns the other team's messages and subscriptions, as an administrator sees them.
func (w *teamWorld) describeRivalData() (text string) {
	var queues adminapi.QueueList
	w.getJSON("root", "/api/v1/queues", &queues)
	for _, q := range append(queues.Queues, adminapi.Queue{Name: w.rival.channel("rival.session")}) {
		if strings.Contains(q.Name, "rival") {
			text += fmt.Sprintln(q.Name, q.IsPaused, q.Arguments, w.expectStatus(http.StatusOK, "root", "GET /api/v1/queues/"+q.Name+"/messages", ""))
		}
	}
	for _, s := range w.subscriptions("rival") {
		text += fmt.Sprintln(s.ID, s.Name, s.MessageCount)
	}
	return text
}

// subscriptions returns the subscriptions whose name contains text.
func (w *teamWorld) subscriptions(text string) []adminapi.DurableSubscription {
	var page adminapi.DurablePage
	w.getJSON("root", "/api/v1/subscriptions", &page)
	return slices.DeleteFunc(page.Subscriptions, func(s adminapi.DurableSubscription) bool { return !strings.Contains(s.Name, text) })
}

// checkClassification checks that routeChecks has exactly the routes of the OpenAPI file.
func (w *teamWorld) checkClassification() {
	var spec struct{ Paths map[string]map[string]any }
	if err := yaml.Unmarshal([]byte(w.expectStatus(http.StatusOK, "ann", "GET /api/v1/openapi.yaml", "")), &spec); err != nil {
		w.t.Fatal(err)
	}
	routes := map[string]bool{}
	for path, methods := range spec.Paths {
		for method := range methods {
			routes[strings.ToUpper(method)+" "+path] = true
		}
		delete(routes, "PARAMETERS "+path)
	}
	for _, c := range routeChecks {
		if !routes[c.route] {
			w.t.Errorf("%s is not in the OpenAPI file", c.route)
		}
		delete(routes, c.route)
	}
	if len(routes) > 0 {
		w.t.Errorf("decide whether team members may use these routes, and add them to routeChecks: %q", slices.Sorted(maps.Keys(routes)))
	}
}

// expand fills in the placeholders of a request: {name} and {id} are a queue and a subscription, {message} is the last
// message of the team's queue, {team} starts the team's channels, and {own} starts those of the team shop.
func (w *teamWorld) expand(text string, space teamSpace, name, id string) string {
	team, messageID := space.channel(space.prefix), ""
	if strings.Contains(text, "{message}") {
		var list adminapi.MessageList
		w.getJSON("root", "/api/v1/queues/"+team+"jobs/messages", &list)
		messageID = list.Messages[len(list.Messages)-1].ID
	}
	return strings.NewReplacer("/stomp/{name}", "/stomp/app.js", "{name}", url.PathEscape(name), "{id}", url.PathEscape(id), "{message}", messageID,
		"{team}", team, "{own}", w.shop.channel(w.shop.prefix)).Replace(text)
}

// checkRoute tries a route with the other team's objects, and then with ann's own. causeDelivery makes the other team's
// consumer receive a message from ann's queue.
func (w *teamWorld) checkRoute(route string, c routeCheck, causeDelivery func()) {
	w.checkRefusals(route, c)
	ownID := "none"
	if own := w.subscriptions("shop-durable"); len(own) > 0 {
		ownID = own[0].ID
	}
	prefix := w.shop.channel(w.shop.prefix)
	request, body := w.expand(route+"?"+c.query, w.shop, prefix+"jobs", ownID), w.expand(c.body, w.shop, "", "")
	var text string
	switch {
	case c.isForAdmins:
		text, c.want = w.expectStatus(http.StatusForbidden, "ann", request, body), "for administrators only"
	case strings.HasSuffix(route, "/events"):
		readUntil := w.openStream(w.newRequest("ann", request, ""))
		causeDelivery()
		text = readUntil(c.want)
	case strings.HasSuffix(route, "/tail"):
		readUntil := w.openStream(w.newRequest("ann", request, ""))
		w.connect("svc", "host", w.shop.host).PublishWithReceipt("/topic/"+w.shop.prefix+"prices", "shop live")
		text = readUntil(c.want)
	default:
		text = w.expectStatus(http.StatusOK, "ann", request, body)
	}
	expectTexts(w.t, text, c.want)
	if route != "GET /api/v1/openapi.yaml" { // It has the word "arrival".
		w.expectNoRival(request, text)
	}
}

// requestedName matches the part of an error that repeats the name or the ID in a request of checkRefusals.
var requestedName = regexp.MustCompile(`jobs|none|session|absent|orders|"\w{12}\\"`)

// checkRefusals checks that a route refuses each object of the other team exactly as it refuses one that does not
// exist.
func (w *teamWorld) checkRefusals(route string, c routeCheck) {
	if c.isForAdmins || strings.HasPrefix(route, "GET /stomp") || !strings.Contains(route+c.query+c.body, "{") {
		return
	}
	prefix, virtual := w.rival.channel(w.rival.prefix), w.rival.channel("Consumer.a.VirtualTopic."+w.rival.prefix)
	pairs := [][2]string{
		{prefix + "jobs", prefix + "none"},
		{"/queue/" + strings.ReplaceAll(prefix, ".", "/") + "jobs", "/queue/" + strings.ReplaceAll(prefix, ".", "/") + "none"},
		{w.rival.channel("dlq.rival.jobs"), w.rival.channel("dlq.rival.none")},
		{prefix + "session", prefix + "absent"},
		{virtual + "orders", virtual + "absent"},
	}
	if strings.Contains(route, "{id}") {
		pairs = [][2]string{{virtual + "orders", virtual + "absent"}}
		for _, s := range w.subscriptions("rival") {
			pairs = append(pairs, [2]string{s.ID, "aaaaaaaaaaaa"})
		}
	}
	for _, pair := range pairs {
		var responses [2]string
		for i, name := range pair {
			request := w.expand(route+"?"+c.query, w.rival, name, name)
			status, text := doRequest(w.t, w.newRequest("ann", request, w.expand(c.body, w.rival, "", "")))
			if status < 400 || status > 404 {
				w.t.Errorf("%s: got %d %s", request, status, text)
			}
			responses[i] = fmt.Sprint(status, requestedName.ReplaceAllString(text, ""))
		}
		if responses[0] != responses[1] {
			w.t.Errorf("%s reveals that %s exists: %s differs from %s", route, pair[0], responses[0], responses[1])
		}
	}
}

// checkIndirectAccess tries the requests that reach the other team's objects without naming them in the path.
func (w *teamWorld) checkIndirectAccess() {
	own, rival := w.shop.channel(w.shop.prefix), w.rival.channel(w.rival.prefix)
	w.expectStatus(http.StatusForbidden, "ann", "POST /api/v1/queues/"+own+"parked/move", `{"to": "`+rival+`jobs"}`)
	w.expectStatus(http.StatusForbidden, "ann", "POST /api/v1/messages", `{"destination": "/queue/`+own+`jobs,/queue/`+rival+`jobs"}`)
	w.expectStatus(http.StatusForbidden, "ann", "GET /api/v1/tail?destination=/topic/"+w.rival.channel(">"), "")
}

// checkWildcards checks that a tail of all topics of ann's host shows no other host.
func (w *teamWorld) checkWildcards() {
	readUntil := w.openStream(w.newRequest("ann", "GET /api/v1/tail?destination=/topic/"+w.shop.channel(">"), ""))
	w.connect("rival-bob", "host", w.rival.host).PublishWithReceipt("/topic/news", "rival news")
	w.connect("svc", "host", w.shop.host).PublishWithReceipt("/topic/news", "shop news")
	w.expectNoRival("a wildcard", readUntil("shop news"))
}

// checkSharedQueue checks that ann neither reaches nor learns the queue that has the dead letters of both teams.
func (w *teamWorld) checkSharedQueue() {
	for _, request := range []string{"GET /api/v1/queues/shop.failing/dead-letters", "POST /api/v1/queues/shop.failing/redrive"} {
		w.expectNoRival(request, w.expectStatus(http.StatusForbidden, "ann", request, ""))
	}
	detail := w.expectStatus(http.StatusOK, "ann", "GET /api/v1/queues/shop.failing", "")
	expectTexts(w.t, detail, `"dead_letter_kind":"hidden"`, `"denied_actions":["redrive"]`)
	readUntil := w.openStream(w.newRequest("ann", "GET /api/v1/queues/shop.failing/events", ""))
	rejectMessage(w.connect("svc"), "/queue/shop.failing", "shop dead")
	w.expectNoRival("shop.failing", detail+readUntil("dead-lettered"))
}

func (w *teamWorld) expectNoRival(request, response string) {
	w.t.Helper()
	if i := strings.Index(strings.ToLower(response), "rival"); i >= 0 {
		w.t.Errorf("%s shows the other team: %s", request, response[max(i-200, 0):min(i+200, len(response))])
	}
}
