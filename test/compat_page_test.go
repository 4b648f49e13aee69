package test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/router/compat"
)

const (
	compatibilityPage = "../docs/reference/compatibility.md"
	generatedMarker   = "<!-- The rest of this page is generated from router/compat by go test ./test -run CompatibilityPage -update. -->\n"
)

// TestCompatibilityPage checks that the tables of the compatibility page match package compat.
func TestCompatibilityPage(t *testing.T) {
	page, err := os.ReadFile(compatibilityPage)
	if err != nil {
		t.Fatal(err)
	}
	introduction, got, ok := strings.Cut(string(page), generatedMarker)
	if !ok {
		t.Fatalf("the page lacks the line %s", generatedMarker)
	}
	want := "\n## Headers that clients send\n"
	for _, section := range compat.Headers {
		want += "\n### " + section.Title + "\n" + formatRules("Header", section.Rules)
	}
	want += "\n## Destinations\n" + formatRules("Destination", compat.Destinations)
	want += "\n## Headers that other brokers add to a MESSAGE\n" + formatRules("Header", compat.MessageHeaders)
	switch {
	case *update:
		if err := os.WriteFile(compatibilityPage, []byte(introduction+generatedMarker+want), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Error("the page is out of date; run go test ./test -run CompatibilityPage -update")
	}
}

// formatRules returns a Markdown table. Consecutive rows that differ only in their name share a line.
func formatRules(firstColumn string, rules []*compat.Rule) string {
	table := "\n| " + firstColumn + " | From | Applies to | Handling | Notes |\n|---|---|---|---|---|\n"
	var names []string
	for i, rule := range rules {
		names = append(names, formatName(rule))
		if cells := formatCells(rule); i == len(rules)-1 || cells != formatCells(rules[i+1]) {
			table += "| " + strings.Join(names, ", ") + " | " + cells + " |\n"
			names = nil
		}
	}
	return table
}

func formatName(rule *compat.Rule) string {
	switch {
	case strings.Contains(strings.ReplaceAll(rule.Name, ", ", ","), " "): // The name is a description.
		return strings.ReplaceAll(rule.Name, "<", `\<`)
	case len(rule.Values) > 0:
		return "`" + rule.Name + ":" + strings.Join(rule.Values, "`, `"+rule.Name+":") + "`"
	}
	return "`" + rule.Name + "`"
}

func formatCells(rule *compat.Rule) string {
	var brokers []string
	for i, name := range []string{"ActiveMQ", "Artemis", "RabbitMQ"} {
		if rule.Brokers&(1<<i) != 0 {
			brokers = append(brokers, name)
		}
	}
	from := strings.Join(brokers, ", ")
	if rule.Brokers == compat.AllBrokers {
		from = "all"
	}
	if rule.AliasOf != "" {
		return fmt.Sprintf("%s | | alias | The same as `%s`.", from, rule.AliasOf)
	}
	notes := rule.Text + "."
	if !strings.HasPrefix(notes, "natstomp") {
		notes = strings.ToUpper(notes[:1]) + notes[1:]
	}
	if rule.Condition != "" {
		notes = "*Only if " + rule.Condition + ".* " + notes
	}
	if rule.OffValue != "" && rule.Handling != compat.Supported {
		notes += " The value `" + rule.OffValue + "` is accepted without a warning."
	}
	handling := map[compat.Handling]string{
		compat.Supported: "supported", compat.Implied: "supported",
		compat.Forwarded: "forwarded", compat.Warned: "warning", compat.Refused: "refused", compat.Absent: "absent",
	}[rule.Handling]
	return strings.Join([]string{from, formatScope(rule.Scope), handling, notes}, " | ")
}

// scopeNames holds the names of the situations, in the order of their bits.
var scopeNames = []string{
	"topic", "durable", "replay", "bound consumer", "queue", "bound queue", "session queue", "virtual topic", "browser", "responder",
	"reply", "temporary", "user",
	"topic", "topic store", "queue", "bound queue", "session queue", "request",
	"CONNECT", "UNSUBSCRIBE", "NACK", "MESSAGE",
}

func formatScope(scope compat.Scope) string {
	namesOf := func(scope compat.Scope) (names []string) {
		for i, name := range scopeNames {
			if scope&(1<<i) != 0 {
				names = append(names, name)
			}
		}
		return names
	}
	formatCommand := func(command string, all compat.Scope) []string {
		switch included, excluded := namesOf(scope&all), namesOf(all&^scope); {
		case len(included) == 0:
			return nil
		case len(excluded) == 0:
			return []string{command}
		case len(excluded) < len(included):
			return []string{command + " (except " + strings.Join(excluded, ", ") + ")"}
		default:
			return []string{command + " (" + strings.Join(included, ", ") + ")"}
		}
	}
	return strings.Join(slices.Concat(formatCommand("SEND", compat.Send), formatCommand("SUBSCRIBE", compat.Subscribe),
		namesOf(scope&^(compat.Send|compat.Subscribe))), ", ")
}
