package authz_test

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
)

// TestLoneWildcard checks that each model refuses a lone * in a deny rule, and warns of it in an allow rule.
func TestLoneWildcard(t *testing.T) {
	for name, edit := range modelVariants {
		a, err := authz.New(authz.Config{Model: "# A copy.\n" + edit(authz.DefaultModel)})
		if err != nil {
			t.Fatal(err)
		}
		for fields, replacement := range map[string]string{
			"eve, *, *, *": ">", `eve, *, "*", *`: ">", "a,queues,\t* ,read": ">", "*, user, *, write": ">",
			"eve, *, @shop.*, *": "@shop.>", `eve, *, "@*.*", *`: "@*.>",
			"eve, *, >, *": "", "eve, *, a.*, *": "", "eve, *, *.*, *": "", "eve, *, *.>, *": "",
			"eve, *, dlq.*, *": "", "eve, *, @*.a, *": "", "eve, *, @shop.a.*, *": "", "eve, *, {sub}, *": "",
		} {
			isMistake, advice := replacement != "", "; write "+replacement+" "
			err := a.Load("p.csv", []byte("p, "+fields+", deny"))
			if (err != nil) != isMistake || isMistake && !strings.Contains(err.Error(), advice) {
				t.Errorf("%s model, deny %s: got %v", name, fields, err)
			}
			mustLoad(t, a, "p, "+fields+", allow")
			warnings := a.Status().Warnings
			if (len(warnings) > 0) != isMistake || isMistake && !strings.Contains(warnings[0].Text, advice) {
				t.Errorf("%s model, allow %s: got the warnings %v", name, fields, warnings)
			}
		}
	}
}

// TestForeignFormats checks that a file of another system gets one error with advice.
func TestForeignFormats(t *testing.T) {
	const kubeMQ = "[\n {\n  \"ClientID\": \"ann\",\n  \"Queues\": true,\n  \"Channel\": \".*\"\n }\n]\n"
	const unknown = "p.csv: is not a natstomp policy"
	a := newAuthorizer(t, "p, *, *, >, *, allow")
	for _, tt := range []struct{ text, want string }{
		{kubeMQ, "KubeMQ's"},
		{"\ufeff" + strings.ReplaceAll(kubeMQ, "\n", ""), "KubeMQ's"},
		{base64.StdEncoding.EncodeToString([]byte(kubeMQ)) + "\r\n", "KubeMQ's"},
		{"{\n" + `"permissions": [{"user": "ann", "vhost": "/", "read": ".*"}]}`, "RabbitMQ's definitions; translate"},
		{"<beans>\n<amq:broker>\n</amq:broker></beans>", "ActiveMQ; translate"},
		{`<authorizationEntry queue=">" read="a,b"/>`, "ActiveMQ; translate"},
		{"<configuration xmlns=\"urn:activemq\">\n<broker-plugins/></configuration>", "Artemis"},
		{authz.DefaultModel, "authz.model"},
		{"p, ann, orders, read\np, admin, *, *\np, bob, events, read\ng, ann, admin\n", "fewer fields"},
		{"p, ann, orders, read, allow\np, eve, *, *, deny\n", "fewer fields"},
		{"authorization {\n users = [{user: ann, permissions: {publish: \">\"}}]\n}\n", unknown},
		{"rules:\n  - user: ann\n    read: [a, b]\n", unknown},
		{"# Mosquitto\nuser ann\ntopic read a/#\npattern write b/%u\n", unknown},
		{"\xff\xfep\x00,\x00\n\x00", unknown},
		{strings.Repeat("x\n", 1000), unknown},

		// A mistake in natstomp's own format keeps its error, even if no other rule is valid.
		{"p, ann, queues, a, deny", "p.csv:1: action"},
		{"p, ann, topic, a, read, allow", "p.csv:1: resource"},
		{"P; ann; Queues; a; send", "p.csv:1: action"},
		{`p, "ann, queues, a, read, allow`, "p.csv:1: invalid CSV"},
		{"p, *, *, >, *, allow\np, ann, orders, read", "p.csv:2: a rule must have 6 fields"},
	} {
		got := fmt.Sprint(a.Load("p.csv", []byte(tt.text)))
		if !strings.Contains(got, tt.want) || strings.Contains(got, "\n") {
			t.Errorf("%.80q: got %s, want one line with %q", tt.text, got, tt.want)
		}
	}
}
