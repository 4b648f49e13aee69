package authz

import (
	"encoding/base64"
	"regexp"
	"strings"
)

// maxFormatSampleBytes is the length of the start of a file from which its format is recognized.
const maxFormatSampleBytes = 1 << 20

const rewriteAdvice = `write each rule as a line "p, subject, resource, channel, action, effect", ` +
	`such as "p, anna, queues, orders.>, read, allow"`

// attemptedRulePattern matches a line that was meant for natstomp, even if it has errors. Such a line has enough fields
// for a rule, or names a resource.
var attemptedRulePattern = regexp.MustCompile(
	`(?im)^\s*"?p"?\s*(([,;\t].*){5}|[,;\t].*[,;\t][ "]*(` + strings.Join(resources, "|") + `)[ "]*[,;\t].*[,;\t])`)

// foreignFormats recognizes the files of other systems. The first pattern that matches applies.
var foreignFormats = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{
		regexp.MustCompile(`"(rabbit(mq)?_version|vhosts?|password_hash)"\s*:`),
		`looks like RabbitMQ's definitions; translate them with "natstomp migrate config"`,
	},
	{
		regexp.MustCompile(`(?i)"ClientID"\s*:`),
		`looks like KubeMQ's access rules; translate them with "natstomp migrate config"`,
	},
	{
		regexp.MustCompile(`urn:activemq|<security-setting`),
		"looks like a configuration of ActiveMQ Artemis; " + rewriteAdvice + ", with write for send, " +
			"read for consume and > for # (see https://natstomp.github.io/natstomp/reference/policies/)",
	},
	{
		regexp.MustCompile(`<(\w+:)?(broker|authorization(Plugin|Map|Entry))\b`),
		`looks like a configuration of ActiveMQ; translate activemq.xml with "natstomp migrate config"`,
	},
	{
		regexp.MustCompile(`(?m)^\s*\[(request|policy)_definition]`),
		"looks like a Casbin model, which belongs in authz.model; in the policy, " + rewriteAdvice,
	},
	{
		regexp.MustCompile(`(?im)^\s*p\s*[,;\t].*[,;\t]`),
		"looks like a policy for a Casbin model with fewer fields; " + rewriteAdvice +
			", and start the names of roles with " + rolePrefix +
			" (see https://natstomp.github.io/natstomp/reference/policies/)",
	},
}

// describeForeignFormat returns advice for a text that has no valid rule. It returns "" if the text was written for
// natstomp, because the errors of its lines are then more useful.
func describeForeignFormat(text string) string {
	text = text[:min(len(text), maxFormatSampleBytes)]
	if attemptedRulePattern.MatchString(text) {
		return ""
	}
	if decoded, err := base64.StdEncoding.DecodeString(text); err == nil {
		text = string(decoded) // Rules that were copied from a Kubernetes manifest are often encoded.
	}
	for _, format := range foreignFormats {
		if format.pattern.MatchString(text) {
			return format.advice
		}
	}
	return "is not a natstomp policy, which is a CSV file; " + rewriteAdvice +
		" (see https://natstomp.github.io/natstomp/reference/policies/)"
}
