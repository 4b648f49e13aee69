package authz

import (
	"encoding/csv"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var (
	// quotedField matches a field in quotes and the spaces after it, which package csv would refuse.
	quotedField = regexp.MustCompile(`((?:"[^"]*")+) *`)
	// headerRow matches the names of the columns in their order, and Excel's line that names the separator. Neither can
	// be a rule or a role assignment.
	headerRow = regexp.MustCompile(`(?i)^(sep=|[\w ]*,(v0|sub|user|identity|member|role|who)[^,]*,(v1|res)[^,]*,` +
		`(v2|chan|dest|obj|name)[^,]*,(v3|act|perm)[^,]*(,(v4|eft|eff)[^,]*)?(,[\pL ]*|,v5)?)$`)
)

// fieldSplitter splits the lines of a policy. It reads each line by itself, so that an unclosed quote cannot swallow
// the rules that follow.
type fieldSplitter struct {
	line   strings.Reader
	reader *csv.Reader
}

func newFieldSplitter() *fieldSplitter {
	s := &fieldSplitter{}
	s.reader = csv.NewReader(&s.line)
	s.reader.FieldsPerRecord = -1
	s.reader.TrimLeadingSpace = true
	s.reader.ReuseRecord = true
	return s
}

// split returns the fields of a line that is not blank, without their outer spaces and without empty fields at the end.
// The result is valid until the next call.
func (s *fieldSplitter) split(line string) ([]string, error) {
	s.reader.Comma = separatorOf(line)
	s.line.Reset(line)
	fields, err := s.reader.Read()
	if errors.Is(err, csv.ErrQuote) {
		s.line.Reset(quotedField.ReplaceAllString(line, "$1"))
		fields, err = s.reader.Read()
	}
	if parseErr, ok := errors.AsType[*csv.ParseError](err); ok {
		return nil, fmt.Errorf("invalid CSV: %w in column %d", parseErr.Err, parseErr.Column)
	}
	count := 0
	for i := range fields {
		if fields[i] = strings.TrimSpace(fields[i]); fields[i] != "" {
			count = i + 1
		}
	}
	return fields[:count], err
}

// separatorOf returns the character that follows the first field of line: a comma, a semicolon or a tab.
func separatorOf(line string) rune {
	if strings.HasPrefix(line, `"`) {
		_, line, _ = strings.Cut(line[1:], `"`)
	}
	i := strings.IndexAny(line, ",;\t")
	if i < 0 {
		return ','
	}
	if rest := strings.TrimLeft(line[i:], " \t"); rest != "" && (rest[0] == ',' || rest[0] == ';') {
		return rune(rest[0])
	}
	return '\t'
}

// FormatName returns an identity, a role with its prefix, or "*" as a field of a policy line.
func FormatName(subject string) string {
	if subject == anyValueWildcard {
		return subject
	}
	if role, isRole := strings.CutPrefix(subject, rolePrefix); isRole {
		return quoteField(rolePrefix + quoteFor(parseSubjectName, role))
	}
	return quoteField(quoteFor(parseSubjectName, subject))
}

// FormatChannel returns a channel, which may have wildcards and placeholders, as a field of a policy line.
func FormatChannel(channel string) string {
	if pattern, _ := parsePlaceholders(channel); checkChannelTyping(pattern) != nil {
		channel = literalStart + channel + ")"
	}
	return quoteField(channel)
}

func quoteField(field string) string {
	if !strings.ContainsAny(field, `,"`) {
		return field
	}
	return `"` + strings.ReplaceAll(field, `"`, `""`) + `"`
}
