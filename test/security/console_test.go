package security_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/slapd"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

const shopPolicy = "p, role:shop, *, shop.>, *, allow\np, role:shop, queues, dlq.shop.>, *, allow\n"

func addJWTLogins(cfg *connector.Config) {
	cfg.Auth.Mode, cfg.Auth.JWT = "users,jwt", tokens.HMACConfig().JWT
	cfg.Auth.JWT.Leeway = 0
}

// TestConsoleSignIn checks which credentials the admin listener accepts if it has roles.
func TestConsoleSignIn(t *testing.T) {
	t.Parallel()
	s := startConsoleServer(t, shopPolicy, func(cfg *connector.Config) {
		addJWTLogins(cfg)
		cfg.Auth.DefaultUser = "root"
		cfg.Listeners.Admin.Hostnames = []string{"console.example"}
		cfg.Listeners.Admin.Tokens = []string{strings.TrimSpace(usersFileLine(t, "robot", "robot", "read"))}
	})
	const overview, purge = "GET /api/v1/overview", "POST /api/v1/queues/shop.a/purge"
	s.connect("ann").PublishWithReceipt("/queue/shop.a", "x")
	for user, want := range map[string]string{
		"ann": `"reads_only":false,"team":true`, "root": `"reads_only":false,"team":false`,
		"auditor": `"reads_only":true,"team":false`, "robot": `"reads_only":true,"team":false`,
	} {
		expectTexts(t, s.expectStatus(http.StatusOK, user, overview, ""), `{"name":"`+user+`",`+want)
	}
	s.expectStatus(http.StatusUnauthorized, "", overview, "") // The caller is local, and there is a default user.
	s.expectStatus(http.StatusUnauthorized, "stranger", overview, "")
	expectTexts(t, s.expectStatus(http.StatusUnauthorized, "guest", overview, ""), "no role")
	s.expectStatus(http.StatusForbidden, "auditor", purge, "")
	s.expectStatus(http.StatusForbidden, "ann", "GET /api/v1/config", "")

	bearer := func(claims tokens.Values) string { return "Bearer " + newToken(t, claims) }
	member := bearer(tokens.Values{"roles": []string{"shop"}})
	for _, tt := range []struct {
		name, host string
		headers    []string
		want       int
	}{
		{"a JWT through a proxy", "console.example", []string{"Authorization", member, "X-Forwarded-For", "10.0.0.9", "Origin", "https://console.example"}, 200},
		{"another site through the proxy", "console.example", []string{"Authorization", member, "Sec-Fetch-Site", "cross-site"}, 403},
		{"an unknown host name", "evil.example", []string{"Authorization", member}, 403},
		{"a page under an unknown name", "localhost", []string{"Authorization", member, "Origin", "https://evil.example", "Sec-Fetch-Site", "same-origin"}, 403},
		{"only a name from the proxy", "console.example", []string{"X-Forwarded-User", "root"}, 401},
		{"a JWT without a role", "localhost", []string{"Authorization", bearer(nil)}, 401},
		{"a JWT for another application", "localhost", []string{"Authorization", bearer(tokens.Values{"roles": []string{"ops"}, "aud": "wiki"})}, 401},
		{"empty Basic credentials", "localhost", []string{"Authorization", "Basic Og=="}, 401},
		{"root without a password", "localhost", []string{"Authorization", "Basic cm9vdDo="}, 401},
	} {
		r := s.newRequest("", purge, "")
		r.Host = tt.host
		for i := 0; i < len(tt.headers); i += 2 {
			r.Header.Set(tt.headers[i], tt.headers[i+1])
		}
		if status, text := doRequest(t, r); status != tt.want {
			t.Errorf("%s: got %d %s, want %d", tt.name, status, text, tt.want)
		}
	}
	expectTexts(t, s.Log.String(), `"by":"alice","queue":"shop.a"`, `"identity":"guest"`, `"by":"ann","request":"GET /api/v1/config"`)
}

// TestConsoleLDAP signs in with a directory's user and group. While the directory is down, its users are told to try
// again, and the other logins and the admin tokens keep working.
func TestConsoleLDAP(t *testing.T) {
	t.Parallel()
	directory := slapd.Start(t, slapd.User("dora", "DORA"), slapd.User("emil", "emil"), slapd.Group("shop", "dora", "emil"))
	s := startConsoleServer(t, shopPolicy, func(cfg *connector.Config) {
		cfg.Auth.Mode, cfg.Auth.LDAP = "users,ldap", directory.Config()
		cfg.Listeners.Admin.Tokens = []string{strings.TrimSpace(usersFileLine(t, "robot", "robot", "read"))}
	})
	const overview = "GET /api/v1/overview"
	expectTexts(t, s.expectStatus(http.StatusOK, "DORA", overview, ""), `{"name":"dora","reads_only":false,"team":true}`)
	directory.Stop()
	s.expectStatus(http.StatusServiceUnavailable, "emil", overview, "")
	s.expectStatus(http.StatusOK, "ann", overview, "")
	s.expectStatus(http.StatusOK, "robot", overview, "")
}

// TestConsoleStreamsEnd checks that a tail and a watch end when the caller loses the login or the permission.
func TestConsoleStreamsEnd(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startConsoleServer(t, shopPolicy, addJWTLogins)
		s.connect("ann").PublishWithReceipt("/queue/shop.a", "x")
		open := func(user, token string) (expectEnd func(reason string)) {
			var streams []func(string) string
			for _, path := range []string{"tail?destination=/topic/shop.a", "queues/shop.a/events"} {
				r := s.newRequest(user, "GET /api/v1/"+path, "")
				if token != "" {
					r.Header.Set("Authorization", "Bearer "+token)
				}
				streams = append(streams, s.openStream(r))
			}
			return func(reason string) {
				for _, readUntil := range streams {
					expectTexts(t, readUntil(`{"error":`), reason)
				}
			}
		}
		expiring := open("", newToken(t, tokens.Values{"roles": []string{"ops"}, "exp": time.Now().Add(3 * time.Second).Unix()}))
		denied, removed := open("ann", ""), open("root", "")
		s.setPolicy(shopPolicy + "p, ann, *, shop.a, read, deny\n")
		denied("access denied")
		rig.ReplaceFile(t, s.usersFile, usersFileLine(t, "ann", "ann", "shop"))
		if err := s.Reload(); err != nil {
			t.Fatal(err)
		}
		removed("sign in again")
		expiring("sign in again")
	})
}

// TestConsoleReadAndWrite checks the requests that need more than the permission to read one queue.
func TestConsoleReadAndWrite(t *testing.T) {
	t.Parallel()
	const queues = "/api/v1/queues/"
	s := startConsoleServer(t, shopPolicy+"p, ann, *, shop.theirs, write, deny\np, ann, events, shop.t.secret, read, deny\np, role:shop, queues, dlq.shop.shared, *, allow\n"+
		"p, role:shop, queues, Consumer.>, read, allow\n", func(cfg *connector.Config) {
		cfg.Queues.Sessions = []string{"*.session"}
		cfg.Queues.Settings = []connector.QueueSetting{{Queue: "shop.theirs", DeadLetterQueue: "dlq.shop.shared"}}
		cfg.Queues.MaxTotalBytes = 1 << 30
	})
	svc := s.connect("svc")
	rejectMessage(svc, "/queue/shop.theirs", "dead")
	svc.PublishWithReceipt("/queue/shop.paused,/queue/shop.mine,/queue/shop.session", "x")
	svc.Subscribe("1", "/queue/Consumer.a.VirtualTopic.b")
	s.expectStatus(http.StatusOK, "root", "POST "+queues+"shop.paused/pause", "")
	s.expectStatus(http.StatusOK, "root", "POST "+queues+"Consumer.a.VirtualTopic.b/pause", "")
	for _, queue := range []string{"shop.theirs", "shop.paused", "shop.session"} {
		s.expectStatus(http.StatusForbidden, "ann", "POST "+queues+queue+"/purge", "")
		expectTexts(t, s.expectStatus(http.StatusOK, "ann", "GET "+queues+queue, ""), `"remove"`)
	}
	for request, body := range map[string]string{
		"POST " + queues + "shop.paused/move":                        `{"to": "shop.mine"}`,
		"POST " + queues + "shop.mine/move":                          `{"to": "shop.theirs"}`,
		"POST " + queues + "shop.theirs/redrive":                     "",
		"POST " + queues + "dlq.shop.shared/redrive":                 "",
		"POST /api/v1/subscriptions/Consumer.a.VirtualTopic.b/purge": "",
		"DELETE /api/v1/subscriptions/Consumer.a.VirtualTopic.b":     "",
		"GET /api/v1/tail?destination=/topic/shop.t.*":               "",
		"POST /api/v1/messages":                                      `{"destination": "/queue/shop.theirs"}`,
	} {
		s.expectStatus(http.StatusForbidden, "ann", request, body)
	}
	expectTexts(t, s.expectStatus(http.StatusOK, "root", "GET "+queues+"shop.mine", ""), "queues.max_total_bytes")
	if text := s.expectStatus(http.StatusOK, "ann", "GET "+queues+"shop.mine", ""); strings.Contains(text, "max_total_bytes") {
		t.Errorf("the size of all queues is shown: %s", text)
	}

	// A subscription to "a.>" has the messages of "a", which ann may then no longer read.
	s.connect("ann").Subscribe("wide", "/topic/shop.a.>", "durable", "true")
	expectTexts(t, s.expectStatus(http.StatusOK, "ann", "GET /api/v1/subscriptions?kind=durable", ""), `"total":1,`)
	s.setPolicy(shopPolicy + "p, ann, events, shop.a, read, deny\n")
	expectTexts(t, s.expectStatus(http.StatusOK, "ann", "GET /api/v1/subscriptions?kind=durable", ""), `"total":0,`)
}

// TestConsoleActsAsUser checks that publishing and moving neither forge a sender nor bypass the user's share.
func TestConsoleActsAsUser(t *testing.T) {
	t.Parallel()
	s := startConsoleServer(t, shopPolicy, func(cfg *connector.Config) {
		cfg.Headers.VerifyUserID, cfg.Headers.JMSXUserID = true, true
		cfg.Limits.Queues, cfg.Limits.UserShare = 4, 0.5
	})
	publish := func(wantStatus int, queue, userID string) {
		s.expectStatus(wantStatus, "ann", "POST /api/v1/messages", `{"destination": "/queue/`+queue+`", "headers": {"user-id": "`+userID+`"}}`)
	}
	headersOf := func(queue string) map[string]string {
		var list adminapi.MessageList
		s.getJSON("ann", "/api/v1/queues/"+queue+"/messages", &list)
		return list.Messages[0].Headers
	}
	publish(http.StatusBadRequest, "shop.a", "svc")
	publish(http.StatusOK, "shop.a", "ann")
	if headers := headersOf("shop.a"); headers["JMSXUserID"] != "ann" {
		t.Errorf("published with %v", headers)
	}
	s.connect("svc").PublishWithReceipt("/queue/shop.b", "x", "user-id", "svc", "kept", "yes")
	s.expectStatus(http.StatusOK, "ann", "POST /api/v1/queues/shop.b/move", `{"to": "shop.c"}`)
	if headers := headersOf("shop.c"); headers["user-id"]+headers["JMSXUserID"] != "" || headers["kept"] != "yes" {
		t.Errorf("moved with %v", headers)
	}
	s.expectStatus(http.StatusConflict, "ann", "POST /api/v1/queues/shop.a/move", `{"to": "shop.third"}`)
	expectTexts(t, s.Log.String(), `"by":"ann","destination":"/queue/shop.a"`)
}

// TestConsoleKeepsHostsApart covers the ways in which a team member could learn about other hosts, or hinder their
// teams.
func TestConsoleKeepsHostsApart(t *testing.T) {
	t.Parallel()
	s := startConsoleServer(t, "p, *, *, >, *, allow\n", func(cfg *connector.Config) {
		cfg.Destinations.Hosts = []string{"hr"}
	})
	s.connect("ann").Subscribe("1", "/topic-store/*/a", "durable", "true")
	var page adminapi.DurablePage
	if s.getJSON("ann", "/api/v1/subscriptions", &page); len(page.Subscriptions) > 0 {
		t.Errorf("got %+v, whose backlog counts the messages of other hosts", page.Subscriptions)
	}
	for _, host := range []string{"hr", "none"} {
		s.expectStatus(http.StatusForbidden, "ann", "POST /api/v1/messages", `{"destination": "/queue/@`+host+`.a"}`)
	}
	const tail = "GET /api/v1/tail?destination=/topic/a"
	for range 8 {
		s.openStream(s.newRequest("ann", tail, ""))
	}
	s.expectStatus(http.StatusTooManyRequests, "ann", tail, "")
	s.openStream(s.newRequest("rival-bob", tail, ""))
}
