package authz

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
)

// maxTranslations is the largest number of channels that an error lists for a pattern.
const maxTranslations = 26

// parameterToken matches a parameter of Casbin's functions keyMatch2 to keyMatch5, and MQTT's wildcard.
var parameterToken = regexp.MustCompile(`^(:\w+|\{\w+}|\+)$`)

// parseChannel validates the channel field of a rule. It returns the pattern for matchChannel, and the names of the
// claims in it.
func parseChannel(field string) (pattern string, claimNames []string, err error) {
	channel, isLiteral := cutLiteral(field)
	pattern, claimNames = parsePlaceholders(channel)
	if !isLiteral {
		err = checkChannelTyping(pattern)
	}
	return pattern, claimNames, cmp.Or(err, checkPattern(pattern))
}

// checkChannelTyping returns an error if a channel is probably not the name that its author meant.
func checkChannelTyping(channel string) error {
	if isPlain(channel) {
		return nil
	}
	if err := checkTyping(channel); err != nil {
		return adviseLiteral(err)
	}
	if strings.Contains(channel, `{"`) { // NestJS's subjects are JSON.
		return nil
	}
	// The functions keyMatch to keyMatch5 are made for paths. checkPattern has better advice for a destination.
	if first, _, _ := strings.Cut(strings.TrimPrefix(channel, "/"), "/"); strings.Contains(channel, "/") && resourceHints[first] == "" {
		if start, isPrefix := strings.CutSuffix(strings.TrimRight(channel, "*"), "/"); isPrefix && strings.HasSuffix(channel, "*") {
			channel = start + `\..*`
		}
		channel = strings.ReplaceAll(strings.TrimPrefix(channel, "/"), "/", ".")
	}
	for token := range strings.SplitSeq(channel, ".") {
		if isForeignPattern(token) {
			return adviseLiteral(fmt.Errorf("is a pattern of another system; %s", translatePattern(channel)))
		}
		if token != "" && strings.Contains(`"'`, token[:1]) {
			return adviseLiteral(errors.New("has a token that starts with a quote; remove it"))
		}
	}
	return nil
}

// isForeignPattern reports whether token has the syntax of one of Casbin's matching functions.
func isForeignPattern(token string) bool {
	if token == "" || hasPlaceholder(token) {
		return false // checkPattern reports a placeholder inside a token.
	}
	return strings.ContainsAny(token, `^[|\{}`) || token[0] == ':' || token[0] == '(' ||
		len(token) > 1 && strings.HasSuffix(token, "$") || strings.HasSuffix(token, "+") && !strings.HasSuffix(token, "++")
}

// translatePattern returns advice on writing a regular expression or a pattern with parameters as channels.
func translatePattern(pattern string) string {
	tokens := strings.Split(pattern, ".")
	for i, token := range tokens {
		if token == "+" && i == len(tokens)-1 {
			continue // This is the end of the regular expression ".+".
		}
		if parameterToken.MatchString(token) && !isPlaceholder(token) {
			tokens[i] = `\*`
		}
	}
	var channels []string
	if len(pattern) <= maxChannelLength && !strings.Contains(pattern, "[!") { // That negates a class in a glob.
		if re, err := syntax.Parse(strings.Join(tokens, "."), syntax.Perl); err == nil {
			channels = expandRegexp(re)
		}
	}
	for i, channel := range channels {
		if name, ok := strings.CutSuffix(channel, ">"); ok && name != "" {
			channels[i] = strings.TrimSuffix(name, ".") + ".>"
		}
	}
	isInvalid := func(channel string) bool { return checkPattern(channel) != nil || channel == pattern }
	switch {
	case len(channels) == 0, slices.ContainsFunc(channels, isInvalid):
		return "write one rule for each name, or use * for one token and > for the remaining tokens"
	case strings.ContainsAny(pattern, "{}") && len(channels) == 1:
		return "write " + channels[0] + ", or use {sub} or {claim:NAME} for a value of the login"
	case len(channels) == 1:
		return "write " + channels[0]
	}
	return "write one rule for each of " + strings.Join(channels, ", ")
}

// expandRegexp returns the channels that re stands for, or nil if there are too many. It takes a lone "." for a dot.
func expandRegexp(re *syntax.Regexp) (channels []string) {
	switch op := re.Op; {
	case op == syntax.OpLiteral && re.Flags&syntax.FoldCase == 0:
		return []string{string(re.Rune)}
	case op == syntax.OpAnyCharNotNL:
		return []string{"."}
	case op == syntax.OpBeginText, op == syntax.OpEndText, op == syntax.OpEmptyMatch:
		return []string{""}
	case op == syntax.OpStar, op == syntax.OpPlus:
		return map[syntax.Op][]string{syntax.OpAnyCharNotNL: {">"}, syntax.OpCharClass: {"*"}}[re.Sub[0].Op]
	case op == syntax.OpCharClass:
		for bounds := range slices.Chunk(re.Rune, 2) {
			for r := bounds[0]; r <= bounds[1] && len(channels) <= maxTranslations; r++ {
				channels = append(channels, string(r))
			}
		}
	case op == syntax.OpAlternate, op == syntax.OpCapture:
		for _, sub := range re.Sub {
			alternatives := expandRegexp(sub)
			if alternatives == nil {
				return nil
			}
			channels = append(channels, alternatives...)
		}
	case op == syntax.OpConcat && len(re.Sub) == 0:
		return []string{""}
	case op == syntax.OpConcat:
		ends := expandRegexp(&syntax.Regexp{Op: op, Sub: re.Sub[1:]})
		for _, start := range expandRegexp(re.Sub[0]) {
			for _, end := range ends {
				channels = append(channels, start+end)
			}
		}
	}
	if len(channels) > maxTranslations {
		return nil
	}
	return channels
}
