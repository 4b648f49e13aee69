package authz_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
)

// TestNameMistakes checks that each mistake is refused with its cause, wherever a policy has a name, and that a real
// name of the same shape can be written.
func TestNameMistakes(t *testing.T) {
	a := newAuthorizer(t, "p, *, *, >, *, allow")
	for name, cause := range map[string]string{
		"bob # until May": "comment", "bob #May": "comment", "bob# until May": "comment", "bob -- May": "comment",
		"bob\u200b": "invisible character U+200B", "b\u00adob": "U+00AD", "\u202ebob": "U+202E", "bob\u3164": "U+3164",
		"bob\ufe0f": "U+FE0F", "bo\u00a0b": "U+00A0", "bob\u2800": "U+2800", "\ufeffbob": "U+FEFF",
		"“bob”": "typographic quote", "„bob": "typographic quote", "o’neil": "typographic quote", "«bob»": "typographic quote",
		"'bob'": "quote", "bob'": "quote", "`bob`": "quote", `"bob"`: "quote",
		"bob  lee": "stray space", "bob;eve": "semicolon", "bob–lee": "typographic dash",
		"jo\u0308rg": "composed Unicode form", "\u212bke": "composed Unicode form", "ﬁnance": `form of "fi"`, "ｂob": `form of "b"`,
		"b\u043eb": "Cyrillic", "^bob$": "pattern", "user[0-9]": "pattern", "(bob|eve)": "pattern", "{user}": "{",
		"bob#until May": "comment", "bob#contractor": "comment", "team-a# until May": "comment", "bob --until": "comment",
		"oʼneil": "quote", "″bob″": "quote", "「田中」": "quote", "b\u03bfb": "Greek", "支払.＞": `form of ">"`, "支払．eu": `form of "."`,
		"user[12]": "pattern", "bob.+": "pattern", `b\w+`: "pattern",
		"x literal(bob)": "around only a part",
	} {
		field := `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		roleField := `"role:` + field[1:]
		for _, line := range []string{
			"p, " + field + ", queues, pay, *, deny", "p, " + roleField + ", queues, pay, *, deny",
			"p, bob, queues, " + field + ", *, deny", "g, " + field + ", role:temps", "g, bob, " + roleField,
		} {
			err := a.Load("p.csv", []byte("p, *, *, >, *, allow\n"+line))
			if got := fmt.Sprint(err); !strings.HasPrefix(got, "p.csv:2: ") || !strings.Contains(got, cause) {
				t.Errorf("%q: got %v, want an error with %q", line, err, cause)
			}
		}
		mustLoad(t, a, fmt.Sprintf("p, %s, queues, a, *, allow\np, %s, queues, %s, *, allow",
			authz.FormatName(name), authz.FormatName("role:"+name), authz.FormatChannel(name)))
		if !newSession(t, a, name).Allowed(authz.Read, "queues", "a") || !newSession(t, a, "ann", name).Allowed(authz.Read, "queues", name) {
			t.Errorf("%q: got denied by the rules for its literal form", name)
		}
	}
	for _, subject := range []string{
		"role: temps", "role :temps", "role：temps", "role:role:temps", "role:a role:b", "role:*", "bob*",
		`"role:a,b"`, `"bob,"`, "bob//May", "role:#May",
	} {
		if err := a.Load("p.csv", []byte("p, "+subject+", queues, pay, *, deny")); !strings.HasPrefix(fmt.Sprint(err), "p.csv:1: subject") {
			t.Errorf("%q: got %v, want an error", subject, err)
		}
	}
}

// TestOrdinaryNames checks that the names of common identity providers, languages and frameworks need no quoting.
func TestOrdinaryNames(t *testing.T) {
	for _, name := range []string{
		"ann@example.com", "auth0|123", `CORP\ulrich`, "HOST$", "ann_example.com#EXT#@shop.onmicrosoft.com", "C# team", "Domain Admins",
		`CN=Doe\, John,OU=hr`, "o'neil", "jörg", "Иван", "IT-отдел", "営業部（東京）", "น้ำ", "dependabot[bot]", "Sales (EU)", "/shop/staff",
		"spiffe://example.com/shop", "arn:aws:iam::1:role/shop", "urn:shop:role:admin", "Team#1", "live.com#ann@example.com",
		"Doe, John", "[EU] Sales", "ann+x@example.com",
	} {
		if got, err := authz.ParseName(name); got != name || err != nil {
			t.Errorf("%q: got %q and %v", name, got, err)
		}
	}
	for _, channel := range []string{"a:b.c", "$aws.things", "c++.>", "sms.+4912", "ann+x@example~2Ecom", "Orders (EU)", "#general", "a.{claim:x/y.z}"} {
		if got := authz.FormatChannel(channel); got != channel {
			t.Errorf("%q: got %q", channel, got)
		}
		newAuthorizer(t, "p, *, *, "+channel+", *, deny")
	}
	for _, destination := range []string{"/exchange/logs/#.error", "/topic/a.#.b", "/topic/a/#", "queue://a"} {
		if got, err := authz.ParseText(destination); got != destination || err != nil {
			t.Errorf("%q: got %q and %v", destination, got, err)
		}
	}
	newAuthorizer(t, `p, *, *, "{""cmd"":[""get""]%2C""role"":""user""}", *, deny`)
}

// TestForeignPatterns checks the translations that the errors for patterns show.
func TestForeignPatterns(t *testing.T) {
	a := newAuthorizer(t, "p, *, *, >, *, allow")
	const generalAdvice = "write one rule for each name"
	for pattern, want := range map[string]string{
		"^pay$": "write pay (", "pay$": "write pay (", `^pay\.eu$`: "write pay.eu (", "@shop.^pay$": "write @shop.pay (",
		"(pay)|(hr)": "each of pay, hr (", "pay|hr": "each of pay, hr (", "pay.(eu|us)": "each of pay.eu, pay.us (",
		"pay[0-9]": "each of pay0, pay1, pay2, pay3, pay4, pay5, pay6, pay7, pay8, pay9 (",
		"pay.:id":  "write pay.* (", "pay.{id}.x": "write pay.*.x, or use {sub}", "pay.+.x": "write pay.*.x (", `pay\.[^.]+`: "write pay.* (",
		`^pay\..*$`: "write pay.> (", "^pay.*": "write pay.> (", "pay.+": "write pay.> (", "^.*$": "write > (",
		`pay\d+`: generalAdvice, "pay[": generalAdvice, "pay[^1]": generalAdvice, "[a-z][a-z]": generalAdvice, "pay-{id}": generalAdvice,
		"pay/:id": "write pay.* (", "/pay/*": "write pay.> (", "pay/**": "write pay.> (", "pay.{sub": "pattern", "pay.sub}": "pattern",
		"/topic/pay/*": "contains a slash", "pay.[!a]": generalAdvice, "pay{2}": generalAdvice, "(?i)pay": generalAdvice,
	} {
		for _, effect := range []string{"allow", "deny"} {
			if got := fmt.Sprint(a.Load("p.csv", []byte("p, bob, queues, "+pattern+", *, "+effect))); !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %q", pattern, got, want)
			}
		}
	}
	s := newSession(t, newAuthorizer(t, "p, bob, queues, literal(pay[1].*.{sub}), *, allow"), "bob")
	checkAccess(t, s, authz.Write, "allowed", "/queue/pay[1].eu.bob")
	checkAccess(t, s, authz.Write, "denied", "/queue/pay1.eu.bob", "/queue/pay[1].eu.ann")
}
